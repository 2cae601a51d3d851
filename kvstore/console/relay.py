"""A streaming reverse proxy from the web UI to a cluster.

It lets the UI show any cluster, including etcd, without the browser needing the cluster's addresses
or certificates.
"""

import asyncio
import json
import logging
import ssl
from collections.abc import AsyncIterator, Callable, Sequence

import h11

from kvstore.base.errors import Code
from kvstore.client.endpoints import Endpoint, Rotation
from kvstore.member.failures import request_failed
from kvstore.rpc.gateway.routes import ROUTES
from kvstore.wire.http import HttpRequest, HttpResponse, Respond

logger = logging.getLogger(__name__)

_CONNECT_TIMEOUT_S = 3.0
_READ_BYTES = 64 * 1024
_UNSENT_BYTES_MAX = 1024 * 1024
"""Back-pressure: above this, reading from the cluster pauses until the browser catches up."""
_FORWARDED_HEADERS = ("content-type", "authorization", "accept")
_METRICS = "/metrics"
_LIST = "/endpoints"
"""Lists the endpoints. The UI addresses one of them by its index in the header below."""
_CHOICE = "kvstore-endpoint"


class Relay:
    """Forwards only JSON gateway and metrics requests, to the first reachable endpoint."""

    def __init__(
        self,
        endpoints: Sequence[Endpoint],
        tls: ssl.SSLContext,
        tasks: asyncio.TaskGroup,
    ) -> None:
        """`tls` is used for TLS endpoints. Each request runs as a task in `tasks`."""
        self._rotation = Rotation(endpoints)
        self._tls = tls
        self._tasks = tasks

    def __call__(self, request: HttpRequest, respond: Respond) -> None:
        """Handle one request. A forwarded request gets its response asynchronously."""
        chosen = request.headers.get(_CHOICE, "")
        endpoints = self._rotation.endpoints
        if request.path == _LIST:
            names = json.dumps([endpoint.name for endpoint in endpoints]).encode()
            respond(HttpResponse(status=200, body=names, content_type="application/json"))
        elif request.path in ROUTES or request.path == _METRICS:
            one = [endpoint for number, endpoint in enumerate(endpoints) if str(number) == chosen]
            rotation = Rotation(one) if one else self._rotation
            self._tasks.create_task(self._serve(request, respond, rotation))
        else:
            respond(_problem(404, Code.NOT_FOUND, "Not Found"))

    async def _serve(self, request: HttpRequest, respond: Respond, rotation: Rotation) -> None:
        try:
            await self._forward(request, respond, rotation)
        except h11.LocalProtocolError as problem:
            text = f"this request is not valid in HTTP/1.1: {problem}"
            respond(_problem(400, Code.INVALID_ARGUMENT, text))
        except Exception as cause:  # would cancel the task group and stop the server
            failure = request_failed(cause)
            respond(_problem(500, failure.code, failure.message))

    async def _forward(self, request: HttpRequest, respond: Respond, rotation: Rotation) -> None:
        reason = ""
        for _ in rotation.endpoints:
            endpoint = rotation.current
            try:
                async with asyncio.timeout(_CONNECT_TIMEOUT_S):
                    reader, writer = await self._connect(endpoint)
            except (OSError, TimeoutError) as problem:
                reason = f"{endpoint.name}: {str(problem) or 'timed out'}"
                rotation.leave(endpoint)
                continue
            try:
                await _exchange(request, respond, endpoint, reader, writer)
            except (OSError, h11.RemoteProtocolError) as problem:
                rotation.leave(endpoint)
                text = f"{endpoint.name} disconnected before responding: {problem}"
                respond(_problem(503, Code.UNAVAILABLE, text))
            finally:
                writer.close()
            return
        respond(_problem(503, Code.UNAVAILABLE, f"no member is reachable; last error: {reason}"))

    async def _connect(
        self, endpoint: Endpoint
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        tls = self._tls if endpoint.is_tls else None
        if endpoint.target.startswith("unix:"):
            path = endpoint.target.removeprefix("unix:")
            host = "localhost" if tls else None
            return await asyncio.open_unix_connection(path, ssl=tls, server_hostname=host)
        host, _, port = endpoint.target.rpartition(":")
        return await asyncio.open_connection(host.strip("[]"), int(port), ssl=tls)


async def _exchange(
    request: HttpRequest,
    respond: Respond,
    endpoint: Endpoint,
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
) -> None:
    """Forward one request, and relay the response."""
    connection = h11.Connection(h11.CLIENT)
    headers = [
        (name, request.headers[name]) for name in _FORWARDED_HEADERS if name in request.headers
    ]
    headers += [
        ("host", endpoint.target if not endpoint.target.startswith("unix:") else "localhost"),
        ("content-length", str(len(request.body))),
        ("connection", "close"),
    ]
    head = h11.Request(
        # Our server decoded these as Latin-1, and h11 would encode a str as ASCII.
        method=request.method.encode("latin-1"),
        target=request.path,
        headers=[(name.encode(), value.encode("latin-1")) for name, value in headers],
    )
    for event in (head, h11.Data(data=request.body), h11.EndOfMessage()):
        writer.write(connection.send(event) or b"")
    events = _events(connection, reader)
    start = await anext(events)
    assert isinstance(start, h11.Response)
    content_type = dict(start.headers).get(b"content-type", b"text/plain").decode("latin-1")
    if request.path != _METRICS and ROUTES[request.path].is_stream:
        shown = HttpResponse(status=start.status_code, content_type=content_type)
        await _copy(events, shown, respond, writer.close)
        return
    body = b"".join([bytes(event.data) async for event in events if isinstance(event, h11.Data)])
    respond(HttpResponse(status=start.status_code, body=body, content_type=content_type))


async def _events(
    connection: h11.Connection, reader: asyncio.StreamReader
) -> AsyncIterator[h11.Response | h11.Data]:
    """Yield the response's headers, then the chunks of its body.

    Raises:
        h11.RemoteProtocolError: the response is truncated.
    """
    while True:
        event = connection.next_event()
        if event is h11.NEED_DATA:
            connection.receive_data(await reader.read(_READ_BYTES))
        elif isinstance(event, h11.Response | h11.Data):
            yield event
        elif not isinstance(event, h11.InformationalResponse):
            return


async def _copy(
    events: AsyncIterator[h11.Response | h11.Data],
    head: HttpResponse,
    respond: Respond,
    hang_up: Callable[[], None],
) -> None:
    """Relay a streaming response until the cluster ends it or the browser disconnects."""
    if not respond.is_open:
        return
    browser = _Browser(hang_up)
    body = respond.begin(head, browser)
    try:
        async for event in events:
            assert isinstance(event, h11.Data)
            body.write(bytes(event.data))
            if body.unsent_bytes > _UNSENT_BYTES_MAX:
                browser.has_read.clear()
                await browser.has_read.wait()
    except (OSError, h11.RemoteProtocolError) as problem:
        logger.debug("a stream ended: %s", problem)  # the UI notices, and reconnects
    body.end()


class _Browser:
    """The `BodyEvents` of a relayed stream."""

    def __init__(self, hang_up: Callable[[], None]) -> None:
        self._hang_up = hang_up
        self.has_read = asyncio.Event()

    def drained(self) -> None:
        self.has_read.set()

    def closed(self) -> None:
        self._hang_up()
        self.has_read.set()


def _problem(status: int, code: Code, text: str) -> HttpResponse:
    body = json.dumps({"code": int(code), "message": text}).encode()
    return HttpResponse(status=status, body=body, content_type="application/json")
