"""The server's listening socket, which can be closed and opened again."""

import asyncio
import ssl

from aiohttp import web

_BACKLOG = 1024
"""A client of a Unix socket fails, rather than waits, if the backlog is full."""


class Listener:
    """Accepts connections for a runner, whose cleanup also closes the socket."""

    def __init__(
        self, runner: web.BaseRunner, host: str, port: int, tls: ssl.SSLContext | None
    ) -> None:
        self.port = port
        """If 0, `open` replaces it with the port that it got."""
        self._runner = runner
        self._host = host
        self._tls = tls

    async def open(self) -> None:
        """Listen.

        Raises:
            OSError: the port is in use.
        """
        await web.TCPSite(self._runner, self._host, self.port, ssl_context=self._tls).start()
        self.port = self._runner.addresses[0][1]

    async def also_at(self, socket_path: str) -> asyncio.Server:
        """Listen on a Unix socket too, without TLS, until the caller closes the result."""
        assert self._runner.server is not None, "the runner is set up"
        loop = asyncio.get_running_loop()
        return await loop.create_unix_server(self._runner.server, socket_path, backlog=_BACKLOG)

    async def close(self, *, spared: object = None) -> None:
        """Refuse new TCP connections, and abort the open ones except for the transport `spared`."""
        for site in self._runner.sites:
            await site.stop()
        assert self._runner.server is not None, "the runner is set up"
        for transport in (connection.transport for connection in self._runner.server.connections):
            is_tcp = transport and isinstance(transport.get_extra_info("sockname"), tuple)
            if transport and is_tcp and transport is not spared:
                transport.abort()
