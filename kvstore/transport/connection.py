"""One socket between two members, which carries the bytes of a `PeerSession`."""

import asyncio
import logging
from typing import Final, Protocol, cast

from kvstore.base.clock import Clock
from kvstore.base.errors import ProtocolError
from kvstore.base.ids import MemberId
from kvstore.base.limits import KIB
from kvstore.transport.http import HttpExchange
from kvstore.transport.session import (
    BothWays,
    Channel,
    Greeted,
    Message,
    PeerSession,
    PeerSilent,
    Refusal,
    Refused,
    RoundTrip,
)
from kvstore.transport.sockets import Certificate

logger = logging.getLogger(__name__)

_UNSENT_BYTES_MAX: Final = 512 * KIB
"""The most that a TLS connection buffers; the rest waits in the session, which has priorities."""

News = Greeted | RoundTrip | Refused | BothWays
"""What a connection hears beside messages."""


class PeerInbox(Protocol):
    """Takes messages for the member. Called on the loop, never from within `send`.

    Only a `ProtocolError` may come out of it: a member that fails stops itself.
    """

    def peer_connected(self, member: MemberId) -> None:
        """The link to `member` is up, both ways."""
        ...

    def peer_disconnected(self, member: MemberId) -> None:
        """The link to `member` is down; messages under way may be lost."""
        ...

    def peer_message(self, member: MemberId, channel: Channel, payload: bytes) -> None:
        """A message; a `ProtocolError` closes the link."""
        ...

    def peer_refused(self, member: MemberId, reason: Refusal) -> None:
        """`member` refuses this one. After `Refusal.REMOVED` this member has to stop."""
        ...


class ConnectionOwner(Protocol):
    """Hears what becomes of a connection."""

    def opened(self, connection: "Connection") -> None:
        """It has a socket."""
        ...

    def judge(self, connection: "Connection", certificate: Certificate | None, ip: str) -> None:
        """Admit an accepted connection, or abort it."""
        ...

    def happened(self, connection: "Connection", news: News) -> None:
        """The other side has sent something that is no message."""
        ...

    def http_exchange(self) -> HttpExchange:
        """Return the handler for an accepted connection that speaks HTTP."""
        ...

    def flush(self) -> None:
        """Write what was queued on other connections meanwhile."""
        ...

    def broke_off(self, member: MemberId) -> None:
        """`member` fell silent or broke the protocol: the connection closes."""
        ...

    def closed(self, connection: "Connection") -> None:
        """Its socket is gone."""
        ...


