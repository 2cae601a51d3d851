"""One connection between two members, sans-I/O: bytes in, events out; messages in, bytes out.

A connection carries messages in one direction, from the member that dialed to the one that
accepted; only the hello, pongs and refusals go back. A member that cannot dial its peer announces
that on the connection that it accepted, which then becomes bidirectional. Each side starts with a
hello. Messages are split into frames:

    0        4         8        9       10
    | length | crc32c  | channel| flags | payload, `length` bytes ...   (little-endian)

The CRC covers channel, flags and payload. Flag 1 means that the message continues in the channel's
next frame. Channels are interleaved, so a long message does not block the other channels.

Data that is already in the socket still causes head-of-line blocking, for seconds on a slow
network. So the dialing member opens a second, bidirectional *priority* connection for the messages
that `has_priority` selects. It starts with a different kind of hello. Flag 1 on the main
connection's hello advertises support for this; older members ignore the flag.

The version in a hello is the cluster version that its sender has applied. A member refuses one that
it does not support, so a member that is too old gets no link.

From cluster version 5 on, the member that accepts sends its history before its hello or a refusal
as removed, and the one that dialed responds with its own. Each decides whether the link may open.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import IntEnum
from math import inf
from struct import Struct, error
from typing import Final, NamedTuple

import google_crc32c

from kvstore.base.cluster_version import FIRST_VERSION, HISTORIES, NEWEST_VERSION
from kvstore.base.errors import ProtocolError
from kvstore.base.ids import ClusterId, MemberId
from kvstore.base.limits import KIB, MIB, Limits
from kvstore.raft.messages import may_overtake

PROTOCOL_VERSION: Final = 1
"""The version of a request for the cluster's description."""


class Channel(IntEnum):
    """The kind of traffic that a message belongs to."""

    RAFT = 0
    FORWARD = 1
    LEASE = 2
    SNAPSHOT = 3
    CLUSTER = 4
    HASH = 5
    LOAD = 6
    """Only for members that support cluster version 4."""
    CONTROL = 255


def has_priority(channel: Channel, payload: bytes) -> bool:
    """Whether a message must not queue behind entries, forwarded batches or snapshots.

    That applies to heartbeats, acknowledgments, votes, ReadIndex rounds and lease renewals. All are
    short, and none depends on message order.
    """
    return may_overtake(payload) if channel is Channel.RAFT else channel is Channel.LEASE


class Refusal(IntEnum):
    """Why a member refuses a connection."""

    WRONG_CLUSTER = 1
    WRONG_VERSION = 2
    WRONG_MEMBER = 3
    REMOVED = 4
    ALREADY_BOOTSTRAPPED = 5
    """The member ID is known with another data directory, so its votes and log are lost."""
    TOO_OLD = 6
    """Never sent: the dialed member's hello has a cluster version that this member lacks."""
    OTHER_BIRTH = 7
    """Never sent: this member has refused the one that it dialed as `ALREADY_BOOTSTRAPPED`."""


class PeerIdentity(NamedTuple):
    """The identity of a member.

    `incarnation` is chosen at random at each start, and `birth` when the data directory is created.
    Both have 63 bits.
    """

    cluster_id: ClusterId
    member_id: MemberId
    incarnation: int
    birth: int = 0
    version_max: int = NEWEST_VERSION
    """The newest cluster version that the member supports."""


class HelloReceived(NamedTuple):
    """The peer's hello was valid, which completes the handshake."""

    member: MemberId
    incarnation: int


class Message(NamedTuple):
    """A complete message, reassembled from its frames."""

    channel: Channel
    payload: bytes


class RefusalReceived(NamedTuple):
    """The peer refused the connection."""

    reason: Refusal


class RoundTrip(NamedTuple):
    """The peer responded to a ping."""

    took_s: float


class Bidirectional(NamedTuple):
    """The peer cannot dial this member, and will send its messages on this connection."""


class RepairRequested(NamedTuple):
    """The peer has sent a repair request instead of a hello; see `discovery`."""

    request: bytes


