"""Clients with one set of connections per process, so that a fault hits one worker only."""

from typing import Any

from kvstore.client import AsyncClient, Client
from kvstore.simulation.fakes.loop import Process, VirtualLoop


class _Forking:
    _ordinary: type[AsyncClient | Client]

    def __init__(self, loop: VirtualLoop, **options: Any) -> None:
        self._loop = loop
        self._options = options
        self._connections: dict[Process, Any] = {}
        super().__init__(**options)

    @property
    def _connection(self) -> Any:
        process = self._loop.current_process
        if process not in self._connections:
            connection = self._ordinary(**self._options)._connection  # noqa: SLF001
            self._connections.setdefault(process, connection)
        return self._connections[process]

    @_connection.setter
    def _connection(self, connection: Any) -> None:
        self._connections[self._loop.current_process] = connection


class ForkingAsyncClient(_Forking, AsyncClient):
    _ordinary = AsyncClient


class ForkingClient(_Forking, Client):
    _ordinary = Client
