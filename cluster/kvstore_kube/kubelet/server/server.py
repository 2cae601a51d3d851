"""The kubelet's HTTP server: health, pods, metrics, logs, exec, attach and port-forward.

With TLS, `access` decides who is served. Without it, no client can authenticate, so only `/healthz`
is served.
"""

import ssl
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from aiohttp import web
from aiohttp.typedefs import Handler
from prometheus_client import PROCESS_COLLECTOR, generate_latest

from kvstore.base.certificate_files import load_key_pair_files
from kvstore.base.clock import Clock
from kvstore.base.trust import trust
from kvstore_kube.informer.api import Api
from kvstore_kube.kube_api.accessors import uid_of
from kvstore_kube.kubelet.kubelet import Kubelet
from kvstore_kube.kubelet.pods.pod_status import last_terminated
from kvstore_kube.kubelet.pods.pod_worker import PodWorker
from kvstore_kube.kubelet.runtime.interface import Phase, Run, Runtime
from kvstore_kube.kubelet.runtime.logs import BadLogOptions, lines, read_options
from kvstore_kube.kubelet.runtime.usage import machine_usage
from kvstore_kube.kubelet.server.access import Access
from kvstore_kube.kubelet.server.port_forward import Destination
from kvstore_kube.kubelet.server.resource_metrics import KubeletMetrics, ResourceMetrics
from kvstore_kube.kubelet.server.streaming_server import (
    read_stream_options,
    serve_port_forward,
    serve_session,
)

WITHOUT_TLS = (
    "this kubelet cannot authenticate clients, so it refuses logs, exec, port-forward and metrics: "
    "start it with --tls-cert-file, --tls-private-key-file and --client-ca-file, or with "
    "--anonymous-auth to serve anyone"
)


@dataclass(frozen=True, slots=True)
class ServingFiles:
    """PEM files of a kubelet's server."""

    certificate: Path
    key: Path
    client_ca: Path


