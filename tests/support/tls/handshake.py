"""A TLS handshake in memory."""

import contextlib
import ssl
from collections.abc import Callable, Sequence


def handshake(
    server: ssl.SSLContext,
    client: ssl.SSLContext,
    host: str = "localhost",
    session: ssl.SSLSession | None = None,
) -> ssl.SSLObject:
    """Complete a handshake, resuming `session` if given, then shut down; return the client side.

    Raises:
        ssl.SSLError: one side rejected the other.
    """
    sides = open_connection(server, client, host, session)
    _until_done([side.unwrap for side in sides])  # otherwise the server discards the session
    return sides[0]


def open_connection(
    server: ssl.SSLContext,
    client: ssl.SSLContext,
    host: str = "localhost",
    session: ssl.SSLSession | None = None,
) -> list[ssl.SSLObject]:
    """Like `handshake`, but leave the connection open; return the client and the server side."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    sides = [
        client.wrap_bio(to_client, to_server, server_hostname=host, session=session),
        server.wrap_bio(to_server, to_client, server_side=True),
    ]
    _until_done([side.do_handshake for side in sides])
    return sides


def _until_done(steps: Sequence[Callable[[], object]]) -> None:
    """Alternate between the sides until both have finished."""
    waiting = list(steps)
    while waiting:
        for step in list(waiting):
            with contextlib.suppress(ssl.SSLWantReadError):
                step()
                waiting.remove(step)
