"""One socket between two members, which carries the bytes of a `PeerSession`."""

import asyncio
import logging
import ssl
from typing import Final, Protocol, cast

from kvstore.base.clock import Clock
from kvstore.base.errors import ProtocolError
from kvstore.base.ids import MemberId
from kvstore.base.limits import KIB
from kvstore.base.log_throttle import LogThrottle
from kvstore.transport.http import HttpExchange
from kvstore.transport.session import (
    Bidirectional,
    Channel,
    HelloReceived,
    Message,
    PeerRefused,
    PeerSession,
    PeerTimedOut,
    Refusal,
    RefusalReceived,
    RepairRequested,
    RoundTrip,
)
from kvstore.transport.sockets import Certificate

logger = logging.getLogger(__name__)

_UNSENT_BYTES_MAX: Final = 512 * KIB
"""The write buffer of a TLS connection. More data waits in the session's priority queues."""

ControlEvent = HelloReceived | RoundTrip | RefusalReceived | Bidirectional | RepairRequested
"""The events of a session other than messages."""


class PeerInbox(Protocol):
    """Receives peer events for the member. Called on the event loop, never from within `send`.

    Its methods may only raise `ProtocolError`; a member that fails stops itself.
    """

    def peer_connected(self, member: MemberId) -> None:
        """The link to `member` is up in both directions."""
        ...

    def peer_disconnected(self, member: MemberId) -> None:
        """The link to `member` is down; messages in flight may be lost."""
        ...

    def peer_message(self, member: MemberId, channel: Channel, payload: bytes) -> None:
        """Handle a message from `member`; raising `ProtocolError` closes the link."""
        ...

    def peer_refused(self, member: MemberId, reason: Refusal, history: bytes) -> None:
        """`member` refused the connection, perhaps with its history. This member may stop."""
        ...