Event = HelloReceived | Message | RefusalReceived | RoundTrip | Bidirectional | RepairRequested


class PeerRefused(ProtocolError):
    """This member refuses the peer; the session has queued a message with the reason."""

    def __init__(self, reason: Refusal, text: str) -> None:
        super().__init__(text)
        self.reason = reason


class PeerTimedOut(ProtocolError):
    """Nothing was received from the peer within the timeout."""


FRAME: Final = Struct("<IIBB")
_FRAME_BYTES: Final = FRAME.size
_pack_frame: Final = FRAME.pack
_unpack_frame: Final[Callable[[bytes, int], tuple[int, int, int, int]]] = FRAME.unpack_from
_extend_crc: Final = google_crc32c.extend
_MORE: Final = 1
_HELLO: Final = Struct("<B8sHQQQQQ")
_HELLO_FRAME_BYTES: Final = _FRAME_BYTES + _HELLO.size
_MAGIC: Final = b"kvs-peer"
_REFUSE: Final = Struct("<BB")
_HELLO_KIND, _PING_KIND, _PONG_KIND, _REFUSE_KIND = 1, 2, 3, 4
_PING, _PONG = bytes([_PING_KIND]), bytes([_PONG_KIND])
_DESCRIBE_KIND, DESCRIPTION_KIND = 5, 6
DESCRIBE_REQUEST: Final = Struct("<B8sH").pack(_DESCRIBE_KIND, _MAGIC, PROTOCOL_VERSION)
"""Sent instead of a hello to request the cluster's description; see `discovery`."""
_BIDIRECTIONAL: Final = bytes([7])
_SUPPORTS_BIDIRECTIONAL: Final = 1 << 63
"""A spare bit in the hello's incarnation: the member supports bidirectional connections."""
_PRIORITY_HELLO_KIND: Final = 8
REPAIR_REQUEST_KIND: Final = 9
REPAIR_RESPONSE_KIND: Final = 10
_HISTORY_KIND: Final = 11
_SUPPORTS_PRIORITY: Final = _MORE
"""The flag of a hello's frame: the member accepts a priority connection.

It also implies support for the disk space messages, which came with the same release.
"""

_MESSAGE_BYTES_MAX: Final = 64 * MIB
"""The largest message accepted on channels that do not carry client requests."""
_ENTRY_MESSAGE_BYTES_MAX: Final = 512 * MIB
"""The limit for the other channels, as in etcd: a peer's --max-request-bytes may exceed ours."""
_PING_INTERVAL_S: Final = 1.0
_READ_TIMEOUT_S: Final = 5.0
_WRITE_BYTES: Final = 512 * KIB
_CRC_SEEDS: Final = {
    channel << 8 | flags: (channel, google_crc32c.value(bytes((channel, flags))))
    for channel in Channel
    for flags in (0, _MORE)
}
"""Maps channel and flags to the channel and to the CRC of those two bytes, the payload's seed."""


@dataclass(slots=True)
class _Queue:
    """A bounded queue of frames to write."""

    bytes_max: int
    frames: deque[bytes] = field(default_factory=deque)
    bytes_queued: int = 0


