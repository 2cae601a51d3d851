"""Opens a listener on some of a member's client or metrics URLs."""

from collections.abc import Sequence
from pathlib import Path

from kvstore.base.urls import Url
from kvstore.server.net.listener import Listener
from kvstore.server.net.sockets import ListeningSockets
from kvstore.server.tls_setup import MemberTls


async def listen_at(
    listener: Listener, urls: Sequence[Url], sockets: ListeningSockets, tls: MemberTls
) -> None:
    """Serve on `urls`. An address may be listed both with TLS and without.

    Raises:
        OSError: an address cannot be bound.
    """
    schemes: dict[tuple[str, int], set[str]] = {}
    for url in urls:
        schemes.setdefault((url.host, url.port), set()).add(url.scheme)
    for (host, port), served in schemes.items():
        secure = tls.client_port if served & {"https", "unixs"} else None
        if served <= {"unix", "unixs"}:
            await listener.listen_unix(Path(host), tls=secure)
        elif secure is not None:
            listener.listen_tls(sockets.at(host, port), secure, serves_cleartext="http" in served)
        else:
            await listener.listen(sockets.at(host, port))
