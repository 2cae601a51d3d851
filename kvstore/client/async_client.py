"""The asyncio client."""

import os
from collections.abc import Callable, Mapping
from typing import Self

from kvstore.client.async_admin import AsyncAdmin
from kvstore.client.endpoints import Timing
from kvstore.client.keys import Text
from kvstore.client.recipes.async_barrier import AsyncBarrier, AsyncGate
from kvstore.client.recipes.async_election import AsyncElection
from kvstore.client.recipes.async_lock import AsyncLock, AsyncReadWriteLock
from kvstore.client.recipes.queueing import Exclusive, Permit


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

    @classmethod
    def from_env(
        cls,
        context: str | None = None,
        *,
        environment: Mapping[str, str] | None = None,
        timing: Timing | None = None,
    ) -> Self:
        """Return a client with the endpoints, TLS files, user and timeouts that kvstorectl uses.

        They come from `ETCDCTL_*` variables and from a profile: the one that `KVSTORECTL_CONTEXT`
        or `KVSTORECTL_PROFILE` names, the local cluster of the working directory, or the current
        context. This reads files and, with `discovery-srv`, blocks on DNS queries.

        Args:
            context: a context to use instead, like `--context`. It overrides the variables.
            environment: the variables to read instead of `os.environ`.
            timing: replaces all of the configured timeouts.

        Raises:
            InvalidSettings: there is no such context, a setting or a file is invalid, or the user
                has no password.
        """
        from kvstore.client.settings import arguments_from_env  # noqa: PLC0415  # rarely needed

        arguments = arguments_from_env(context, os.environ if environment is None else environment)
        arguments["timing"] = timing or arguments["timing"]
        return cls(**arguments)

    # --- locks, elections and barriers ---

    def lock(
        self,
        name: Text,
        ttl: int = 10,
        timeout: float | None = None,
        on_lost: Callable[[], object] | None = None,
    ) -> AsyncLock:
        """Return a fair lock that also excludes `etcdctl lock`. Enter it, or call `acquire`.

        Args:
            name: the lock's keys are under `name/`.
            ttl: the seconds after which the lock of a dead holder passes on.
            timeout: the seconds to wait for other holders; 0 tries once, and None waits forever.
            on_lost: called once, in the background, if the lock is lost while it is held.
        """
        return AsyncLock(self, Exclusive(name), ttl=ttl, timeout=timeout, on_lost=on_lost)

    def read_write_lock(
        self,
        name: Text,
        ttl: int = 10,
        timeout: float | None = None,
        on_lost: Callable[[], object] | None = None,
    ) -> AsyncReadWriteLock:
        """Return a fair lock for many readers or one writer. The arguments are those of `lock`."""
        return AsyncReadWriteLock(self, name, ttl=ttl, timeout=timeout, on_lost=on_lost)

    def semaphore(
        self,
        name: Text,
        limit: int,
        ttl: int = 10,
        timeout: float | None = None,
        on_lost: Callable[[], object] | None = None,
    ) -> AsyncLock:
        """Return a lock on one of `limit` permits. The other arguments are those of `lock`."""
        return AsyncLock(self, Permit(name, limit), ttl=ttl, timeout=timeout, on_lost=on_lost)

    def election(
        self, name: Text, ttl: int = 10, on_lost: Callable[[], object] | None = None
    ) -> AsyncElection:
        """Return an election to campaign in or to observe. The arguments are those of `lock`."""
        return AsyncElection(self, name, ttl=ttl, on_lost=on_lost)

    def gate(
        self, name: Text, ttl: int = 10, on_lost: Callable[[], object] | None = None
    ) -> AsyncGate:
        """Return a barrier to `hold`, `release` and `wait` for. See `lock` for the arguments."""
        return AsyncGate(self, name, ttl=ttl, on_lost=on_lost)

    def barrier(
        self, name: Text, parties: int, ttl: int = 10, timeout: float | None = None
    ) -> AsyncBarrier:
        """Return a barrier that lets `parties` callers of `wait` pass together."""
        return AsyncBarrier(self, name, parties, ttl=ttl, timeout=timeout)
