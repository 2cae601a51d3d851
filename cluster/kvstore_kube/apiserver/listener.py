"""The server's listening socket, which can be closed and opened again."""

import ssl

from aiohttp import web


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

    async def close(self, *, spared: object = None) -> None:
        """Refuse new connections, and abort the open ones except for the transport `spared`."""
        for site in self._runner.sites:
            await site.stop()
        assert self._runner.server is not None, "the runner is set up"
        for connection in self._runner.server.connections:
            if connection.transport is not None and connection.transport is not spared:
                connection.transport.abort()
