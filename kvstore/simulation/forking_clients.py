"""Clients with one set of connections per process, so that a fault hits one worker only."""

from collections.abc import Callable
from typing import Any

from kvstore.client import AsyncClient, Client
from kvstore.client.async_core import AsyncCore
from kvstore.client.sync_core import Core
from kvstore.simulation.fakes.loop import Process, VirtualLoop


class _Forking:
    """Replaces a client's core with one whose connection depends on the running process."""

    def __init__(self, core: Any, loop: VirtualLoop, new_client: Callable[[], Any]) -> None:
        vars(self).update(vars(core))
        self._loop = loop
        self._new_client = new_client
        self._connections: dict[Process, Any] = {loop.current_process: core.connection}

    @property
    def connection(self) -> Any:
        process = self._loop.current_process
        if process not in self._connections:
            self._connections.setdefault(process, self._new_client().__kvstore__.connection)
        return self._connections[process]

    @connection.setter
    def connection(self, connection: Any) -> None:
        self._connections[self._loop.current_process] = connection


class _ForkingAsyncCore(_Forking, AsyncCore):
    pass


class _ForkingCore(_Forking, Core):
    pass


class ForkingAsyncClient(AsyncClient):
    def __init__(self, loop: VirtualLoop, **options: Any) -> None:
        super().__init__(**options)
        self.__kvstore__ = _ForkingAsyncCore(self.__kvstore__, loop, lambda: AsyncClient(**options))


class ForkingClient(Client):
    def __init__(self, loop: VirtualLoop, **options: Any) -> None:
        super().__init__(**options)
        self.__kvstore__ = _ForkingCore(self.__kvstore__, loop, lambda: Client(**options))
