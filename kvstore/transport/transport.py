"""The peer network of one member, which keeps a link to each other member.

Each member dials every other, and sends on the connection that it dialed. If this member has wrong
URLs for a peer, that peer can still dial this member. Its connection then carries both directions,
so that the cluster keeps its quorum and the URLs can be corrected.

Heartbeats and other short messages use a second, priority connection (see `session`). Without one,
as with a peer of an older version, all messages share the main connection.

A *probe* is a connection that ends after the hellos. It shows which process is at a peer URL, and
shows that process that the URL leads to it. As a priority connection, it changes no link.
"""

import asyncio
import logging
import socket
import ssl
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from kvstore.base.clock import Clock
from kvstore.base.cluster_version import FIRST_VERSION
from kvstore.base.entropy import Entropy
from kvstore.base.histogram import ROUND_TRIP_BOUNDS_S, Histogram
from kvstore.base.ids import MemberId
from kvstore.base.limits import Limits
from kvstore.base.log_throttle import LogThrottle
from kvstore.transport.address import PeerAddress
from kvstore.transport.admission import is_admitted
from kvstore.transport.connection import Connection, ControlEvent, PeerInbox
from kvstore.transport.http import Documents, Guard, HttpExchange
from kvstore.transport.link import Link
from kvstore.transport.session import (
    Bidirectional,
    Channel,
    HelloReceived,
    PeerIdentity,
    PeerSession,
    Refusal,
    RefusalReceived,
    RepairRequested,
    RoundTrip,
    has_priority,
)
from kvstore.transport.sockets import Certificate, ListeningPort, PeerTls, dial, listen

logger = logging.getLogger(__name__)

_RETRY_MIN_S: Final = 0.05
_RETRY_MAX_S: Final = 1.0
_DIAL_TIMEOUT_S: Final = 5.0
_DIAL_TIMEOUT_REACHED_S: Final = 2.0
"""The shorter timeout for a peer whose incoming connection can serve as a fallback."""
_TICK_S: Final = 0.5
_FLUSHED: Final = (Channel.RAFT, Channel.FORWARD)
"""Channels whose senders call `flush`, after a loop iteration or after handling a peer's message.

For the other channels `send` schedules a flush, which costs an extra loop iteration.
"""


