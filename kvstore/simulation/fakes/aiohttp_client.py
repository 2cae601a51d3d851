"""Lets aiohttp's client, if the code under test has imported it, use the simulated network.

It would otherwise connect real sockets itself, and may resolve names with a C library. Each
replacement defers to the original on a real event loop.
"""

import asyncio
import sys
from functools import cache
from typing import Any

from kvstore.simulation.fakes.sockets import Destination, NetworkLoop


def patches() -> list[tuple[object, str, object]]:
    """Return every (owner, attribute, replacement)."""
    return _patches() if "aiohttp.connector" in sys.modules else []


@cache
def _patches() -> list[tuple[object, str, object]]:
    connector: Any = sys.modules["aiohttp.connector"]
    resolvers: Any = sys.modules["aiohttp.resolver"]
    connect, resolver = connector.aiohappyeyeballs.start_connection, connector.DefaultResolver
    handler = connector.ResponseHandler

    async def start_connection(addr_infos: list[Any], **options: Any) -> Any:
        if isinstance(asyncio.get_running_loop(), NetworkLoop):
            return Destination(*addr_infos[0][4][:2])
        return await connect(addr_infos, **options)

    def default_resolver(loop: asyncio.AbstractEventLoop) -> Any:
        return (resolvers.ThreadedResolver if isinstance(loop, NetworkLoop) else resolver)(loop)

    class NumberedHandler(handler):  # type: ignore[misc, valid-type]
        """A session closes its connections in the order of a set of these."""

        def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
            super().__init__(loop)
            self._number = hash(loop.create_future() if isinstance(loop, NetworkLoop) else id(self))

        def __hash__(self) -> int:
            return self._number

    return [
        (connector.aiohappyeyeballs, "start_connection", start_connection),
        (connector, "DefaultResolver", default_resolver),
        (connector, "ResponseHandler", NumberedHandler),
    ]
