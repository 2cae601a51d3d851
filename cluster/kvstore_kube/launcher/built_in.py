"""Controllers, scheduler and idle nodes as tasks in the API server's process.

envtest starts and stops only two programs, and gives the API server no key with which a third could
authenticate. Sharing the process also saves its imports. They are still ordinary clients over HTTP.
"""

import asyncio
import hmac
import logging
import re
import secrets
import tempfile
from collections.abc import AsyncIterator, Coroutine
from contextlib import ExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

from aiohttp import web

from kvstore.base.trust import client_context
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
)
_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----\s*")
_WILDCARDS = {"0.0.0.0": "127.0.0.1", "::": "::1"}  # noqa: S104  # nothing listens here


class _Credentials(Filter):
    """Identifies the built-in clients by a token, also if authentication is disabled."""

    def __init__(self) -> None:
        self.token = secrets.token_hex(32)
        self._user = User(BUILT_IN_USER, (MASTERS, AUTHENTICATED))

    async def around(self, proceed: Handler, exchange: Exchange) -> web.StreamResponse:
        sent = exchange.http.headers.get("Authorization", "")
        if sent.isascii() and hmac.compare_digest(sent, f"Bearer {self.token}"):
            exchange.user = exchange.authenticated = self._user
            exchange.failure = None
        return await proceed(exchange)


@asynccontextmanager
async def running(server: ApiServer, *, nodes: int | None) -> AsyncIterator[None]:
    """Run during the block, which begins when all have synced and the nodes are registered.

    If `nodes` is None, run only `FOR_GARBAGE_COLLECTION`.
    """
    credentials = _Credentials()
    server.filters.insert(0, credentials)
    connection = _connection(server, credentials.token)
    with ExitStack() as stack:
        if nodes is None:
            synced = asyncio.Barrier(2)
            programs = [_controllers(connection, None, synced.wait)]
        else:
            synced = asyncio.Barrier(3 + nodes)
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kvstore-")))
            programs = _everything(connection, directory, nodes, synced.wait)
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(program) for program in programs]
            await synced.wait()
            yield
            for task in tasks:
                task.cancel()


def _connection(server: ApiServer, token: str) -> Connection:
    host, files = _WILDCARDS.get(server.config.host, server.config.host), server.config.tls
    address = f"[{host}]:{server.port}" if ":" in host else f"{host}:{server.port}"
    if files is None:
        return Connection(f"http://{address}", token=token)
    certificate = files.certificate.read_bytes()
    tls = client_context(pem=certificate)
    tls.check_hostname = False  # the server's own certificate is trusted, whatever names it has
    public = b"".join(_CERTIFICATE.findall(certificate)).decode()  # the file may have the key too
    return Connection(f"https://{address}", tls, token=token, certificate_authority=public)


async def _controllers(connection: Connection, directory: Path | None, synced: Work) -> None:
    async def prepare(environment: Environment, api: HttpApi) -> Work:
        volumes = str(directory / "volumes") if directory else ""
        setting = Setting(partial(discover, api), connection.certificate_authority, volumes)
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