class PeerTransport:
    """All links of one member."""

    def __init__(  # noqa: PLR0913, PLR0915  # injected dependencies
        self,
        identity: PeerIdentity,
        inbox: PeerInbox,
        clock: Clock,
        entropy: Entropy,
        *,
        limits: Limits,
        tls: PeerTls | None = None,
    ) -> None:
        """Create the transport; it does not listen or dial until `run` is called."""
        self._identity = identity
        self._inbox = inbox
        self._clock = clock
        self._limits = limits
        self.log_throttle = LogThrottle(clock)
        self._removed: frozenset[MemberId] = frozenset()
        """Removed members, whose connections are refused."""
        self.birth_of: Callable[[MemberId], int] = lambda member: 0
        """Returns the birth ID that a member has published; a peer with another one is refused."""
        self.describe: Callable[[], bytes] = bytes
        """Returns the cluster description for a joining member; see `discovery`."""
        self.cluster_version: Callable[[], int] = lambda: FIRST_VERSION
        """Returns the applied cluster version; a peer that does not support it gets no link."""
        self.history: Callable[[], bytes] = bytes
        """Returns this member's history, for a handshake."""
        self.shares_history: Callable[[MemberId, bytes], bool] = lambda member, history: True
        """Gets a peer's history, and returns whether the peer may have a link."""
        self.serve_repair: Callable[[bytes, bool, Callable[[bytes], None]], None] | None = None
        """Gets a repair request, whether its sender is authenticated, and how to respond."""
        self.documents: Documents = {}
        """The JSON documents that the peer port serves over HTTP."""
        self.http_guard: Guard | None = None
        self.waits_to_be_dialed = False
        """Whether to open no link until a peer has reached this process at the member's URL."""
        self.on_first_dialed: Callable[[], None] = lambda: None
        self._was_dialed = False
        self._reached_urls: set[str] = set()
        """The current peer URLs at which a member has ever responded."""
        self._probes: set[Connection] = set()
        self._contested: set[MemberId] = set()
        """The members whose URLs are being probed because a second process claims to be them."""
        self._rivals: dict[MemberId, int] = {}
        """For each member, the last incarnation that was logged as a second process."""
        self._entropy = entropy
        self._tls = tls
        self._links: dict[MemberId, Link] = {}
        self._addresses: dict[MemberId, tuple[str, ...]] = {}
        self._dialing: dict[MemberId, asyncio.Task[None]] = {}
        self._tasks: asyncio.TaskGroup | None = None
        self._has_stopped = False
        self._connections: dict[Connection, None] = {}
        """Ordered, so that a simulation replays."""
        self._closed_bytes: Counter[tuple[str, MemberId]] = Counter()
        """Bytes of closed connections, by direction and member."""
        self.round_trips: dict[MemberId, Histogram] = {}
        """Ping round-trip times, by member."""
        self.broken_links: Counter[MemberId] = Counter()
        """How often each member timed out or violated the protocol."""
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
        """Listen and dial until canceled; `sockets_at` returns a port's listening sockets.

        Raises:
            OSError: an address cannot be bound.
        """
        servers: list[ListeningPort] = []
        self._has_stopped = False
        try:
            for url in listen_urls:
                address = PeerAddress.of(url)
                await listen(address, sockets_at, self._tls, self._accepted, servers)
            async with asyncio.TaskGroup() as tasks:
                self._tasks = tasks
                try:
                    self.set_peers(self._addresses)
                    if ready is not None:
                        ready.set()
                    await self._tick()
                finally:
                    self._tasks = None  # peers can still connect while the group shuts down
        finally:
            self._has_stopped = True
            for server in servers:
                server.close()
            for link in self._links.values():
                link.close()
            for connection in list(self._connections):
                connection.abort()

    def set_peers(self, peer_urls: Mapping[MemberId, tuple[str, ...]]) -> None:
        """Keep links to exactly these members, at these URLs; this member's own ID is ignored.

        A link that is up survives a change of its member's URLs, which takes effect at the next
        dial.
        """
        before = self._addresses
        self._addresses = {
            member: urls for member, urls in peer_urls.items() if member != self._identity.member_id
        }
        self._reached_urls &= {url for urls in self._addresses.values() for url in urls}
        for member in self._dialing.keys() - self._addresses.keys():
            self._dialing.pop(member).cancel()
            self._link(member).close()
        for member, urls in sorted(self._addresses.items()):
            if member not in self._dialing or (
                urls != before.get(member) and self._link(member).outgoing is None
            ):
                self._dial_now(member)

    def refuse(self, members: frozenset[MemberId]) -> None:
        """Refuse future connections from these members, with the reason that they were removed."""
        self._removed = members

    def disconnect(self, member: MemberId) -> None:
        """Close the link to a peer with another history, and drop what is queued for it."""
        link = self._link(member)
        for connection in (link.outgoing, link.incoming):
            if connection is not None:
                connection.abort("the peer has another history")

    def send(self, member: MemberId, channel: Channel, payload: bytes) -> bool:
        """Queue a message for the next `flush`; return False if it was dropped."""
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

    def has_capacity(self, member: MemberId, channel: Channel) -> bool:
        """Whether bulk data may be queued now; if not, the caller should retry shortly."""
        link = self._links.get(member)
        outgoing = link.outgoing if link is not None else None
        return outgoing is not None and outgoing.session.has_capacity(channel)

    def is_linked(self, member: MemberId) -> bool:
        """Whether the link to `member` is up."""
        return member in self._links and self._links[member].is_up

    @property
    def links_begun(self) -> int:
        """How often a link has come up."""
        return sum(link.times_begun for link in self._links.values())

    def is_dialable(self, member: MemberId) -> bool:
        """Whether this process has ever reached a member at one of the URLs of `member`."""
        return not self._reached_urls.isdisjoint(self._addresses.get(member, ()))

    def incarnation_of(self, member: MemberId) -> int | None:
        """Return the incarnation at the other end of the link to `member`; None without a link."""
        link = self._links.get(member)
        if link is None or not link.is_up or link.outgoing is None:
            return None
        return link.outgoing.session.peer_incarnation

    def knows_disk_space(self, member: MemberId) -> bool:
        """Whether `member` is connected, and its version supports the disk space messages."""
        link = self._links.get(member)
        if link is None or not link.is_up or link.outgoing is None:
            return False
        return link.outgoing.session.peer_supports_priority

    def flush(self) -> None:
        """Write the queued messages now."""
        if self._unwritten:
            unwritten, self._unwritten = self._unwritten, []
            for connection in unwritten:
                connection.flush()

    def verify(self, connection: Connection, certificate: Certificate | None, ip: str) -> None:
        """Verify the certificate of an accepted connection, then admit or abort the connection."""
        if self._tasks is not None and self._tls is not None:
            self._tasks.create_task(self._verify(connection, self._tls, certificate, ip))

    def close_revoked(self, revocation: Callable[[ssl.SSLObject], str]) -> None:
        """Abort each TLS connection, dialed or accepted, for which `revocation` gives a reason."""
        for connection in list(self._connections):
            if (tls := connection.tls) is not None and (why := revocation(tls)):
                peer = connection.session.peer or connection.dialed
                fields = {"peer": peer and f"{peer:x}", "reason": why}
                logger.warning("closing peer connection", extra=fields)
                connection.abort(why)

    # --- called by connections ------------------------------------------------------------------

    def opened(self, connection: Connection) -> None:
        """Track a connection, so that `run` closes it on exit."""
        self._connections[connection] = None
        if self._has_stopped:  # it was accepted just before the port closed
            connection.abort()

    def on_control_event(self, connection: Connection, event: ControlEvent) -> None:
        """Update the links after a control event on a connection."""
        match event:
            case HelloReceived():
                self._on_hello(connection, event)
            case Bidirectional():
                assert connection.dialed is not None
                self._link(connection.dialed).accept_bidirectional(connection)
            case RoundTrip():
                assert connection.session.peer is not None
                # If there is a priority connection, the main one's pings only measure its queue.
                if connection.session.is_priority or connection.partner is None:
                    self._round_trips_of(connection.session.peer).observe(event.took_s)
            case RefusalReceived():
                self._on_refusal(connection, event.reason)
            case RepairRequested() if self.serve_repair is not None:
                respond = connection.respond_to_repair
                self.serve_repair(event.request, connection.is_authenticated, respond)
            case RepairRequested():
                connection.abort()

    def _on_hello(self, connection: Connection, hello: HelloReceived) -> None:
        link = self._link(hello.member)
        if not (connection.is_outgoing or self._was_dialed):
            self._on_first_dialed()
        if connection in self._probes:
            connection.abort()
        elif connection.session.is_priority:
            link.add_priority(connection)
        elif connection.is_outgoing or is_admitted(
            hello.incarnation, linked=link.incarnation, outcasts=link.outcasts
        ):
            self._add(connection, hello.member)
        else:
            connection.abort("another process is this peer")
            if link.outgoing is not None:
                self._contest(link.outgoing, hello)

    def _contest(self, contested: Connection, newcomer: HelloReceived) -> None:
        if self._tasks is not None and newcomer.member not in self._contested:
            self._contested.add(newcomer.member)
            self._tasks.create_task(self._settle(contested, newcomer.member, newcomer.incarnation))

    def _on_first_dialed(self) -> None:
        self._was_dialed = True
        self.on_first_dialed()
        if self.waits_to_be_dialed:
            self.waits_to_be_dialed = False
            for member in self._addresses:
                self._dial_now(member)

    def _add(self, connection: Connection, member: MemberId) -> None:
        link = self._link(member)
        if connection.is_outgoing:
            self._reached_urls.add(link.url)
        link.add(connection)
        connection.hello_received.set()
        if link.outgoing is None and member not in self._addresses:
            # A member that lags may not know the leader yet, and can learn of it only from it.
            link.make_bidirectional()
        elif link.outgoing is None and not self._is_handshaking(member):
            self._dial_now(member)  # the peer is up, so skip the backoff

    def _on_refusal(self, connection: Connection, reason: Refusal) -> None:
        peer = connection.dialed
        if peer is None and reason is Refusal.ALREADY_BOOTSTRAPPED and connection.is_authenticated:
            peer = connection.session.peer  # an emptied member whose flags list nobody never dials
        if peer is not None:
            self._inbox.peer_refused(peer, reason, connection.session.peer_history)
        connection.abort(f"the peer refused the connection: {reason.name}")

    def http_exchange(self) -> HttpExchange:
        """Return the handler for an accepted connection that speaks HTTP."""
        return HttpExchange(self.documents, self.http_guard)

    def on_link_error(self, member: MemberId) -> None:
        """Count a timeout or protocol violation of `member`."""
        self.broken_links[member] += 1

    def closed(self, connection: Connection) -> None:
        """Forget a closed connection, and take its link down."""
        self._connections.pop(connection, None)
        member = connection.session.peer
        if member is not None:
            self._closed_bytes["received", member] += connection.bytes_received
            self._closed_bytes["sent", member] += connection.bytes_sent
        if member is not None and member in self._links:
            self._links[member].remove(connection)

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

    def _connection(self, *, dialed: MemberId | None, is_priority: bool = False) -> Connection:
        now = self._clock.monotonic()
        session = PeerSession(
            self._identity,
            dialed=dialed,
            is_priority=is_priority,
            removed=self._removed,
            birth_of=self.birth_of,
            describe=self.describe,
            cluster_version=self.cluster_version,
            history=self.history,
            shares_history=self.shares_history,
            limits=self._limits,
            now=now,
        )
        return Connection(self, session, self._inbox, self._clock, dialed=dialed)

    def _accepted(self) -> Connection:
        return self._connection(dialed=None)

    def _link(self, member: MemberId) -> Link:
        link = self._links.get(member)
        if link is None:
            link = self._links[member] = Link(self._inbox, member)
        return link

    def _is_handshaking(self, member: MemberId) -> bool:
        """Whether a connection to `member` has been dialed and waits for the peer's hello."""
        return any(connection.waits_for(member) for connection in self._connections)

    def _dial_now(self, member: MemberId) -> None:
        """Dial `member` immediately, cutting short any backoff."""
        if self._tasks is None or member not in self._addresses:
            return
        if member in self._dialing:
            self._dialing[member].cancel()
        self._dialing[member] = self._tasks.create_task(self._dial(member))

    async def _dial(self, member: MemberId) -> None:
        """Keep a connection to `member`, trying its current URLs one by one."""
        link = self._link(member)
        wait_s, attempt = _RETRY_MIN_S, 0
        reason = ""
        while self.waits_to_be_dialed:
            await self._probe(member)  # it may be waiting too, if all disks were moved
            wait_s = await self._back_off(wait_s)
        while urls := self._addresses[member]:
            url = link.url = urls[attempt % len(urls)]
            attempt += 1
            connection = self._connection(dialed=member)
            limit_s = _DIAL_TIMEOUT_S if link.incoming is None else _DIAL_TIMEOUT_REACHED_S
            problem = await self._connect(connection, url, limit_s)
            if problem is None:
                await self._keep(connection, url)
            if connection.session.peer is None:
                before, reason = reason, str(problem or connection.end_reason)
                self.failed_dials[member] += 1
                # A certificate error needs an operator, so log it even in the middle of an outage.
                is_new_error = isinstance(problem, ssl.SSLError) and reason != before
                link.dial_failed(reason, is_new_error=is_new_error)
                if connection.session.is_forked:
                    self.disconnect(member)
                elif (accepted := link.make_bidirectional()) is not None:
                    logger.warning(
                        "cannot dial a peer that is connected to this member; check its peer URLs. "
                        "Using its connection in both directions",
                        extra={"peer": f"{member:x}", "urls": list(urls), "error": reason},
                    )
                    connection = accepted
                    await connection.wait_closed()
            if connection.session.peer is not None:
                wait_s = _RETRY_MIN_S
            wait_s = await self._back_off(wait_s)

    async def _settle(self, contested: Connection, member: MemberId, newcomer: int) -> None:
        """End the link to `member` if its URL leads to `newcomer`, which then gets the next one."""
        link, linked = self._link(member), contested.session.peer_incarnation
        # An earlier release responds only on a main connection. That would end a link to the
        # process at the URL, so it is used only if the link is to one that could not be dialed.
        try:
            at_url = await self._probe(member, is_priority=contested.is_outgoing)
        finally:
            self._contested.discard(member)
        if at_url is not None:
            link.outcasts.extend({linked, newcomer} - {at_url, *link.outcasts})
        if is_admitted(newcomer, linked=linked, at_url=at_url):
            contested.abort("another process is at the peer's URL")
        elif not contested.is_closed and self._rivals.get(member) != newcomer:
            self._rivals[member] = newcomer
            logger.warning(
                "a second process claims to be a connected peer, and gets no link. Unless that "
                "peer has just restarted, look for a copy of its data directory",
                extra={"peer": f"{member:x}"},
            )

    async def _probe(self, member: MemberId, *, is_priority: bool = True) -> int | None:
        """Return the incarnation at the URLs of `member`; None if none responds."""
        for url in self._addresses.get(member, ()):
            connection = self._connection(dialed=member, is_priority=is_priority)
            self._probes.add(connection)
            try:
                if await self._connect(connection, url, _DIAL_TIMEOUT_S) is None:
                    await connection.wait_closed()
            finally:
                self._probes.discard(connection)
            if connection.session.peer is not None:
                return connection.session.peer_incarnation
        return None

    async def _connect(self, connection: Connection, url: str, limit_s: float) -> Exception | None:
        """Connect `connection` to `url`; return the error, or None on success."""
        try:
            async with asyncio.timeout(limit_s):
                await dial(PeerAddress.of(url), self._tls, connection)
        except TimeoutError:
            return TimeoutError(f"no connection within {limit_s:.0f} s")
        except (OSError, ValueError) as problem:
            return problem
        return None

    async def _keep(self, connection: Connection, url: str) -> None:
        """Maintain the priority connection of an outgoing connection until that closes."""
        assert self._tasks is not None
        dialing = self._tasks.create_task(self._dial_priority(connection, url))
        try:
            await connection.wait_closed()
        finally:
            dialing.cancel()

    async def _dial_priority(self, first: Connection, url: str) -> None:
        await first.hello_received.wait()
        wait_s = _RETRY_MIN_S
        while first.session.peer_supports_priority and not first.is_closed:
            connection = self._connection(dialed=first.dialed, is_priority=True)
            if await self._connect(connection, url, _DIAL_TIMEOUT_S) is None:
                await connection.wait_closed()
            wait_s = await self._back_off(wait_s)

    async def _back_off(self, wait_s: float) -> float:
        """Sleep for `wait_s` with jitter; return the backoff for the next failure."""
        await asyncio.sleep(wait_s * (0.5 + self._entropy.fraction()))
        return min(2 * wait_s, _RETRY_MAX_S)

    async def _verify(
        self, connection: Connection, tls: PeerTls, certificate: Certificate | None, ip: str
    ) -> None:
        why = await tls.rejection_reason(certificate, ip)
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
