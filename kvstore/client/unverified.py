"""TLS without server certificate verification, for grpcio.

grpcio cannot skip verification, but `ssl` can. So grpcio connects to a Unix socket in a private
directory, and an in-process relay forwards the traffic to the endpoint over TLS. This is open to
man-in-the-middle attacks: use it only for testing and debugging.
"""

import asyncio
import contextlib
import ssl
import tempfile
import threading
from dataclasses import replace
from pathlib import Path

from kvstore.client.endpoints import Endpoint, Tls
from kvstore.client.tls_context import tls_context

_CHUNK_BYTES = 1 << 16


class UnverifiedRelay:
    """Relays connections to one endpoint on a background thread, until closed."""

    def __init__(self, endpoint: Endpoint, tls: Tls) -> None:
        self._far = endpoint.target
        self._context = tls_context(replace(tls, verifies=False))
        self._directory = tempfile.TemporaryDirectory(prefix="kvstore-")  # created with mode 0700
        path = str(Path(self._directory.name) / "relay")
        self.endpoint = replace(endpoint, target=f"unix:{path}", is_tls=False)
        """The relay's cleartext address."""
        self._loop = asyncio.new_event_loop()
        self._end = asyncio.Event()
        listening = threading.Event()
        self._thread = threading.Thread(
            target=lambda: self._loop.run_until_complete(self._run(path, listening)), daemon=True
        )
        self._thread.start()
        listening.wait()

    def close(self) -> None:
        """Close all connections and stop the thread."""
        self._loop.call_soon_threadsafe(self._end.set)
        self._thread.join()
        self._loop.close()
        self._directory.cleanup()

    async def _run(self, path: str, listening: threading.Event) -> None:
        try:
            server = await asyncio.start_unix_server(self._relay, path)
        finally:
            listening.set()
        async with server:
            await self._end.wait()

    async def _relay(self, near: asyncio.StreamReader, near_writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(near_writer), contextlib.suppress(OSError):
            far, far_writer = await _connect(self._far, self._context)
            with contextlib.closing(far_writer):
                ends = [
                    asyncio.ensure_future(_pump(near, far_writer)),
                    asyncio.ensure_future(_pump(far, near_writer)),
                ]
                await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
                for end in ends:
                    end.cancel()


async def _connect(
    target: str, context: ssl.SSLContext
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    if target.startswith("unix:"):
        path = target.removeprefix("unix:")
        return await asyncio.open_unix_connection(path, ssl=context, server_hostname="")
    host, _, port = target.rpartition(":")
    return await asyncio.open_connection(host.strip("[]"), int(port), ssl=context)


async def _pump(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
    with contextlib.suppress(OSError):
        while data := await source.read(_CHUNK_BYTES):
            sink.write(data)
            await sink.drain()
