"""The peer network of one member: it keeps a link to each of the others.

Each member dials every other, and sends on the connection that it dialled. If this member has wrong
URLs of another, that one can still dial this one. Messages then go both ways on its connection, so
that the cluster keeps its quorum, and can correct the URLs.

Heartbeats and other short messages use a priority connection beside that one (`peer_session`).
While there is none, as with a member of an older version, all messages share one connection.
"""

import asyncio
import logging
import socket
import ssl
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from kvstore.base.clock import Clock
from kvstore.base.entropy import Entropy
from kvstore.base.histogram import ROUND_TRIP_BOUNDS_S, Histogram
from kvstore.base.ids import MemberId
from kvstore.base.limits import Limits
from kvstore.transport.address import PeerAddress
from kvstore.transport.connection import Connection, News, PeerInbox
from kvstore.transport.http import Documents, HttpExchange
from kvstore.transport.link import Link
from kvstore.transport.session import (
    BothWays,
    Channel,
    Greeted,
    PeerIdentity,
    PeerSession,
    Refused,
    RoundTrip,
    has_priority,
)
from kvstore.transport.sockets import Certificate, ListeningPort, PeerTls, dial, listen

logger = logging.getLogger(__name__)

_RETRY_MIN_S: Final = 0.05
_RETRY_MAX_S: Final = 1.0
_DIAL_TIMEOUT_S: Final = 5.0
_DIAL_TIMEOUT_REACHED_S: Final = 2.0
"""For a member that has a connection to this one, which will do if the dial fails."""
_TICK_S: Final = 0.5
_FLUSHED: Final = (Channel.RAFT, Channel.FORWARD)
"""Channels whose senders call `flush`: at a turn's end, or after a peer's message.

For the others `send` schedules a flush, which costs an iteration of the loop.
"""


