"""Controllers, scheduler and idle nodes as tasks in the API server's process.

envtest starts and stops only two programs, and gives the API server no key with which a third could
authenticate. Sharing the process also saves its imports. They are still ordinary HTTP clients,
but on a Unix socket: a TLS handshake for each of their watches would double the time to start.
"""

import asyncio
import logging
import re
import tempfile
from collections.abc import AsyncIterator, Coroutine
from contextlib import ExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

from aiohttp import web

from kvstore.base import socket_paths
from kvstore_kube.apiserver.exchange import Exchange, Filter, Handler
from kvstore_kube.apiserver.filters.facts import BUILT_IN_USER
from kvstore_kube.apiserver.request.user import AUTHENTICATED, MASTERS, User
from kvstore_kube.apiserver.server import ApiServer
from kvstore_kube.controllers.catalogue import CONTROLLERS, Setting
from kvstore_kube.controllers.storage.default_class import ensure_default_class
from kvstore_kube.informer.api import ApiError, Unreachable
from kvstore_kube.informer.component import Work, run_component
from kvstore_kube.informer.connection import Connection
from kvstore_kube.informer.controller import run_controllers
from kvstore_kube.informer.discovery import discover
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.http_api import HttpApi

logger = logging.getLogger(__name__)

FOR_GARBAGE_COLLECTION = (
    "garbagecollector",
    "namespace",
    "serviceaccount",
    "serviceaccount-token",
    # Admission gives claims and volumes a finalizer, which would keep their namespace forever.
    "persistentvolume-protection",
    "persistentvolumeclaim-protection",
    "volumeattributesclass-protection",
)
_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----\s*")


class _Credentials(Filter):
    """Identifies the clients of the Unix socket, which only the server's own user can reach."""

    def __init__(self, socket_path: str) -> None:
        self._socket_path = socket_path
        self._user = User(BUILT_IN_USER, (MASTERS, AUTHENTICATED))

    async def around(self, proceed: Handler, exchange: Exchange) -> web.StreamResponse:
        if exchange.http.get_extra_info("sockname") == self._socket_path:
            exchange.user = exchange.authenticated = self._user
            exchange.failure = None
        return await proceed(exchange)


@asynccontextmanager
async def running(server: ApiServer, *, nodes: int | None) -> AsyncIterator[None]:
    """Run during the block, which begins when all have synced and the nodes are registered.

    If `nodes` is None, run only `FOR_GARBAGE_COLLECTION`.
    """
    assert server.listener is not None, "the server is running"
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kvstore-")))
        path = _socket_path(directory, stack)
        server.filters.insert(0, _Credentials(path))
        stack.callback((await server.listener.also_at(path)).close)
        connection = Connection(
            "http://localhost", socket_path=path, certificate_authority=_certificates(server)
        )
        if nodes is None:
            synced = asyncio.Barrier(2)
            programs = [_controllers(connection, None, synced.wait)]
        else:
            synced = asyncio.Barrier(3 + nodes)
            programs = _everything(connection, directory, nodes, synced.wait)
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(program) for program in programs]
            await synced.wait()
            yield
            for task in tasks:
                task.cancel()


def _socket_path(directory: Path, stack: ExitStack) -> str:
    """Return a private path that is short enough for a socket, in `directory` if possible."""
    if not socket_paths.is_plain(directory):
        parent = socket_paths.short_directory()
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=parent)))
    return str(directory / "socket")


def _certificates(server: ApiServer) -> str:
    """Return the serving certificates, which pods get as their CA, without a key in their file."""
    pem = server.config.tls.certificate.read_bytes() if server.config.tls else b""
    return b"".join(_CERTIFICATE.findall(pem)).decode()


async def _controllers(connection: Connection, directory: Path | None, synced: Work) -> None:
    async def prepare(environment: Environment, api: HttpApi) -> Work:
        volumes = str(directory / "volumes") if directory else ""
        setting = Setting(
            partial(discover, api), api.raw, connection.certificate_authority, volumes
        )
        if directory:
            try:
                await ensure_default_class(api)
            except (ApiError, Unreachable) as error:  # a webhook must not keep the server down
                logger.warning("no default StorageClass", extra={"error": str(error)})
        names = CONTROLLERS if directory else FOR_GARBAGE_COLLECTION
        return partial(run_controllers, [CONTROLLERS[name](environment, setting) for name in names])

    await run_component(connection, "kube-controller-manager", prepare, synced)


def _everything(
    connection: Connection, directory: Path, nodes: int, synced: Work
) -> list[Coroutine[Any, Any, None]]:
    from kvstore_kube.kubelet import idle_node  # imports that garbage collection does not need
    from kvstore_kube.scheduler.scheduler import DEFAULT_NAME, Scheduler

    async def schedule(environment: Environment, _: HttpApi) -> Work:
        return Scheduler(environment, name=DEFAULT_NAME).run

    return [
        _controllers(connection, directory, synced),
        run_component(connection, DEFAULT_NAME, schedule, synced),
        *(idle_node.run(connection, number, directory, synced) for number in range(nodes)),
    ]
