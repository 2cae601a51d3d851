"""Collects the status of every member, for the web UI that this member serves.

A browser may talk only to the member that served the page, so that member queries the others. It
uses their peer URLs, which it can always reach and has certificates for; no user's token leaves it.
All requests share one round of queries, and rounds are spaced, so the cost does not grow with the
number of browsers.
"""

import asyncio
import ssl
from collections.abc import Callable
from dataclasses import replace
from http import HTTPStatus

import h11

from kvstore.base.errors import Code, MemberRecovering
from kvstore.console import overview
from kvstore.console.exchange import BROKEN, DOCUMENT_BYTES_MAX, Exchange
from kvstore.console.overview import Report
from kvstore.member import Member
from kvstore.member.failures import request_failed
from kvstore.rpc.gateway.calls import error_response
from kvstore.rpc.gateway.protojson import dict_of
from kvstore.rpc.services.cluster import members
from kvstore.server.peer_documents import STATUS_PATH, status_document
from kvstore.transport.address import PeerAddress
from kvstore.transport.dialing import connect
from kvstore.transport.discovery import CannotDescribe, describe_cluster
from kvstore.wire.http import Body, BodyEvents, HttpHandler, HttpRequest, HttpResponse, Respond
from kvstore.wire.pb import rpc_pb2

_ROUND_PAUSE_S = 0.5
_WAITING_MAX = 1000
_OLDER_RETRY_S = 60.0
"""How long an older member is spared HTTP requests, each of which makes it log a warning."""
_OLDER = Report(problem="its version does not share its status with other members")
_RECOVERING = Report(problem="it started without data, and is catching up")


class ClusterOverview:
    """HTTP middleware that serves `overview.PATH`, while `run` is running."""

    def __init__(
        self,
        member: Member,
        name: str,
        context_for: Callable[[PeerAddress], ssl.SSLContext | None],
    ) -> None:
        """`name` is what the UI calls the cluster; `context_for` gives the TLS for a peer."""
        self._member = member
        self._name = name
        self._context_for = context_for
        self._waiting: list[Respond] = []
        self._is_wanted = asyncio.Event()
        self._older_until: dict[str, float] = {}
        """The peer URLs of older members, and when to check whether they have been upgraded."""

    def serve(self, handle: HttpHandler, request: HttpRequest, respond: Respond) -> None:
        """Serve the overview to a caller who may call Status. `handle` serves all other paths."""
        if request.path == overview.PATH:
            status = replace(request, path=overview.STATUS_PATH, body=b"{}", upgrade=None)
            handle(status, _IfAllowed(respond, self._enqueue))
        else:
            handle(request, respond)

    def _enqueue(self, respond: Respond) -> None:
        if len(self._waiting) >= _WAITING_MAX:
            respond(error_response(Code.RESOURCE_EXHAUSTED, "too many requests for the overview"))
            return
        self._waiting.append(respond)
        self._is_wanted.set()

    async def run(self) -> None:
        """Query the members whenever requests are waiting, until canceled."""
        while True:
            await self._is_wanted.wait()
            try:
                response = await self._round()
            except Exception as cause:  # would stop the member
                failure = request_failed(cause)
                response = error_response(failure.code, failure.message)
            waiting, self._waiting = self._waiting, []
            self._is_wanted.clear()
            for respond in waiting:
                respond(response)
            await asyncio.sleep(_ROUND_PAUSE_S)

    async def _round(self) -> HttpResponse:
        now = self._member.clock.monotonic()
        self._older_until = {url: due for url, due in self._older_until.items() if due > now}
        listed = members(self._member)
        reports = await asyncio.gather(*map(self._report, listed))
        return overview.document(self._name, zip(map(dict_of, listed), reports, strict=True))

    async def _report(self, listed: rpc_pb2.Member) -> Report:
        if self._member.id == listed.ID:
            return Report(status_document(self._member))
        urls = listed.peerURLs[: overview.URLS_MAX]
        return overview.best(await asyncio.gather(*(self._query(listed.ID, url) for url in urls)))

    async def _query(self, member_id: int, url: str) -> Report:
        try:
            async with asyncio.timeout(overview.TIMEOUT_S):
                status = {} if url in self._older_until else await self._status(url)
                if not status:
                    return await self._older_report(url)
                if status.get("message") == MemberRecovering.message:
                    return _RECOVERING
        except (*BROKEN, ValueError) as cause:
            self._older_until.pop(url, None)  # it may be restarting with a newer version
            return overview.unreachable(cause)
        if overview.header_field(status, "member_id") != str(member_id):
            return Report(problem=f"another member responds at {url}", is_responding=False)
        return Report(status)

    async def _status(self, url: str) -> overview.Json:
        """Return the status at a peer URL; empty if the server there has none to give."""
        address, reader = PeerAddress.of(url), asyncio.StreamReader()
        protocol = asyncio.StreamReaderProtocol(reader)
        transport = await connect(address, self._context_for(address), protocol)
        exchange = Exchange(reader)
        try:
            # The peer port accepts this Host with any --host-whitelist.
            transport.write(exchange.request("GET", STATUS_PATH, {"host": "localhost"}))
            return overview.object_in(await exchange.response(DOCUMENT_BYTES_MAX))
        except (ConnectionResetError, h11.RemoteProtocolError):
            return {}  # older members close a connection that speaks HTTP
        finally:
            transport.abort()

    async def _older_report(self, url: str) -> Report:
        """Check that a member is alive with a request that every release understands."""
        try:
            remote = await describe_cluster([url], self._context_for, timeout_s=overview.TIMEOUT_S)
        except CannotDescribe as cause:
            raise OSError(str(cause).removeprefix(f"{url}: ")) from cause
        if remote.cluster_id != self._member.config.cluster_id:
            raise OSError(f"another cluster responds at {url}")
        self._older_until.setdefault(url, self._member.clock.monotonic() + _OLDER_RETRY_S)
        return _OLDER


class _IfAllowed:
    """A `Respond` for a Status request: passes an error on, and otherwise calls `allowed`."""

    def __init__(self, respond: Respond, allowed: Callable[[Respond], None]) -> None:
        self._respond = respond
        self._allowed = allowed

    @property
    def is_open(self) -> bool:
        return self._respond.is_open

    def __call__(self, response: HttpResponse) -> None:
        if response.status == HTTPStatus.OK:
            self._allowed(self._respond)
        else:
            self._respond(response)

    def begin(self, head: HttpResponse, events: BodyEvents) -> Body:
        raise NotImplementedError("a status is too small to be streamed")
