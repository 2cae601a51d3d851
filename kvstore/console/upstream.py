"""Requests from `kvstore ui` to the members of a cluster: connections, probes and the overview."""

import asyncio
import ssl
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from typing import NamedTuple

from kvstore.client.endpoints import Endpoint
from kvstore.console import overview
from kvstore.console.exchange import BROKEN, DOCUMENT_BYTES_MAX, Exchange
from kvstore.console.overview import Json, Report
from kvstore.wire.http import HttpResponse

_MEMBER_LIST_PATH = "/v3/cluster/member/list"
_OTHER_ADDRESSES_MAX = 64
"""Bounds the connections that a member list can cause."""


class Connection(NamedTuple):
    """A connection for one exchange."""

    endpoint: Endpoint
    exchange: Exchange
    writer: asyncio.StreamWriter

    def send(self, method: str, path: str, headers: Mapping[str, str], body: bytes = b"") -> None:
        """Send the request; see `Exchange.request`."""
        host = self.endpoint.target if self.endpoint.path is None else self.endpoint.host
        self.writer.write(self.exchange.request(method, path, {**headers, "host": host}, body))


class Survey(NamedTuple):
    """The result of querying a cluster."""

    members: list[tuple[Json, Report]]
    """Empty if no endpoint returned the member list."""
    reports: Mapping[Endpoint, Report]
    refusal: HttpResponse | None
    """An endpoint's error response to MemberList, such as one that asks for a sign-in."""


class Upstream:
    """Connects to members."""

    def __init__(self, tls: Callable[[], ssl.SSLContext]) -> None:
        """`tls` returns the context for a new connection to a TLS endpoint."""
        self._tls = tls

    @asynccontextmanager
    async def connect(self, endpoint: Endpoint) -> AsyncIterator[Connection]:
        """Yield a new connection.

        Raises:
            OSError: there is no connection within the timeout.
        """
        tls = self._tls() if endpoint.is_tls else None
        async with asyncio.timeout(overview.TIMEOUT_S):
            if endpoint.path is not None:
                reader, writer = await asyncio.open_unix_connection(
                    endpoint.path, ssl=tls, server_hostname=endpoint.host if tls else None
                )
            else:
                try:
                    reader, writer = await asyncio.open_connection(
                        endpoint.host, endpoint.port, ssl=tls
                    )
                except ValueError as problem:  # such as a name that IDNA cannot encode
                    raise OSError(f"not a valid HOST:PORT: {problem}") from problem
        try:
            yield Connection(endpoint, Exchange(reader), writer)
        finally:
            writer.transport.abort()  # `close` would wait for a frozen member to read

    async def probe(self, endpoint: Endpoint) -> None:
        """Raise one of `BROKEN` unless the endpoint's process responds."""
        await self._fetch(endpoint, "GET", "/version", {})

    async def survey(self, endpoints: Sequence[Endpoint], headers: Mapping[str, str]) -> Survey:
        """Query `endpoints`, then the client URLs of the members that are not among them.

        This takes at most two timeouts. `headers` carry the user's token.
        """
        statuses, lists = await asyncio.gather(
            asyncio.gather(*(self._report(endpoint, headers) for endpoint in endpoints)),
            asyncio.gather(*(self._member_list(endpoint, headers) for endpoint in endpoints)),
        )
        reports = dict(zip(endpoints, statuses, strict=True))
        # The member that has applied the most has the newest list.
        ranked = sorted(zip(statuses, lists, strict=True), key=lambda pair: -_applied(pair[0]))
        responses = [response for _, response in ranked if response is not None]
        members = next(filter(None, map(_members_in, responses)), [])
        # A user who chose TLS must not have their token sent in cleartext.
        needs_tls = all(endpoint.is_tls for endpoint in endpoints)
        addresses = [_addresses(member, needs_tls=needs_tls) for member in members]
        known = {_member_id(report) for report in statuses}
        tried = {(endpoint.target, endpoint.is_tls) for endpoint in endpoints}
        others = [
            address
            for member, own in zip(members, addresses, strict=True)
            for address in own
            if member.get("ID") not in known and (address.target, address.is_tls) not in tried
        ][:_OTHER_ADDRESSES_MAX]
        more = await asyncio.gather(*(self._report(address, headers) for address in others))
        reports |= zip(others, more, strict=True)
        return Survey(
            [
                (member, _report_of(member, own, reports))
                for member, own in zip(members, addresses, strict=True)
            ],
            reports,
            next((response for response in responses if not _members_in(response)), None),
        )

    async def _report(self, endpoint: Endpoint, headers: Mapping[str, str]) -> Report:
        try:
            response = await self._fetch(endpoint, "POST", overview.STATUS_PATH, headers)
        except (*BROKEN, UnicodeError) as cause:  # a member can advertise any URL
            return overview.unreachable(cause)
        status = overview.object_in(response)
        if overview.header_field(status, "member_id"):
            return Report(status)
        return Report(problem=str(status.get("message", f"HTTP status {response.status}")))

    async def _member_list(
        self, endpoint: Endpoint, headers: Mapping[str, str]
    ) -> HttpResponse | None:
        try:
            return await self._fetch(endpoint, "POST", _MEMBER_LIST_PATH, headers)
        except BROKEN:
            return None  # the endpoint's report has the reason

    async def _fetch(
        self, endpoint: Endpoint, method: str, path: str, headers: Mapping[str, str]
    ) -> HttpResponse:
        async with asyncio.timeout(overview.TIMEOUT_S), self.connect(endpoint) as connection:
            connection.send(method, path, headers, b"{}" if method == "POST" else b"")
            return await connection.exchange.response(DOCUMENT_BYTES_MAX)


def _member_id(report: Report) -> str:
    return overview.header_field(report.status, "member_id")


def _applied(report: Report) -> int:
    index = str((report.status or {}).get("raftAppliedIndex", ""))
    return int(index) if index.isdecimal() else 0


def _members_in(response: HttpResponse) -> list[Json]:
    items = overview.object_in(response).get("members")
    return [entry for entry in items if isinstance(entry, dict)] if isinstance(items, list) else []


def _addresses(member: Json, *, needs_tls: bool) -> list[Endpoint]:
    urls = member.get("clientURLs")
    addresses = []
    for url in urls if isinstance(urls, list) else ():
        with suppress(ValueError):  # a member without a usable URL is reported as such
            addresses.append(Endpoint.parse(str(url), tls=needs_tls))
    return [peer for peer in addresses if peer.is_tls or not needs_tls][: overview.URLS_MAX]


def _report_of(member: Json, own: Sequence[Endpoint], reports: Mapping[Endpoint, Report]) -> Report:
    """Find a member's status by its ID, or else what went wrong at its addresses."""
    targets = {address.target for address in own}
    failures = []
    for endpoint, report in reports.items():
        if _member_id(report) == member.get("ID"):
            return report
        if endpoint.target in targets:
            other = Report(
                problem=f"another member responds at {endpoint.name}", is_responding=False
            )
            failures.append(report if report.status is None else other)
    return overview.best(failures)