class PeerSession:
    """The protocol state of one connection.

    Invariant: no message is accepted before the peer's hello has been validated.
    """

    def __init__(  # noqa: PLR0913  # keyword-only settings
        self,
        identity: PeerIdentity,
        *,
        dialed: MemberId | None,
        is_priority: bool = False,
        removed: frozenset[MemberId] = frozenset(),
        birth_of: Callable[[MemberId], int] = lambda member: 0,
        describe: Callable[[], bytes] = bytes,
        cluster_version: Callable[[], int] = lambda: FIRST_VERSION,
        history: Callable[[], bytes] = bytes,
        shares_history: Callable[[MemberId, bytes], bool] = lambda member, history: True,
        limits: Limits,
        now: float,
    ) -> None:
        """Start a session with the member `dialed`, or for an accepted connection if that is None.

        `birth_of` returns the birth ID that a member has published, or 0. `describe` returns the
        cluster description for a joining member, or b"".
        """
        self._describe = describe
        self._history = history
        self._shares_history = shares_history
        self.peer_history = b""
        self.is_forked = False
        """Whether the handshake has failed because of `peer_history`."""
        self._cluster_version = cluster_version
        self._birth_of = birth_of
        self._identity = identity
        self._dialed = dialed
        self._removed = removed
        self._frame_bytes_max = limits.peer_frame_bytes_max
        self._entry_message_bytes_max = max(
            _ENTRY_MESSAGE_BYTES_MAX, limits.request_bytes_max + limits.entry_bytes_max + MIB
        )
        # If its queue is full, a Raft message is dropped, and Raft retransmits it. On the other
        # channels the sender handles the failure.
        self._queues = {
            Channel.RAFT: _Queue(4 * limits.peer_window_bytes),
            Channel.FORWARD: _Queue(limits.forwarded_bytes_max),
            Channel.LEASE: _Queue(4 * MIB),
            Channel.CLUSTER: _Queue(4 * MIB),
            Channel.HASH: _Queue(MIB),
            Channel.LOAD: _Queue(MIB),
            Channel.SNAPSHOT: _Queue(4 * limits.peer_frame_bytes_max),
        }
        """One queue per channel, in order of priority."""
        self._frames_queued = 0
        self.control: list[bytes] = []
        """Control frames, which are written before all messages."""
        self.peer: MemberId | None = None
        """The peer's member ID, once the handshake is complete."""
        self._sends = dialed is not None
        """Whether this side sends messages."""
        self._receives = dialed is None or is_priority
        """Whether the peer sends messages."""
        self.is_priority = is_priority
        """Whether this is a priority connection; an accepted one learns that from the hello."""
        self.peer_incarnation = 0
        self.peer_supports_priority = False
        self._peer_supports_bidirectional = False
        self._may_request_repair = dialed is None
        self._received = bytearray()
        """An incomplete frame."""
        self._missing = 0
        """How many more bytes are needed before parsing can continue."""
        self._partial: dict[Channel, list[bytes]] = {}
        self._received_at = now
        self._pinged_at = now
        self._ponged_at = now
        self._pending_pings: deque[float] = deque()
        """The send times of pings that still wait for a pong."""
        if dialed is not None:
            self._send_hello(dialed)

    def receive_data(self, data: bytes, now: float) -> list[Event]:
        """Feed bytes from the socket, and return the resulting events.

        Raises:
            ProtocolError: the caller must write `data_to_send` and close the connection.
        """
        self._received_at = now
        if self._missing:
            # `data` continues a frame. Most frames arrive whole, and are not copied here.
            if len(data) < self._missing:
                self._received += data
                self._missing -= len(data)
                return []
            data = b"".join((self._received, data))
            self._received.clear()
            self._missing = 0
        events: list[Event] = []
        offset, size = 0, len(data)
        while offset < size:
            start = offset + _FRAME_BYTES
            if size < start:
                self._keep(data[offset:], missing=start - size)
                break
            length, crc, channel_id, flags = _unpack_frame(data, offset)
            if length > self._frame_bytes_max:
                raise ProtocolError(f"frame of {length} bytes, {self._frame_bytes_max} allowed")
            end = start + length
            if size < end:
                self._keep(data[offset:], missing=end - size)
                break
            header = _CRC_SEEDS.get(channel_id << 8 | flags)
            if header is None:
                raise ProtocolError(f"frame on channel {channel_id} with flags {flags}")
            channel, seed = header
            payload = data[start:end]
            if _extend_crc(seed, payload) != crc:
                raise ProtocolError("frame with a wrong checksum")
            offset = end
            event = self._on_frame(channel, payload, flags)
            if event is not None:
                events.append(event)
        return events

    def send(self, channel: Channel, payload: bytes) -> bool:
        """Queue a message; return False if the queue is full and the message was dropped."""
        queue, size = self._queues[channel], len(payload)
        if queue.bytes_queued and queue.bytes_queued + size > queue.bytes_max:
            return False
        start = 0
        while (end := start + self._frame_bytes_max) < size:
            self._put(queue, _frame(channel, _MORE, payload[start:end]))
            start = end
        self._put(queue, _frame(channel, 0, payload[start:] if start else payload))
        return True

    def make_bidirectional(self) -> bool:
        """Start sending on an accepted connection; return False if the peer is too old for that."""
        if not self._peer_supports_bidirectional:
            return False
        self._sends = True
        self._send_control(_BIDIRECTIONAL)
        return True

    def respond_to_repair(self, response: bytes) -> None:
        """Queue the response to a repair request. Once it is sent, another request may follow."""
        self._send_control(bytes([REPAIR_RESPONSE_KIND]) + response)
        self._may_request_repair = True

    @property
    def knows_birth(self) -> bool:
        """Whether the peer presented the birth ID that its member has published."""
        return self.peer is not None and self._birth_of(self.peer) != 0

    def has_capacity(self, channel: Channel) -> bool:
        """Whether the channel's queue can take a frame of maximum size."""
        queue = self._queues[channel]
        return not queue.frames or queue.bytes_queued + self._frame_bytes_max <= queue.bytes_max

    def data_to_send(self) -> bytes:
        """Return a bounded amount of bytes to write, or b"" if nothing is queued.

        Control frames and higher-priority channels go first. At most one snapshot frame is
        included, so that a heartbeat never waits for more than that.
        """
        if not self._frames_queued and not self.control:
            return b""
        frames, self.control = self.control, []
        if self._frames_queued and self.peer is not None:
            budget = _WRITE_BYTES
            for channel, queue in self._queues.items():
                while queue.bytes_queued and budget > 0:
                    frame = queue.frames.popleft()
                    frames.append(frame)
                    queue.bytes_queued -= len(frame)
                    self._frames_queued -= 1
                    budget = 0 if channel is Channel.SNAPSHOT else budget - len(frame)
                if not self._frames_queued:
                    break
        return b"".join(frames)

    def next_deadline(self) -> float:
        """Return the time at which `handle_deadline` must be called."""
        return min(self._received_at + _READ_TIMEOUT_S, self._ping_due_at())

    def handle_deadline(self, now: float) -> None:
        """Send a ping if one is due.

        Raises:
            PeerTimedOut: nothing was received for too long; the caller must close the connection.
        """
        if now - self._received_at >= _READ_TIMEOUT_S:
            raise PeerTimedOut(f"nothing received for {_READ_TIMEOUT_S:.0f} s")
        if now >= self._ping_due_at():
            self._pinged_at = now
            self._pending_pings.append(now)
            self._send_control(_PING)

    def _ping_due_at(self) -> float:
        if self._sends:
            return self._pinged_at + _PING_INTERVAL_S
        # Data arrives but no ping does, because it is queued behind a long message. Without a ping
        # from this side, the sender would close a connection that is only slow.
        last_sent_at = max(self._pinged_at, self._ponged_at)
        if self.peer is not None and self._received_at > last_sent_at:
            return last_sent_at + 2 * _PING_INTERVAL_S
        return inf

    # --- frames ---------------------------------------------------------------------------------

    def _keep(self, beginning: bytes, *, missing: int) -> None:
        self._received += beginning
        self._missing = missing

    def _put(self, queue: _Queue, frame: bytes) -> None:
        queue.frames.append(frame)
        queue.bytes_queued += len(frame)
        self._frames_queued += 1

    def _on_frame(self, channel: Channel, payload: bytes, flags: int) -> Event | None:
        if channel is Channel.CONTROL:
            return self._on_control(payload, flags)
        if self.peer is None:
            raise ProtocolError("a message before the hello")
        if not self._receives:
            raise ProtocolError("unexpected message on an outgoing connection")
        partial = self._partial.get(channel)
        if partial is None and flags != _MORE:
            return Message(channel, payload)
        if partial is None:
            partial = self._partial[channel] = []
        partial.append(payload)
        carries_requests = channel is Channel.RAFT or channel is Channel.FORWARD
        bytes_max = self._entry_message_bytes_max if carries_requests else _MESSAGE_BYTES_MAX
        if len(partial) * self._frame_bytes_max > bytes_max:
            raise ProtocolError(f"message of more than {bytes_max} bytes")
        if flags == _MORE:
            return None
        del self._partial[channel]
        return Message(channel, b"".join(partial))

    # --- control --------------------------------------------------------------------------------

    def _on_control(self, payload: bytes, flags: int) -> Event | None:
        kind = payload[0] if payload else 0
        try:
            if kind in {_HELLO_KIND, _PRIORITY_HELLO_KIND}:
                self.peer_supports_priority = flags == _SUPPORTS_PRIORITY
                return self._on_hello(*_HELLO.unpack(payload))
            if kind == _REFUSE_KIND:
                return RefusalReceived(Refusal(_REFUSE.unpack(payload)[1]))
        except (error, ValueError) as problem:
            raise ProtocolError(f"malformed control message: {problem}") from problem
        if kind == _HISTORY_KIND and not self.peer_history:
            return self._on_history(payload[1:])
        if self.peer is None:
            return self._on_request(kind, payload)
        return self._on_link_control(kind, payload)

    def _on_link_control(self, kind: int, payload: bytes) -> Event | None:
        if payload == _PING:
            self._ponged_at = self._received_at
            self._send_control(_PONG)
            return None
        if payload == _PONG:
            if not self._pending_pings:
                raise ProtocolError("a pong without a ping")
            return RoundTrip(self._received_at - self._pending_pings.popleft())
        if payload == _BIDIRECTIONAL and self._dialed is not None and not self._receives:
            self._receives = True
            return Bidirectional()
        raise ProtocolError(f"control message of unknown kind {kind}")

    def _on_request(self, kind: int, payload: bytes) -> RepairRequested | None:
        """Handle a request that needs no handshake."""
        if payload == DESCRIBE_REQUEST:  # also from a dialed node that has no data
            self._send_control(bytes([DESCRIPTION_KIND]) + self._describe())
            return None
        if kind == REPAIR_REQUEST_KIND and self._may_request_repair and not self.control:
            self._may_request_repair = False
            return RepairRequested(payload[1:])
        raise ProtocolError("control before the hello")

    def _on_hello(  # noqa: C901, PLR0913, PLR0917 - the fields of the message, and a check of each
        self,
        kind: int,
        magic: bytes,
        version: int,
        cluster_id: int,
        member_id: int,
        incarnation: int,
        birth: int,
        wanted: int,
    ) -> HelloReceived | RefusalReceived | None:
        if self.peer is not None:
            raise ProtocolError("a second hello")
        if magic != _MAGIC:
            raise ProtocolError("not a kvstore peer: bad magic")
        mine, peer = self._identity, MemberId(member_id)
        if not FIRST_VERSION <= version <= mine.version_max:
            if version and (cluster_id, peer) == (mine.cluster_id, self._dialed):
                return RefusalReceived(Refusal.TOO_OLD)
            text = f"peer {peer:x} speaks version {version}, this member {mine.version_max}"
            self._refuse(Refusal.WRONG_VERSION, text)
        if cluster_id != mine.cluster_id:
            text = f"peer {peer:x} belongs to cluster {cluster_id:x}, not {mine.cluster_id:x}"
            self._refuse(Refusal.WRONG_CLUSTER, text)
        tells_history = version >= HISTORIES and self._dialed is None
        if peer in self._removed:
            if tells_history:
                self._send_history()
            self._refuse(Refusal.REMOVED, f"peer {peer:x} was removed from the cluster")
        if wanted != mine.member_id or peer in {0, mine.member_id}:
            text = (
                f"peer {peer:x} expected member {wanted:x}, but this is member {mine.member_id:x}"
            )
            self._refuse(Refusal.WRONG_MEMBER, text)
        if self._birth_of(peer) not in {0, birth}:
            text = f"peer {peer:x} has lost its data: its data directory was recreated"
            self._refuse(Refusal.ALREADY_BOOTSTRAPPED, text)
        if self._dialed not in {None, peer}:
            text = f"peer {peer:x} responded instead of {self._dialed:x}"
            self._refuse(Refusal.WRONG_MEMBER, text)
        return self._accept(peer, kind, incarnation, tells_history=tells_history)

    def _accept(
        self, peer: MemberId, kind: int, incarnation: int, *, tells_history: bool
    ) -> HelloReceived | None:
        if self.peer_history:
            self._send_history()
            self._check_history(peer)
        self.peer = peer
        self._peer_supports_bidirectional = bool(incarnation & _SUPPORTS_BIDIRECTIONAL)
        self.peer_incarnation = incarnation & ~_SUPPORTS_BIDIRECTIONAL
        if self._dialed is None:
            self.is_priority = kind == _PRIORITY_HELLO_KIND
            awaits_history = tells_history and not self.is_priority and self._send_history()
            self._send_hello(peer)
            if awaits_history:
                self._receives = False
                return None
        return HelloReceived(peer, self.peer_incarnation)

    def _on_history(self, history: bytes) -> HelloReceived | None:
        is_due = not self._receives if self._dialed is None else self.peer is None
        if not (is_due and history):
            raise ProtocolError("a history outside of the handshake")
        self.peer_history = history
        if self.peer is None:
            return None  # a hello or a refusal follows
        self._check_history(self.peer)
        self._receives = True
        return HelloReceived(self.peer, self.peer_incarnation)

    def _check_history(self, peer: MemberId) -> None:
        if not self._shares_history(peer, self.peer_history):
            self.is_forked = True
            raise ProtocolError(
                f"peer {peer:x} has another history: the disks of one side were reverted"
            )

    def _send_history(self) -> bool:
        if history := self._history():
            self._send_control(bytes([_HISTORY_KIND]) + history)
        return bool(history)

    def _send_hello(self, peer: MemberId) -> None:
        mine = self._identity
        hello = _HELLO.pack(
            _PRIORITY_HELLO_KIND if self.is_priority else _HELLO_KIND,
            _MAGIC,
            self._cluster_version(),
            mine.cluster_id,
            mine.member_id,
            mine.incarnation | _SUPPORTS_BIDIRECTIONAL,
            mine.birth,
            peer,
        )
        self.control.append(_frame(Channel.CONTROL, _SUPPORTS_PRIORITY, hello))

    def _refuse(self, reason: Refusal, text: str) -> None:
        self._send_control(_REFUSE.pack(_REFUSE_KIND, reason))
        raise PeerRefused(reason, text)

    def _send_control(self, payload: bytes) -> None:
        self.control.append(control_frame(payload))