class KubeletServer:
    """Serves the kubelet API on the node's address."""

    def __init__(  # noqa: PLR0913  # injected dependencies
        self,
        kubelet: Kubelet,
        runtime: Runtime,
        clock: Clock,
        *,
        api: Api,
        node: str,
        address: str,
        port: int,
        files: ServingFiles | None,
        allows_anonymous: bool = False,
    ) -> None:
        self._kubelet = kubelet
        self._runtime = runtime
        self._clock = clock
        self._node = node
        self._access = Access(api, clock, node)
        self._address = address
        self._port = port
        self._files = files
        self._allows_anonymous = allows_anonymous
        self._runner: web.AppRunner | None = None

    async def start(self) -> None:
        """Start listening.

        Raises:
            OSError: the address is in use, or a TLS file cannot be read.
        """
        app = web.Application(middlewares=[self._authorized])
        app.router.add_get("/healthz", self._health)
        app.router.add_get("/pods", self._pods)
        app.router.add_get("/metrics", self._metrics)
        app.router.add_get("/metrics/resource", self._resource_metrics)
        app.router.add_get("/containerLogs/{namespace}/{pod}/{container}", self._logs)
        for method in ("GET", "POST"):
            add = app.router.add_route
            add(method, "/exec/{namespace}/{pod}/{container}", self._exec)
            add(method, "/attach/{namespace}/{pod}/{container}", self._attach)
            add(method, "/portForward/{namespace}/{pod}", self._port_forward)
        self._runner = web.AppRunner(app, access_log=None)
        await self._runner.setup()
        tls = None if self._files is None else _tls(self._files)
        await web.TCPSite(self._runner, self._address, self._port, ssl_context=tls).start()

    async def stop(self) -> None:
        """Stop listening."""
        if self._runner is not None:
            await self._runner.cleanup()

    @web.middleware
    async def _authorized(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        if self._files is None:
            if not self._allows_anonymous and request.path != "/healthz":
                raise web.HTTPUnauthorized(text=WITHOUT_TLS)
        elif (refusal := await self._access.refusal(request)) is not None:
            return refusal
        return await handler(request)

    async def _health(self, _: web.Request) -> web.Response:
        return web.Response(text="ok")

    async def _pods(self, _: web.Request) -> web.Response:
        document = {"kind": "PodList", "apiVersion": "v1", "metadata": {}}
        return web.json_response({**document, "items": self._kubelet.pods()})

    async def _metrics(self, _: web.Request) -> web.Response:
        own = KubeletMetrics(self._node, self._runtime.runs())
        body = generate_latest(own) + generate_latest(PROCESS_COLLECTOR)
        return web.Response(body=body, content_type="text/plain")

    async def _resource_metrics(self, _: web.Request) -> web.Response:
        metrics = ResourceMetrics(
            machine_usage(), self._kubelet.pods(), self._runtime.usage(), self._clock.unix()
        )
        return web.Response(body=generate_latest(metrics), content_type="text/plain")

    def _worker(self, request: web.Request) -> PodWorker:
        parts = request.match_info
        worker = self._kubelet.worker(f"{parts['namespace']}/{parts['pod']}")
        if worker is None:
            raise web.HTTPNotFound(text=f'pod "{parts["pod"]}" does not exist')
        return worker

    async def _exec(self, request: web.Request) -> web.StreamResponse:
        wanted = read_stream_options(request)
        run = self._running(request)
        argv = request.query.getall("command", [])
        if not argv:
            raise web.HTTPBadRequest(text="no command was given")
        if any("\0" in word for word in argv):
            raise web.HTTPBadRequest(text="the command has a NUL byte")
        process = await self._runtime.command(run.id, argv, stdin=wanted.stdin, tty=wanted.tty)
        if process is None:
            raise self._not_running(request)
        return await serve_session(request, wanted, process)

    async def _attach(self, request: web.Request) -> web.StreamResponse:
        wanted = read_stream_options(request)
        process = await self._runtime.attach(self._running(request).id)
        if process is None:
            raise self._not_running(request)
        return await serve_session(request, wanted, process)

    async def _port_forward(self, request: web.Request) -> web.StreamResponse:
        worker = self._worker(request)
        uid = uid_of(worker.pod)
        destination = Destination(uid, worker.pod_ip, self._kubelet.namespace(worker))
        return await serve_port_forward(request, destination)

    def _running(self, request: web.Request) -> Run:
        worker = self._worker(request)
        uid = uid_of(worker.pod)
        run = self._run(uid, request.match_info["container"])
        if run is None or run.phase is not Phase.RUNNING:
            raise self._not_running(request)
        return run

    def _not_running(self, request: web.Request) -> web.HTTPNotFound:
        return web.HTTPNotFound(text=f'container not found ("{request.match_info["container"]}")')

    async def _logs(self, request: web.Request) -> web.StreamResponse:
        parts = request.match_info
        worker = self._worker(request)
        uid = uid_of(worker.pod)
        run = self._run(uid, parts["container"])
        if run is None:
            text = f'container "{parts["container"]}" in pod "{parts["pod"]}" is not available'
            raise web.HTTPBadRequest(text=text)
        try:
            options = read_options(request.query, self._clock.unix())
        except BadLogOptions as error:
            raise web.HTTPBadRequest(text=str(error)) from error
        wanted = run.id
        if request.query.get("previous") in ("true", "1"):
            if (previous := last_terminated(worker.pod, run.id.name)) is None:
                what = f'previous terminated container "{run.id.name}"'
                raise web.HTTPBadRequest(text=f'{what} in pod "{parts["pod"]}" not found')
            wanted = previous

        def is_running() -> bool:
            latest = self._run(uid, wanted.name)
            return latest is not None and latest.id == wanted and latest.phase is not Phase.EXITED

        response = web.StreamResponse(headers={"Content-Type": "text/plain"})
        await response.prepare(request)
        path = self._runtime.log_path(wanted)
        if path.exists():
            async for line in lines(path, options, is_running):
                await response.write(line)
        return response

    def _run(self, uid: str, name: str) -> Run | None:
        found: Iterator[Run] = (run for run in self._runtime.runs(uid) if run.id.name == name)
        return next(found, None)


def _tls(files: ServingFiles) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    trust(context, file=files.client_ca)
    load_key_pair_files(context, files.certificate, files.key)
    context.verify_mode = ssl.CERT_OPTIONAL
    return context