class Connection(asyncio.Protocol):
    """One socket and its session."""

    def __init__(
        self,
        owner: ConnectionOwner,
        session: PeerSession,
        inbox: PeerInbox,
        clock: Clock,
        *,
        dialled: MemberId | None,
    ) -> None:
        """Wait for a socket: one that is dialled to a member, or one that was accepted (None)."""
        self.session = session
        self.dialled = dialled
        self.is_outgoing = dialled is not None
        self._owner = owner
        self._inbox = inbox
        self._monotonic = clock.monotonic
        self.is_over = False
        """Whether anything that still arrives is dropped."""
        self.ended = asyncio.Event()
        """Set together with `is_over`; others can wait for it."""
        self.greeted = asyncio.Event()
        """Set by the owner, once it has accepted the other side's hello."""
        self.partner: Connection | None = None
        """A link's half has its priority connection here, and vice versa. They end together."""
        self.end_reason = ""
        """Why it is over, for the log."""
        self._http: HttpExchange | None = None
        self.bytes_received = 0
        self.bytes_sent = 0
        self._transport: asyncio.Transport | None = None
        self._is_paused = False
        self._is_admitted = True
        """Whether its certificate was accepted; nothing is read or written before."""
        self._early: list[bytes] = []
        self._is_named = False
        """Whether the other side showed a certificate, or there is no TLS."""

    # --- asyncio.Protocol -----------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports have the methods, but not the base class.
        transport = cast("asyncio.Transport", transport)
        self._transport = transport
        is_plain = transport.get_extra_info("ssl_object") is None
        # With a limit of 0, uvloop writes to the socket at once, not at the end of the iteration.
        transport.set_write_buffer_limits(high=0 if is_plain else _UNSENT_BYTES_MAX)
        self._owner.opened(self)
        certificate = transport.get_extra_info("peercert")
        self._is_named = is_plain or bool(certificate)
        if self.is_outgoing or is_plain:
            self.flush()
            return
        self._is_admitted = False
        transport.pause_reading()
        self._owner.judge(self, certificate, transport.get_extra_info("peername")[0])

    def data_received(self, data: bytes) -> None:
        self.bytes_received += len(data)
        if self.is_over:
            return
        if not self._is_admitted:
            self._early.append(data)  # decrypted together with the end of the handshake
            return
        session = self.session
        if session.peer is None and self._serve_http(data):
            return
        try:
            for event in session.receive_data(data, self._monotonic()):
                if isinstance(event, Message):
                    assert session.peer is not None
                    self._inbox.peer_message(session.peer, event.channel, event.payload)
                else:
                    self._owner.happened(self, event)
                if self.is_over:
                    return
        except ProtocolError as problem:
            self._give_up(problem)
            return
        if session.control:
            self.flush()
        self._owner.flush()  # the answers, which go the other way

    def pause_writing(self) -> None:
        self._is_paused = True

    def resume_writing(self) -> None:
        self._is_paused = False
        self.flush()

    def connection_lost(self, exc: Exception | None) -> None:
        if self._transport is None:
            return  # never connected, or told before
        self._transport = None
        self._end(str(exc or "") or "the peer closed the connection")
        self._owner.closed(self)

    def admitted(self) -> None:
        """Begin to talk: the other side's certificate is accepted."""
        if self._transport is None or self.is_over:
            return
        self._is_admitted = True
        self._transport.resume_reading()
        self.flush()
        early, self._early = b"".join(self._early), []
        if early:
            self.data_received(early)

    # --- for its owner --------------------------------------------------------------------------

    def flush(self) -> None:
        """Write all that waits, in one call, unless the socket is full."""
        if self._transport is None or not self._is_admitted:
            return
        while not self._is_paused and (data := self.session.data_to_send()):
            self.bytes_sent += len(data)
            self._transport.write(data)

    def tick(self, now: float) -> None:
        """Ping the peer, or close the connection if it is silent."""
        if now < self.session.next_deadline():
            return
        try:
            self.session.handle_deadline(now)
        except ProtocolError as problem:
            self._give_up(problem)
        else:
            self.flush()

    @property
    def is_proven(self) -> bool:
        """Whether the other side has proved which member it is.

        With TLS it has shown a certificate, or knows the birth that its member has published.
        """
        return self._is_named or self.session.knows_birth

    async def until_over(self) -> None:
        """Wait for its end; a cancelled wait ends it, too."""
        try:
            await self.ended.wait()
        finally:
            self.abort()

    def waits_for(self, member: MemberId) -> bool:
        """Whether it was dialled to `member` for a new link, and the hello is still missing."""
        session = self.session
        is_waiting = session.peer is None and not session.is_priority and not self.is_over
        return self.dialled == member and is_waiting

    def pair_with(self, priority: "Connection") -> bool:
        """Adopt a greeted priority connection; False if it does not belong to this one."""
        if (
            self.is_over
            or self.partner is not None
            or self.is_outgoing != priority.is_outgoing
            or self.session.peer_incarnation != priority.session.peer_incarnation
            or (self.is_proven and not priority.is_proven)
        ):
            return False
        self.partner, priority.partner = priority, self
        return True

    def abort(self, reason: str = "this member closed the connection") -> None:
        """Close at once; nothing more is delivered."""
        self._end(reason)
        if self._transport is not None:
            self._transport.abort()

    def _end(self, reason: str) -> None:
        if self.is_over:
            return
        self.is_over = True
        self.end_reason = reason
        self.ended.set()
        if self.partner is not None:
            self.partner.abort(reason)

    def _serve_http(self, data: bytes) -> bool:
        """Return whether the other side speaks HTTP; respond once its request is complete."""
        if self._http is None:
            # A member's first byte is the length of a hello or a question, which is no letter.
            if self.is_outgoing or self.bytes_received > len(data) or not data[:1].isupper():
                return False
            self._http = self._owner.http_exchange()
        response = self._http.receive(data)
        if response and self._transport is not None:
            self._end("an HTTP request was served")
            self._transport.write(response)
            self._transport.close()
        return True

    def _give_up(self, problem: ProtocolError) -> None:
        """Send the session's last messages, and close."""
        peer = self.session.peer or self.dialled
        if peer is not None:
            self._owner.broke_off(peer)
        # A silent member is logged by its link: once, not at each attempt to reach it.
        if peer is None or not isinstance(problem, PeerSilent):
            logger.warning(
                "closing peer connection",
                extra={"peer": peer and f"{peer:x}", "reason": str(problem)},
            )
        self._end(str(problem))
        if self._transport is not None:
            if self._is_admitted:
                self._transport.write(self.session.data_to_send())
            self._transport.close()
