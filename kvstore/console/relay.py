"""A streaming reverse proxy from the web UI to a cluster.

It lets the UI show any cluster, including etcd, without the browser needing the cluster's addresses
or certificates.

A frozen member accepts connections and never responds, while a healthy one can be slow for good
reasons. Probes tell them apart: an endpoint is probed while a request waits, and before a write,
which cannot be retried once it has been sent.
"""

import asyncio
import json
import logging
import ssl
from collections.abc import Callable, Sequence

import h11

from kvstore.base.errors import Code
from kvstore.base.limits import KIB, MIB
from kvstore.client.endpoints import Endpoint, Rotation
from kvstore.console import overview
from kvstore.console.exchange import BROKEN
from kvstore.console.upstream import Connection, Survey, Upstream
from kvstore.member.failures import request_failed
from kvstore.rpc.gateway.routes import ROUTES
from kvstore.wire.http import Body, HttpRequest, HttpResponse, Respond

logger = logging.getLogger(__name__)

_PROBE_INTERVAL_S = 1.0
_STREAM_PROBE_INTERVAL_S = 3.0
_RESPONSE_TIMEOUT_S = 60.0
"""The deadline for a member that responds to probes, but not to the request."""
_UNSENT_BYTES_MAX = MIB
"""Back-pressure: above this, reading from the cluster pauses until the browser catches up."""
_FORWARDED_HEADERS = ("content-type", "authorization", "accept")
_METRICS = "/metrics"
_LIST = "/endpoints"
"""Lists the endpoints. A request can address one of them by its index in the header below."""
_CHOICE = "kvstore-endpoint"
_READS = frozenset(
    {
        "Range",
        "Watch",
        "LeaseTimeToLive",
        "LeaseLeases",
        "MemberList",
        "Status",
        "AuthStatus",
        "UserGet",
        "UserList",
        "RoleGet",
        "RoleList",
        "Times",
        "Authors",
        "Top",
        "Largest",
        "List",
    }
)
_UNTIMED = frozenset({"Lock", "Campaign", "Defragment", "Largest"})
"""The unary methods that may take any time."""
_PARSED_BYTES_MAX = 256 * KIB
"""A larger transaction is treated as a write, without parsing it."""
_COMMON_NAME_REJECTED = b"CommonName of client sending a request against gateway"
_COMMON_NAME_ADVICE = (
    "with authentication enabled, the cluster's JSON gateway rejects a client certificate that has "
    "a common name: restart `kvstore ui` with the --cert and --key of one that has none "
    "(`kvstore tls client ui --no-common-name` creates it)"
)


class Relay:
    """Forwards only JSON gateway and metrics requests, to the first endpoint that responds."""

    def __init__(
        self,
        endpoints: Sequence[Endpoint],
        tls: Callable[[], ssl.SSLContext],
        tasks: asyncio.TaskGroup,
        name: str = "",
    ) -> None:
        """`tls` is as in `Upstream`. Each request runs as a task in `tasks`.

        `name` is what the UI calls the cluster.
        """
        self._rotation = Rotation(endpoints)
        self._upstream = Upstream(tls)
        self._tasks = tasks
        self._name = name

    def __call__(self, request: HttpRequest, respond: Respond) -> None:
        """Handle one request. A forwarded request gets its response asynchronously."""
        chosen = request.headers.get(_CHOICE, "")
        endpoints = self._rotation.endpoints
        if request.path == _LIST:
            names = json.dumps([endpoint.name for endpoint in endpoints]).encode()
            respond(HttpResponse(status=200, body=names, content_type="application/json"))
        elif request.path in ROUTES or request.path in (_METRICS, overview.PATH):
            named = [endpoint for number, endpoint in enumerate(endpoints) if str(number) == chosen]
            rotation = Rotation(named) if named else self._rotation
            self._tasks.create_task(self._serve(request, respond, rotation))
        else:
            respond(_problem(404, Code.NOT_FOUND, "Not Found"))

    async def _serve(self, request: HttpRequest, respond: Respond, rotation: Rotation) -> None:
        try:
            if request.path == overview.PATH:
                respond(_explained(await self._overview(request)))
            else:
                await self._forward(request, respond, rotation)
        except h11.LocalProtocolError as problem:
            text = f"this request is not valid in HTTP/1.1: {problem}"
            respond(_problem(400, Code.INVALID_ARGUMENT, text))
        except Exception as cause:  # would cancel the task group and stop the server
            failure = request_failed(cause)
            respond(_problem(500, failure.code, failure.message))

    async def _overview(self, request: HttpRequest) -> HttpResponse:
        survey = await self._upstream.survey(self._rotation.endpoints, _forwarded(request))
        self._steer(survey)
        if survey.members:
            return overview.document(self._name, survey.members)
        reasons = [f"{peer.name}: {report.problem}" for peer, report in survey.reports.items()]
        return survey.refusal or _unreachable(reasons)

    def _steer(self, survey: Survey) -> None:
        """Move to an endpoint that can serve requests, if the current one cannot."""
        rotation = self._rotation
        able = [
            endpoint
            for endpoint in rotation.endpoints
            if (status := survey.reports[endpoint].status)
            and status.get("leader")
            and not status.get("isLearner")
        ]
        while able and rotation.current not in able:
            rotation.leave(rotation.current)

    async def _forward(self, request: HttpRequest, respond: Respond, rotation: Rotation) -> None:
        is_read = _is_read(request)
        endpoints = rotation.endpoints
        first = endpoints.index(rotation.current)
        reasons = []
        for endpoint in (*endpoints[first:], *endpoints[:first]):
            was_sent = False
            try:
                if not is_read and len(endpoints) > 1:
                    await self._upstream.probe(endpoint)
                async with self._upstream.connect(endpoint) as connection:
                    connection.send(request.method, request.path, _forwarded(request), request.body)
                    was_sent = True
                    await self._relay(connection, request, respond)
            except BROKEN as cause:
                rotation.leave(endpoint)
                reasons.append(f"{endpoint.name}: {overview.reason_of(cause)}")
                if was_sent and not is_read:
                    text = f"{reasons[-1]}; the request may have been applied"
                    respond(_problem(503, Code.UNAVAILABLE, text))
                    return
            else:
                return
        respond(_unreachable(reasons))

    async def _relay(self, connection: Connection, request: HttpRequest, respond: Respond) -> None:
        """Relay the response. Raise one of `BROKEN` if the endpoint fails before it has begun."""
        is_stream = request.path in ROUTES and ROUTES[request.path].is_stream
        is_timed = not is_stream and _method(request) not in _UNTIMED
        interval_s = _STREAM_PROBE_INTERVAL_S if is_stream else _PROBE_INTERVAL_S
        browser = _Browser(respond, connection.writer.close)
        watchdog = self._tasks.create_task(self._watch(connection, browser, interval_s))
        deadline = asyncio.timeout(_RESPONSE_TIMEOUT_S if is_timed else None)
        try:
            async with deadline:
                if is_stream:
                    await _copy(connection, browser)
                else:
                    respond(_explained(await connection.exchange.response()))
        except BROKEN:
            if deadline.expired():
                text = f"{connection.endpoint.name} took more than {_RESPONSE_TIMEOUT_S:g} s"
                respond(_problem(504, Code.DEADLINE_EXCEEDED, text))
            elif watchdog.done() and (cause := watchdog.result()) is not None:
                raise cause from None
            elif respond.is_open:
                raise
        finally:
            watchdog.cancel()

    async def _watch(
        self, connection: Connection, browser: "_Browser", interval_s: float
    ) -> Exception | None:
        """Abort the connection once the browser has left, or a probe fails; return its error."""
        while True:
            await asyncio.sleep(interval_s)
            failure = None
            try:
                await self._upstream.probe(connection.endpoint)
            except BROKEN as cause:
                self._rotation.leave(connection.endpoint)
                failure = cause
            if failure is not None or browser.has_left:
                connection.writer.transport.abort()
                return failure