class PeerTransport:
    """All links of one member."""

    def __init__(  # noqa: PLR0913 - its parts, each named once
        self,
        identity: PeerIdentity,
        inbox: PeerInbox,
        clock: Clock,
        entropy: Entropy,
        *,
        limits: Limits,
        tls: PeerTls | None = None,
    ) -> None:
        """Prepare; `run` listens and dials."""
        self._identity = identity
        self._inbox = inbox
        self._clock = clock
        self._limits = limits
        self._removed: frozenset[MemberId] = frozenset()
        """Members that are refused, for good."""
        self.birth_of: Callable[[MemberId], int] = lambda member: 0
        """Returns the birth that a member has published; with another one it is refused."""
        self.describe: Callable[[], bytes] = bytes
        """Returns the answer to a member that wants to join (`peer_discovery`)."""
        self.documents: Documents = {}
        """What HTTP clients can get from the peer port."""
        self._entropy = entropy
        self._tls = tls
        self._links: dict[MemberId, Link] = {}
        self._addresses: dict[MemberId, tuple[str, ...]] = {}
        self._dialling: dict[MemberId, asyncio.Task[None]] = {}
        self._tasks: asyncio.TaskGroup | None = None
        self._connections: set[Connection] = set()
        self._closed_bytes: Counter[tuple[str, MemberId]] = Counter()
        """Bytes of closed connections, by direction and member."""
        self.round_trips: dict[MemberId, Histogram] = {}
        """How long members took to answer pings."""
        self.broken_links: Counter[MemberId] = Counter()
        """How often a member fell silent or broke the protocol."""
        self.failed_dials: Counter[MemberId] = Counter()
        """How many attempts to connect to a member have failed."""
        self._unwritten: list[Connection] = []
        """Connections with something queued since the last flush."""

    async def run(
        self,
        listen_urls: Sequence[str],
        sockets_at: Callable[[str, int], list[socket.socket]],
        *,
        ready: asyncio.Event | None = None,
    ) -> None:
        """Listen and dial until cancelled; `sockets_at` returns a port's listening sockets.

        Raises:
            OSError: an address cannot be listened on.
        """
        servers: list[ListeningPort] = []
        try:
            for url in listen_urls:
                address = PeerAddress.of(url)
                await listen(address, sockets_at, self._tls, self._accepted, servers)
            async with asyncio.TaskGroup() as tasks:
                self._tasks = tasks
                tasks.create_task(self._tick())
                self.set_peers(self._addresses)
                if ready is not None:
                    ready.set()
        finally:
            self._tasks = None
            for server in servers:
                server.close()
            for link in self._links.values():
                link.close()
            for connection in list(self._connections):
                connection.abort()

    def set_peers(self, peer_urls: Mapping[MemberId, tuple[str, ...]]) -> None:
        """Keep a link to exactly these members, at these URLs (the own id is ignored).

        A link that is up stays when its member's URLs change: the new ones count from the next
        dial.
        """
        before = self._addresses
        self._addresses = {
            member: urls for member, urls in peer_urls.items() if member != self._identity.member_id
        }
        for member in self._dialling.keys() - self._addresses.keys():
            self._dialling.pop(member).cancel()
            self._link(member).close()
        for member, urls in sorted(self._addresses.items()):
            if member not in self._dialling or (
                urls != before.get(member) and self._link(member).outgoing is None
            ):
                self._dial_now(member)

    def refuse(self, members: frozenset[MemberId]) -> None:
        """Tell these members that they were removed, whenever they ask for a link."""
        self._removed = members

    def send(self, member: MemberId, channel: Channel, payload: bytes) -> bool:
        """Queue a message for the next `flush`; False: dropped, or no link."""
        link = self._links.get(member)
        outgoing = link.outgoing if link is not None else None
        if outgoing is None:
            return False
        if outgoing.partner is not None and has_priority(channel, payload):
            outgoing = outgoing.partner
        if outgoing not in self._unwritten:
            self._unwritten.append(outgoing)
        if channel not in _FLUSHED:
            asyncio.get_running_loop().call_soon(self.flush)
        return outgoing.session.send(channel, payload)

    def has_room(self, member: MemberId, channel: Channel) -> bool:
        """Whether bulk may be queued now; ask again after a moment if not."""
        link = self._links.get(member)
        outgoing = link.outgoing if link is not None else None
        return outgoing is not None and outgoing.session.has_room(channel)

    def is_linked(self, member: MemberId) -> bool:
        """Whether the link to `member` is up."""
        return member in self._links and self._links[member].is_up

    def knows_disk_space(self, member: MemberId) -> bool:
        """Whether `member` is linked, and of a version that knows the messages about disk space."""
        link = self._links.get(member)
        if link is None or not link.is_up or link.outgoing is None:
            return False
        return link.outgoing.session.peer_knows_priority

    def flush(self) -> None:
        """Write the queued messages now."""
        if self._unwritten:
            unwritten, self._unwritten = self._unwritten, []
            for connection in unwritten:
                connection.flush()

    def judge(self, connection: Connection, certificate: Certificate | None, ip: str) -> None:
        """Check the certificate of an accepted connection; then admit it, or abort it."""
        if self._tasks is not None and self._tls is not None:
            self._tasks.create_task(self._judge(connection, self._tls, certificate, ip))

    # --- for the connections --------------------------------------------------------------------

    def opened(self, connection: Connection) -> None:
        """Remember a connection, so that the end of `run` closes it."""
        self._connections.add(connection)

    def happened(self, connection: Connection, news: News) -> None:
        """Bring the links up to date with what a connection has heard."""
        match news:
            case Greeted() if connection.session.is_priority:
                self._link(news.member).take_priority(connection)
            case Greeted():
                link = self._link(news.member)
                link.take(connection)
                connection.greeted.set()
                if link.outgoing is None and not self._is_greeting(news.member):
                    self._dial_now(news.member)  # it runs: no need to wait for the next attempt
            case BothWays():
                assert connection.dialled is not None
                self._link(connection.dialled).take_both_ways(connection)
            case RoundTrip():
                assert connection.session.peer is not None
                # Beside a priority connection, the pings of the other one measure its queue.
                if connection.session.is_priority or connection.partner is None:
                    self._round_trips_of(connection.session.peer).observe(news.took_s)
            case Refused():
                if connection.dialled is not None:
                    self._inbox.peer_refused(connection.dialled, news.reason)
                connection.abort(f"the peer refuses this member: {news.reason.name}")

    def http_exchange(self) -> HttpExchange:
        """Return the handler for an accepted connection that speaks HTTP."""
        return HttpExchange(self.documents)

    def broke_off(self, member: MemberId) -> None:
        """Count that `member` fell silent or broke the protocol."""
        self.broken_links[member] += 1

    def closed(self, connection: Connection) -> None:
        """Forget a connection, and with it its link."""
        self._connections.discard(connection)
        member = connection.session.peer
        if member is not None:
            self._closed_bytes["received", member] += connection.bytes_received
            self._closed_bytes["sent", member] += connection.bytes_sent
        if member is not None and member in self._links:
            self._links[member].lose(connection)

    def _round_trips_of(self, member: MemberId) -> Histogram:
        return self.round_trips.setdefault(member, Histogram(ROUND_TRIP_BOUNDS_S))

    def byte_counts(self, direction: str) -> dict[MemberId, int]:
        """Return the bytes "received" from or "sent" to each member so far."""
        counts: Counter[MemberId] = Counter()
        for (way, member), count in self._closed_bytes.items():
            if way == direction:
                counts[member] += count
        for connection in self._connections:
            if connection.session.peer is not None:
                received, sent = connection.bytes_received, connection.bytes_sent
                counts[connection.session.peer] += received if direction == "received" else sent
        return counts

    # --- links ----------------------------------------------------------------------------------

    def _connection(self, *, dialled: MemberId | None, is_priority: bool = False) -> Connection:
        now = self._clock.monotonic()
        session = PeerSession(
            self._identity,
            dialled=dialled,
            is_priority=is_priority,
            removed=self._removed,
            birth_of=self.birth_of,
            describe=self.describe,
            limits=self._limits,
            now=now,
        )
        return Connection(self, session, self._inbox, self._clock, dialled=dialled)

    def _accepted(self) -> Connection:
        return self._connection(dialled=None)

    def _link(self, member: MemberId) -> Link:
        link = self._links.get(member)
        if link is None:
            link = self._links[member] = Link(self._inbox, member)
        return link

    def _is_greeting(self, member: MemberId) -> bool:
        """Whether a connection was dialled to `member`, and waits for its hello."""
        return any(one.waits_for(member) for one in self._connections)

    def _dial_now(self, member: MemberId) -> None:
        """Dial `member` at once, even if a pause after a failure is under way."""
        if self._tasks is None or member not in self._addresses:
            return
        if member in self._dialling:
            self._dialling[member].cancel()
        self._dialling[member] = self._tasks.create_task(self._dial(member))

    async def _dial(self, member: MemberId) -> None:
        """Keep a connection to `member`, trying its current URLs one by one."""
        link = self._link(member)
        wait_s, attempt = _RETRY_MIN_S, 0
        reason = ""
        while urls := self._addresses[member]:
            url = link.url = urls[attempt % len(urls)]
            attempt += 1
            connection = self._connection(dialled=member)
            limit_s = _DIAL_TIMEOUT_S if link.incoming is None else _DIAL_TIMEOUT_REACHED_S
            problem = await self._connect(connection, url, limit_s)
            if problem is None:
                await self._keep(connection, url)
            if connection.session.peer is None:
                before, reason = reason, str(problem or connection.end_reason)
                self.failed_dials[member] += 1
                # A problem with certificates needs an operator, whatever began the outage.
                is_news = isinstance(problem, ssl.SSLError) and reason != before
                link.dial_failed(reason, is_news=is_news)
                if (accepted := link.go_both_ways()) is not None:
                    logger.warning(
                        "cannot reach a peer that reaches this member: are its peer URLs right? "
                        "The connection that it has made is used both ways",
                        extra={"peer": f"{member:x}", "urls": list(urls), "error": reason},
                    )
                    connection = accepted
                    await connection.until_over()
            if connection.session.peer is not None:
                wait_s = _RETRY_MIN_S
            wait_s = await self._back_off(wait_s)

    async def _connect(self, connection: Connection, url: str, limit_s: float) -> Exception | None:
        """Give `connection` a socket to `url`; return why that failed, or None."""
        try:
            async with asyncio.timeout(limit_s):
                await dial(PeerAddress.of(url), self._tls, connection)
        except TimeoutError:
            return TimeoutError(f"no connection within {limit_s:.0f} s")
        except (OSError, ValueError) as problem:
            return problem
        return None

    async def _keep(self, connection: Connection, url: str) -> None:
        """Wait for the end of a dialled connection; meanwhile give it a priority connection."""
        assert self._tasks is not None
        dialling = self._tasks.create_task(self._dial_priority(connection, url))
        try:
            await connection.until_over()
        finally:
            dialling.cancel()

    async def _dial_priority(self, first: Connection, url: str) -> None:
        await first.greeted.wait()
        wait_s = _RETRY_MIN_S
        while first.session.peer_knows_priority and not first.is_over:
            connection = self._connection(dialled=first.dialled, is_priority=True)
            if await self._connect(connection, url, _DIAL_TIMEOUT_S) is None:
                await connection.until_over()
            wait_s = await self._back_off(wait_s)

    async def _back_off(self, wait_s: float) -> float:
        """Sleep for about `wait_s`; return how long to sleep after the next failure."""
        await asyncio.sleep(wait_s * (0.5 + self._entropy.fraction()))
        return min(2 * wait_s, _RETRY_MAX_S)

    async def _judge(
        self, connection: Connection, tls: PeerTls, certificate: Certificate | None, ip: str
    ) -> None:
        why = await tls.objection(certificate, ip)
        if not why:
            connection.admitted()
            return
        logger.warning(
            "rejected connection on peer endpoint", extra={"remote-addr": ip, "error": why}
        )
        connection.abort()

    async def _tick(self) -> None:
        while True:
            await asyncio.sleep(_TICK_S)
            now = self._clock.monotonic()
            for connection in list(self._connections):
                connection.tick(now)
