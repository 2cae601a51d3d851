"""The asyncio client."""

from kvstore.client.async_admin import AsyncAdmin


class AsyncClient(AsyncAdmin):
    """A client for a kvstore or etcd cluster. Use it from one event loop only.

    Use it as a context manager, or call `close`. Connections are opened on first use.

    Args:
        endpoints: a sequence or a comma-separated string of `host:port`, `http://host:port`,
            `https://host:port`, `unix:path` or `unixs:path`.
        tls: certificates for TLS. If given, endpoints without a scheme use TLS.
        user: the user to authenticate as. The client obtains and renews tokens by itself.
        password: the password of `user`.
        token: a token that the members trust, such as a JWT. Used if there is no `user`; never
            renewed.
        timing: timeouts and keepalive intervals.
        clock: replaces the system clock, for tests.

    Raises:
        ValueError: there is no endpoint, or one is malformed.

    Besides the errors that it lists, every method that sends a request can raise:
        RequestRefused: the request was rejected and had no effect. Subclasses include
            `AuthenticationFailed`, `PermissionDenied` and `TooManyRequests`.
        Unavailable: no endpoint served the request in time. It had no effect and can be retried.
        OutcomeUnknown: a write was sent, and may or may not take effect. It is never retried.
    """