class ConnectionOwner(Protocol):
    """Receives the lifecycle events of connections."""

    log_throttle: LogThrottle

    def opened(self, connection: "Connection") -> None:
        """The connection's socket is established. The owner may abort it."""
        ...

    def verify(self, connection: "Connection", certificate: Certificate | None, ip: str) -> None:
        """Verify the certificate of an accepted connection, then admit or abort the connection."""
        ...

    def on_control_event(self, connection: "Connection", event: ControlEvent) -> None:
        """Handle a control event from the peer."""
        ...

    def http_exchange(self) -> HttpExchange:
        """Return the handler for an accepted connection that speaks HTTP."""
        ...

    def flush(self) -> None:
        """Write the messages that were queued on any connection."""
        ...

    def on_link_error(self, member: MemberId) -> None:
        """`member` timed out or violated the protocol, so its connection is being closed."""
        ...

    def closed(self, connection: "Connection") -> None:
        """The connection's socket is closed."""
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
        dialed: MemberId | None,
    ) -> None:
        """`dialed` is the member to connect to, or None for an accepted connection."""
        self.session = session
        self.dialed = dialed
        self.is_outgoing = dialed is not None
        self._owner = owner
        self._inbox = inbox
        self._monotonic = clock.monotonic
        self.is_closed = False
        """Whether the connection is closed; data that still arrives is dropped."""
        self.ended = asyncio.Event()
        """Set together with `is_closed`, for tasks to wait on."""
        self.hello_received = asyncio.Event()
        """Set by the owner once it has accepted the peer's hello."""
        self.partner: Connection | None = None
        """Pairs a main connection with its priority connection. The two close together."""
        self.end_reason = ""
        """Why the connection was closed, for the log."""
        self._http: HttpExchange | None = None
        self.bytes_received = 0
        self.bytes_sent = 0
        self._transport: asyncio.Transport | None = None
        self._is_paused = False
        self._is_admitted = True
        """Whether the peer's certificate was accepted; nothing is read or written until then."""
        self._early: list[bytes] = []
        self._has_certificate = False
        """Whether the peer presented a certificate, or TLS is not in use."""

    # --- asyncio.Protocol -----------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports have the methods, but not the base class.
        transport = cast("asyncio.Transport", transport)
        self._transport = transport
        is_cleartext = transport.get_extra_info("ssl_object") is None
        # With a limit of 0, uvloop writes immediately, not at the end of the loop iteration.
        transport.set_write_buffer_limits(high=0 if is_cleartext else _UNSENT_BYTES_MAX)
        self._owner.opened(self)
        if self.is_closed:
            return
        certificate = transport.get_extra_info("peercert")
        self._has_certificate = is_cleartext or bool(certificate)
        if self.is_outgoing or is_cleartext:
            self.flush()
            return
        self._is_admitted = False
        transport.pause_reading()
        self._owner.verify(self, certificate, transport.get_extra_info("peername")[0])

    def data_received(self, data: bytes) -> None:
        self.bytes_received += len(data)
        if self.is_closed:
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
                    self._owner.on_control_event(self, event)
                if self.is_closed:
                    return
        except ProtocolError as problem:
            self._fail(problem)
            reason = problem.reason if isinstance(problem, PeerRefused) else None
            if reason is Refusal.ALREADY_BOOTSTRAPPED and self.dialed is not None:
                self._inbox.peer_refused(self.dialed, Refusal.OTHER_BIRTH, b"")
            return
        if session.control:
            self.flush()
        self._owner.flush()  # responses travel on the outgoing connection

    def pause_writing(self) -> None:
        self._is_paused = True

    def resume_writing(self) -> None:
        self._is_paused = False
        self.flush()

    def connection_lost(self, exc: Exception | None) -> None:
        if self._transport is None:
            return  # never connected, or already closed
        self._transport = None
        self._end(str(exc or "") or "the peer closed the connection")
        self._owner.closed(self)

    def admitted(self) -> None:
        """Start exchanging data, now that the peer's certificate has been accepted."""
        if self._transport is None or self.is_closed:
            return
        self._is_admitted = True
        self._transport.resume_reading()
        self.flush()
        early, self._early = b"".join(self._early), []
        if early:
            self.data_received(early)

    # --- called by the owner --------------------------------------------------------------------

    def flush(self) -> None:
        """Write all queued data, until the socket is full."""
        if self._transport is None or not self._is_admitted:
            return
        while not self._is_paused and (data := self.session.data_to_send()):
            self.bytes_sent += len(data)
            self._transport.write(data)

    def respond_to_repair(self, response: bytes) -> None:
        """Send the response to this connection's repair request, unless it is closed by now."""
        if not self.is_closed:
            self.session.respond_to_repair(response)
            self.flush()

    def tick(self, now: float) -> None:
        """Ping the peer, or close the connection if the peer has timed out."""
        if now < self.session.next_deadline():
            return
        try:
            self.session.handle_deadline(now)
        except ProtocolError as problem:
            self._fail(problem)
        else:
            self.flush()

    @property
    def tls(self) -> ssl.SSLObject | None:
        """The TLS state of an open connection; None without TLS."""
        if self._transport is None or self.is_closed:
            return None
        return cast("ssl.SSLObject | None", self._transport.get_extra_info("ssl_object"))

    @property
    def is_authenticated(self) -> bool:
        """Whether the peer has proved which member it is.

        With TLS, it must have presented a certificate, or know the birth ID that the member
        published.
        """
        return self._has_certificate or self.session.knows_birth

    async def wait_closed(self) -> None:
        """Wait until the connection is closed; canceling the wait closes it."""
        try:
            await self.ended.wait()
        finally:
            self.abort()

    def waits_for(self, member: MemberId) -> bool:
        """Whether this is a main connection to `member` that still waits for the peer's hello."""
        session = self.session
        is_waiting = session.peer is None and not session.is_priority and not self.is_closed
        return self.dialed == member and is_waiting

    def pair_with(self, priority: "Connection") -> bool:
        """Attach a priority connection after its handshake; return False if it does not match."""
        if (
            self.is_closed
            or self.partner is not None
            or self.is_outgoing != priority.is_outgoing
            or self.session.peer_incarnation != priority.session.peer_incarnation
            or (self.is_authenticated and not priority.is_authenticated)
        ):
            return False
        self.partner, priority.partner = priority, self
        return True

    def abort(self, reason: str = "this member closed the connection") -> None:
        """Close the connection immediately, and deliver no further messages."""
        self._end(reason)
        if self._transport is not None:
            self._transport.abort()

    def close(self, reason: str) -> None:
        """Like `abort`, but first send what the session has queued."""
        self._end(reason)
        if self._transport is not None:
            if self._is_admitted:
                self._transport.write(self.session.data_to_send())
            self._transport.close()

    def _end(self, reason: str) -> None:
        if self.is_closed:
            return
        self.is_closed = True
        self.end_reason = reason
        self.ended.set()
        if self.partner is not None:
            self.partner.abort(reason)

    def _serve_http(self, data: bytes) -> bool:
        """Return whether the peer speaks HTTP; if so, respond once its request is complete."""
        if self._http is None:
            # A member's first byte is the length of its first frame, which is never a letter.
            if self.is_outgoing or self.bytes_received > len(data) or not data[:1].isupper():
                return False
            self._http = self._owner.http_exchange()
        response = self._http.receive(data)
        if response and self._transport is not None:
            self._end("an HTTP request was served")
            self._transport.write(response)
            self._transport.close()
        return True

    def _fail(self, problem: ProtocolError) -> None:
        """Send the session's last messages, and close the connection."""
        peer = self.session.peer or self.dialed
        if peer is not None:
            self._owner.on_link_error(peer)
        # The link logs a timed-out member once, rather than at each attempt to reconnect.
        is_logged = peer is not None and isinstance(problem, PeerTimedOut)
        if not is_logged and self._owner.log_throttle.admits((peer, str(problem))):
            logger.warning(
                "closing peer connection",
                extra={"peer": peer and f"{peer:x}", "reason": str(problem)},
            )
        self.close(str(problem))