def member_wanted_by(frame: bytes) -> MemberId | None:
    """Return the member that a hello is addressed to; None if `frame` is not a hello."""
    if len(frame) != _HELLO_FRAME_BYTES:
        return None
    kind, magic, *_, wanted = _HELLO.unpack_from(frame, _FRAME_BYTES)
    is_hello = kind in {_HELLO_KIND, _PRIORITY_HELLO_KIND} and magic == _MAGIC
    return MemberId(wanted) if is_hello else None


def control_frame(payload: bytes) -> bytes:
    """Return a control message in its frame."""
    return _frame(Channel.CONTROL, 0, payload)


def frame_payload(header: bytes, payload: bytes) -> tuple[int, bytes]:
    """Return the channel and the payload of a whole frame.

    Raises:
        ProtocolError: its checksum is wrong.
    """
    _, crc, channel, flags = FRAME.unpack(header)
    if google_crc32c.value(bytes((channel, flags)) + payload) != crc:
        raise ProtocolError("frame with a wrong checksum")
    return channel, payload


def _frame(channel: Channel, flags: int, payload: bytes) -> bytes:
    _, seed = _CRC_SEEDS[int(channel) << 8 | flags]
    return _pack_frame(len(payload), _extend_crc(seed, payload), channel, flags) + payload
