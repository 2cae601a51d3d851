"""Restricts the Host header of cleartext HTTP requests (`--host-whitelist`).

This prevents DNS rebinding: a malicious site can make a browser send requests to any address, but
cannot forge the Host header. With TLS, the certificate already binds the name.
"""

from collections.abc import Collection

from kvstore.wire.http import HttpHandler, HttpRequest, HttpResponse, Respond

LOOPBACK_HOSTS = ("localhost", "127.0.0.1", "::1")
_ANY = "*"
_STATUS = 421
_TEXT = (
    "request to {host!r} not allowed by host-whitelist\n"
    "Add the host to --host-whitelist, or use TLS.\n"
)


class HostWhitelist:
    """Middleware that rejects cleartext requests for hosts that are not whitelisted."""

    def __init__(self, handle: HttpHandler, hosts: Collection[str]) -> None:
        """`hosts` are names without ports; `*` or an empty collection allows any."""
        self._handle = handle
        self._hosts = frozenset(hosts)

    def __call__(self, request: HttpRequest, respond: Respond) -> None:
        """Forward a request, or reject it because of its Host header."""
        refusal = host_refusal(request, self._hosts)
        if refusal is None:
            self._handle(request, respond)
        else:
            respond(refusal)


def host_refusal(request: HttpRequest, hosts: Collection[str]) -> HttpResponse | None:
    """Return the response that rejects a request for another host; None if it is allowed."""
    if not hosts or _ANY in hosts or request.is_secure:
        return None
    host = _without_port(request.headers.get("host", ""))
    if any(host.lower() == allowed.lower() for allowed in hosts):
        return None
    return HttpResponse(status=_STATUS, body=_TEXT.format(host=host).encode())


def _without_port(host: str) -> str:
    if host.startswith("["):
        return host[1:].partition("]")[0]
    name, separator, port = host.rpartition(":")
    return name if separator and port.isdecimal() else host
