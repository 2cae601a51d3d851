"""The real API server, with its requests recorded in the timeline and subject to faults."""

import asyncio
import errno
from http import HTTPStatus
from zlib import crc32

from aiohttp import web

from kvstore.simulation import Fault, PlannedFault
from kvstore.simulation.fakes.sockets import SimSocket
from kvstore.simulation.injector import Injector
from kvstore.simulation.timeline import Entry
from kvstore_kube.apiserver.config import Config
from kvstore_kube.apiserver.endpoints.responses import error_response
from kvstore_kube.apiserver.filters.disturbances import answer_early, timeout_response
from kvstore_kube.apiserver.request import bodies
from kvstore_kube.apiserver.request.info import RequestInfo, read
from kvstore_kube.apiserver.server import ApiServer
from kvstore_kube.kube_api.objects import integer_at
from kvstore_kube.simulation import wording
from kvstore_kube.simulation.watches import Watches


class SimulatedServer(ApiServer):
    """One incarnation of the API server."""

    def __init__(self, config: Config, injector: Injector, watches: Watches) -> None:
        super().__init__(config)
        self._injector = injector
        self._watches = watches

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Serve a request, or do to it what the plan says."""
        socket = request.transport
        try:
            body = await request.read()
        except web.HTTPRequestEntityTooLarge:
            return error_response(request, bodies.too_large(bodies.BODY_BYTES_MAX))
        except ConnectionError:
            socket, body = None, b""
        if not isinstance(socket, SimSocket):
            return web.Response(status=HTTPStatus.BAD_REQUEST)  # the client is gone
        info = read(request.method, request.rel_url.raw_path, request.query)
        entry, fate = self._record(request, info, body, socket)

        def send(data: bytes) -> None:
            entry.checksum = crc32(data, entry.checksum)
            if fate is None or fate.kind is Fault.DELAY_REQUEST:
                socket.send(data)

        socket.tap = send
        if fate is not None:
            return await self._suffer(request, socket, entry, fate)
        if info.verb == "watch" and not entry.is_background:
            with self._watches.tapped(socket, info.resource, entry):
                return await self._served(request, entry)
        return await self._served(request, entry)

    def _record(
        self, request: web.BaseRequest, info: RequestInfo, body: bytes, socket: SimSocket
    ) -> tuple[Entry, PlannedFault | None]:
        sender, is_write = socket.peer.process, _is_write(request)
        if info.verb in {"list", "watch"}:
            self._watches.note_reader(sender, info.resource)
        if info.resource == "leases" and (
            duration_s := integer_at(wording.parsed(body), "spec", "leaseDurationSeconds")
        ):
            self._injector.lease_ttls_s.add(duration_s)  # so that some faults outlast the lease
        text = wording.request_text(info, request.query, body)
        entry, fate = self._injector.request_arrived(
            sender, text, is_write=is_write, subject=info.resource
        )
        entry.checksum = crc32(body, crc32(request.raw_path.encode(errors="replace")))
        if is_write and info.resource != "events":
            entry.is_background = False
        return entry, fate

    async def _served(self, request: web.BaseRequest, entry: Entry) -> web.StreamResponse:
        response = await super().handle(request)
        if isinstance(response, web.Response) and isinstance(response.body, bytes):
            entry.result = wording.response_text(response.status, response.body)
        return response

    async def _suffer(
        self, request: web.BaseRequest, socket: SimSocket, entry: Entry, fate: PlannedFault
    ) -> web.StreamResponse:
        is_over = asyncio.Event()
        self._injector.after(fate.duration_s, is_over.set, fate.until)
        response = timeout_response(request)
        if fate.kind is Fault.DELAY_REQUEST:
            await answer_early(request, response)
            await is_over.wait()
        if fate.kind is not Fault.LOSE_REQUEST and _is_write(request):
            await self._served(request, entry)
        if fate.kind is not Fault.DELAY_REQUEST:
            await is_over.wait()
            socket.lose(ConnectionResetError(errno.ECONNRESET, "Connection reset by peer"))
        return response


def _is_write(request: web.BaseRequest) -> bool:
    return request.method not in {"GET", "HEAD"}