def _forwarded(request: HttpRequest) -> dict[str, str]:
    return {name: request.headers[name] for name in _FORWARDED_HEADERS if name in request.headers}


def _method(request: HttpRequest) -> str:
    return ROUTES[request.path].method.rpartition("/")[2] if request.path in ROUTES else ""


def _is_read(request: HttpRequest) -> bool:
    """Whether the request can be sent twice without harm."""
    if _method(request) != "Txn":
        return request.path == _METRICS or _method(request) in _READS
    if len(request.body) > _PARSED_BYTES_MAX:
        return False
    try:
        txn = json.loads(request.body)
        operations = [*txn.get("success", ()), *txn.get("failure", ())]
        return all(op.keys() == {"request_range"} for op in operations)
    except (ValueError, TypeError, AttributeError, RecursionError):
        return False  # the cluster reports what is wrong with it


async def _copy(connection: Connection, browser: "_Browser") -> None:
    """Relay a streaming response until the cluster ends it or the browser disconnects."""
    head = await connection.exchange.head()
    if browser.has_left:
        return
    body = browser.begin(head)
    try:
        async for chunk in connection.exchange.chunks():
            body.write(chunk)
            if body.unsent_bytes > _UNSENT_BYTES_MAX:
                browser.has_read.clear()
                await browser.has_read.wait()
    except BROKEN as problem:
        logger.debug("a stream ended: %s", problem)  # the UI notices, and reconnects
    body.end()


class _Browser:
    """The client of a relayed request, and the `BodyEvents` of its stream."""

    def __init__(self, respond: Respond, hang_up: Callable[[], None]) -> None:
        self._respond = respond
        self._hang_up = hang_up
        self._is_streaming = False
        self.has_read = asyncio.Event()

    @property
    def has_left(self) -> bool:
        return not self._is_streaming and not self._respond.is_open

    def begin(self, head: HttpResponse) -> Body:
        self._is_streaming = True
        return self._respond.begin(head, self)

    def drained(self) -> None:
        self.has_read.set()

    def closed(self) -> None:
        self._is_streaming = False
        self._hang_up()
        self.has_read.set()


def _problem(status: int, code: Code, text: str) -> HttpResponse:
    body = json.dumps({"code": int(code), "message": text}).encode()
    return HttpResponse(status=status, body=body, content_type="application/json")


def _explained(response: HttpResponse) -> HttpResponse:
    """Replace etcd's obscure rejection of this proxy's certificate with what to do about it."""
    if response.body.startswith(_COMMON_NAME_REJECTED):
        return _problem(response.status, Code.INVALID_ARGUMENT, _COMMON_NAME_ADVICE)
    return response


def _unreachable(reasons: Sequence[str]) -> HttpResponse:
    return _problem(503, Code.UNAVAILABLE, f"no member is reachable ({'; '.join(reasons)})")
