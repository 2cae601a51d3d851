"""One connection between two members, sans-I/O: bytes in, events out; messages in, bytes out.

A connection carries messages one way, from the member that dialled to the one that accepted; only
greetings, pongs and refusals go back. A member that cannot dial the other says so on the connection
that it accepted: from then on messages go both ways there. Each side says hello first. A message is
cut into frames:

    0        4         8        9       10
    | length | crc32c  | channel| flags | payload, `length` bytes ...   (little-endian)

The CRC covers channel, flags and payload. Flag 1: the message goes on in the channel's next frame.
Frames of different channels may alternate, so a long message does not hold up the other channels.

Bytes in a socket cannot be overtaken, though, and on a slow network that can take seconds. So the
member that dialled opens a second, *priority* connection for the messages that `has_priority`
selects. It begins with a hello of another kind, and can carry messages both ways. Flag 1 on the
first connection's hello says that a member supports this; older members ignore the flag.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import IntEnum
from math import inf
from struct import Struct, error
from typing import Final, NamedTuple

import google_crc32c

from kvstore.base.errors import ProtocolError
from kvstore.base.ids import ClusterId, MemberId
from kvstore.base.limits import KIB, MIB, Limits
from kvstore.raft.messages import may_overtake

PROTOCOL_VERSION: Final = 1


class Channel(IntEnum):
    """The kind of traffic that a message belongs to."""

    RAFT = 0
    FORWARD = 1
    LEASE = 2
    SNAPSHOT = 3
    CLUSTER = 4
    HASH = 5
    CONTROL = 255


def has_priority(channel: Channel, payload: bytes) -> bool:
    """Whether a message must not wait for entries, forwarded batches or snapshots.

    These are heartbeats, acknowledgements, votes, read index rounds and lease renewals. All are
    short, and none relies on the order of messages.
    """
    return may_overtake(payload) if channel is Channel.RAFT else channel is Channel.LEASE


class Refusal(IntEnum):
    """Why a member refuses a connection."""

    WRONG_CLUSTER = 1
    WRONG_VERSION = 2
    WRONG_MEMBER = 3
    REMOVED = 4
    ALREADY_BOOTSTRAPPED = 5
    """The member is known with another data directory: it has lost its promises."""


class PeerIdentity(NamedTuple):
    """The identity of a member.

    `incarnation` is drawn at each start, `birth` with the data directory. Both have 63 bits.
    """

    cluster_id: ClusterId
    member_id: MemberId
    incarnation: int
    birth: int = 0


class Greeted(NamedTuple):
    """The other side's hello was right."""

    member: MemberId
    incarnation: int


class Message(NamedTuple):
    """A whole message."""

    channel: Channel
    payload: bytes


class Refused(NamedTuple):
    """The other side will not talk to this member."""

    reason: Refusal


class RoundTrip(NamedTuple):
    """The other side has answered a ping."""

    took_s: float


class BothWays(NamedTuple):
    """The other side cannot dial this one: its messages come on this connection, too."""


Event = Greeted | Message | Refused | RoundTrip | BothWays

_new: Final = tuple.__new__
"""Makes an event in half the time that calling its class takes."""


class PeerRefused(ProtocolError):
    """This side refuses the other; the bytes still to be sent tell it why."""

    def __init__(self, reason: Refusal, text: str) -> None:
        super().__init__(text)
        self.reason = reason


class PeerSilent(ProtocolError):
    """Nothing was heard for too long."""


FRAME: Final = Struct("<IIBB")
_FRAME_BYTES: Final = FRAME.size
_pack_frame: Final = FRAME.pack
_unpack_frame: Final[Callable[[bytes, int], tuple[int, int, int, int]]] = FRAME.unpack_from
_extend_crc: Final = google_crc32c.extend
_MORE: Final = 1
_HELLO: Final = Struct("<B8sHQQQQQ")
_MAGIC: Final = b"kvs-peer"
_REFUSE: Final = Struct("<BB")
_HELLO_KIND, _PING_KIND, _PONG_KIND, _REFUSE_KIND = 1, 2, 3, 4
_PING, _PONG = bytes([_PING_KIND]), bytes([_PONG_KIND])
_QUESTION_KIND, DESCRIPTION_KIND = 5, 6
QUESTION: Final = Struct("<B8sH").pack(_QUESTION_KIND, _MAGIC, PROTOCOL_VERSION)
"""Asks, in place of a hello, which cluster this is: see `peer_discovery`."""
_BOTH_WAYS: Final = bytes([7])
_KNOWS_BOTH_WAYS: Final = 1 << 63
"""Set in the hello's incarnation, which leaves this bit free: the member knows `_BOTH_WAYS`."""
_PRIORITY_HELLO_KIND: Final = 8
_KNOWS_PRIORITY: Final = _MORE
"""The flag of a hello's frame: the member accepts a priority connection.

It also knows the messages about disk space, which came with the same release.
"""

_MESSAGE_BYTES_MAX: Final = 64 * MIB
"""A peer cannot make us hold more per channel, except on those that carry requests."""
_ENTRY_MESSAGE_BYTES_MAX: Final = 512 * MIB
"""For those, as in etcd: another member's --max-request-bytes may be higher than this one's."""
_PING_INTERVAL_S: Final = 1.0
_SILENCE_S: Final = 5.0
_WRITE_BYTES: Final = 512 * KIB
_HEADS: Final = {
    channel << 8 | flags: (channel, google_crc32c.value(bytes((channel, flags))))
    for channel in Channel
    for flags in (0, _MORE)
}
"""By channel and flags: the channel, and the CRC of the two, which the payload continues."""


@dataclass(slots=True)
class _Queue:
    """Frames to be written, a bounded amount."""

    bytes_max: int
    frames: deque[bytes] = field(default_factory=deque)
    bytes_queued: int = 0


class PeerSession:
    """One connection.

    Invariant: no message is accepted before the other side's hello was found right.
    """

    def __init__(  # noqa: PLR0913 - facts of the connection, by name
        self,
        identity: PeerIdentity,
        *,
        dialled: MemberId | None,
        is_priority: bool = False,
        removed: frozenset[MemberId] = frozenset(),
        birth_of: Callable[[MemberId], int] = lambda member: 0,
        describe: Callable[[], bytes] = bytes,
        limits: Limits,
        now: float,
    ) -> None:
        """Begin a connection to `dialled`, or one that was accepted (None).

        `birth_of` returns the birth that a member has published, or 0. `describe` returns the
        answer to a member that wants to join, or b"".
        """
        self._describe = describe
        self._birth_of = birth_of
        self._identity = identity
        self._dialled = dialled
        self._removed = removed
        self._frame_bytes_max = limits.peer_frame_bytes_max
        self._entry_message_bytes_max = max(
            _ENTRY_MESSAGE_BYTES_MAX, limits.request_bytes_max + limits.entry_bytes_max + MIB
        )
        # A raft message that finds no room is dropped: Raft notices, and sends it again. The other
        # channels refuse, and their senders handle that.
        self._queues = {
            Channel.RAFT: _Queue(4 * limits.peer_window_bytes),
            Channel.FORWARD: _Queue(limits.forwarded_bytes_max),
            Channel.LEASE: _Queue(4 * MIB),
            Channel.CLUSTER: _Queue(4 * MIB),
            Channel.HASH: _Queue(MIB),
            Channel.SNAPSHOT: _Queue(4 * limits.peer_frame_bytes_max),
        }
        """In the order in which they are written."""
        self._frames_queued = 0
        self.control: list[bytes] = []
        """Frames of the connection itself, which go before all messages."""
        self.peer: MemberId | None = None
        """The other side, once greeted."""
        self._sends = dialled is not None
        """Whether this side sends messages."""
        self._takes = dialled is None or is_priority
        """Whether the other side does."""
        self.is_priority = is_priority
        """Whether this is a priority connection; an accepted one learns that from the hello."""
        self.peer_incarnation = 0
        self.peer_knows_priority = False
        self._peer_knows_both_ways = False
        self._received = bytearray()
        """The beginning of a frame."""
        self._missing = 0
        """How many bytes must follow it before it is worth another look."""
        self._partial: dict[Channel, list[bytes]] = {}
        self._heard_at = now
        self._pinged_at = now
        self._ponged_at = now
        self._unanswered: deque[float] = deque()
        """When each ping that is not answered yet was sent."""
        if dialled is not None:
            self._say_hello(dialled)

    def receive_data(self, data: bytes, now: float) -> list[Event]:
        """Take bytes from the connection.

        Raises:
            ProtocolError: close the connection, after writing `data_to_send`.
        """
        self._heard_at = now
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
            head = _HEADS.get(channel_id << 8 | flags)
            if head is None:
                raise ProtocolError(f"frame on channel {channel_id} with flags {flags}")
            channel, seed = head
            payload = data[start:end]
            if _extend_crc(seed, payload) != crc:
                raise ProtocolError("frame with a wrong checksum")
            offset = end
            event = self._take_frame(channel, payload, flags)
            if event is not None:
                events.append(event)
        return events

    def send(self, channel: Channel, payload: bytes) -> bool:
        """Queue a message; False: there is no room, and it is dropped."""
        queue, size = self._queues[channel], len(payload)
        if queue.bytes_queued and queue.bytes_queued + size > queue.bytes_max:
            return False
        start = 0
        while (end := start + self._frame_bytes_max) < size:
            self._put(queue, _frame(channel, _MORE, payload[start:end]))
            start = end
        self._put(queue, _frame(channel, 0, payload[start:] if start else payload))
        return True

    def go_both_ways(self) -> bool:
        """Send on an accepted connection, too; False: the other side is too old for that."""
        if not self._peer_knows_both_ways:
            return False
        self._sends = True
        self._send_control(_BOTH_WAYS)
        return True

    @property
    def knows_birth(self) -> bool:
        """Whether the other side knew the birth that its member has published."""
        return self.peer is not None and self._birth_of(self.peer) != 0

    def has_room(self, channel: Channel) -> bool:
        """Whether there is room for a frame of any size."""
        queue = self._queues[channel]
        return not queue.frames or queue.bytes_queued + self._frame_bytes_max <= queue.bytes_max

    def data_to_send(self) -> bytes:
        """Return the next bytes to write, a bounded amount; b"" if nothing waits.

        Control and the small channels go first. Of a snapshot one frame goes, so that a heartbeat
        never waits for more than that.
        """
        if not self._frames_queued and not self.control:
            return b""
        frames, self.control = self.control, []
        if self._frames_queued and self.peer is not None:
            room = _WRITE_BYTES
            for channel, queue in self._queues.items():
                while queue.bytes_queued and room > 0:
                    frame = queue.frames.popleft()
                    frames.append(frame)
                    queue.bytes_queued -= len(frame)
                    self._frames_queued -= 1
                    room = 0 if channel is Channel.SNAPSHOT else room - len(frame)
                if not self._frames_queued:
                    break
        return b"".join(frames)

    def next_deadline(self) -> float:
        """When `handle_deadline` is due."""
        return min(self._heard_at + _SILENCE_S, self._ping_due_at())

    def handle_deadline(self, now: float) -> None:
        """Ping a peer, or give it up.

        Raises:
            PeerSilent: nothing was heard for too long; close the connection.
        """
        if now - self._heard_at >= _SILENCE_S:
            raise PeerSilent(f"nothing heard for {_SILENCE_S:.0f} s")
        if now >= self._ping_due_at():
            self._pinged_at = now
            self._unanswered.append(now)
            self._send_control(_PING)

    def _ping_due_at(self) -> float:
        if self._sends:
            return self._pinged_at + _PING_INTERVAL_S
        # Bytes arrive, but no ping: it is queued behind a long message. Without a sign of life from
        # this side, the sender would close a connection that is only slow.
        last_sent_at = max(self._pinged_at, self._ponged_at)
        if self.peer is not None and self._heard_at > last_sent_at:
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

    def _take_frame(self, channel: Channel, payload: bytes, flags: int) -> Event | None:
        if channel is Channel.CONTROL:
            return self._take_control(payload, flags)
        if self.peer is None:
            raise ProtocolError("a message before the hello")
        if not self._takes:
            raise ProtocolError("a message from the side that was dialled")
        partial = self._partial.get(channel)
        if partial is None and flags != _MORE:
            return _new(Message, (channel, payload))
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

    def _take_control(self, payload: bytes, flags: int) -> Event | None:
        kind = payload[0] if payload else 0
        try:
            if kind in {_HELLO_KIND, _PRIORITY_HELLO_KIND}:
                self.peer_knows_priority = flags == _KNOWS_PRIORITY
                return self._take_hello(*_HELLO.unpack(payload))
            if kind == _REFUSE_KIND:
                return Refused(Refusal(_REFUSE.unpack(payload)[1]))
        except (error, ValueError) as problem:
            raise ProtocolError(f"malformed control message: {problem}") from problem
        if payload == QUESTION and self._dialled is None and self.peer is None:
            self._send_control(bytes([DESCRIPTION_KIND]) + self._describe())
            return None
        if self.peer is None:
            raise ProtocolError("control before the hello")
        if payload == _PING:
            self._ponged_at = self._heard_at
            self._send_control(_PONG)
            return None
        if payload == _PONG:
            if not self._unanswered:
                raise ProtocolError("a pong without a ping")
            return RoundTrip(self._heard_at - self._unanswered.popleft())
        if payload == _BOTH_WAYS and not self._takes:
            self._takes = True
            return BothWays()
        raise ProtocolError(f"control message of unknown kind {kind}")

    def _take_hello(  # noqa: PLR0913, PLR0917 - the fields of the message
        self,
        kind: int,
        magic: bytes,
        version: int,
        cluster_id: int,
        member_id: int,
        incarnation: int,
        birth: int,
        wanted: int,
    ) -> Greeted:
        if self.peer is not None:
            raise ProtocolError("a second hello")
        if magic != _MAGIC:
            raise ProtocolError("not a peer of ours: bad magic")
        mine, peer = self._identity, MemberId(member_id)
        if version != PROTOCOL_VERSION:
            text = f"peer {peer:x} speaks version {version}, this member {PROTOCOL_VERSION}"
            self._refuse(Refusal.WRONG_VERSION, text)
        if cluster_id != mine.cluster_id:
            text = f"peer {peer:x} belongs to cluster {cluster_id:x}, not {mine.cluster_id:x}"
            self._refuse(Refusal.WRONG_CLUSTER, text)
        if peer in self._removed:
            self._refuse(Refusal.REMOVED, f"peer {peer:x} was removed from the cluster")
        if wanted != mine.member_id or peer in {0, mine.member_id}:
            text = f"peer {peer:x} looks for {wanted:x}, this is member {mine.member_id:x}"
            self._refuse(Refusal.WRONG_MEMBER, text)
        if self._birth_of(peer) not in {0, birth}:
            text = f"peer {peer:x} has lost its data: it was born anew"
            self._refuse(Refusal.ALREADY_BOOTSTRAPPED, text)
        if self._dialled not in {None, peer}:
            text = f"peer {peer:x} answers in place of {self._dialled:x}"
            self._refuse(Refusal.WRONG_MEMBER, text)
        self.peer = peer
        self._peer_knows_both_ways = bool(incarnation & _KNOWS_BOTH_WAYS)
        self.peer_incarnation = incarnation & ~_KNOWS_BOTH_WAYS
        if self._dialled is None:
            self.is_priority = kind == _PRIORITY_HELLO_KIND
            self._say_hello(peer)
        return Greeted(peer, self.peer_incarnation)

    def _say_hello(self, peer: MemberId) -> None:
        mine = self._identity
        hello = _HELLO.pack(
            _PRIORITY_HELLO_KIND if self.is_priority else _HELLO_KIND,
            _MAGIC,
            PROTOCOL_VERSION,
            mine.cluster_id,
            mine.member_id,
            mine.incarnation | _KNOWS_BOTH_WAYS,
            mine.birth,
            peer,
        )
        self.control.append(_frame(Channel.CONTROL, _KNOWS_PRIORITY, hello))

    def _refuse(self, reason: Refusal, text: str) -> None:
        self._send_control(_REFUSE.pack(_REFUSE_KIND, reason))
        raise PeerRefused(reason, text)

    def _send_control(self, payload: bytes) -> None:
        self.control.append(control_frame(payload))


def control_frame(payload: bytes) -> bytes:
    """Return a control message in its frame."""
    return _frame(Channel.CONTROL, 0, payload)


def frame_payload(head: bytes, payload: bytes) -> tuple[int, bytes]:
    """Return the channel and the payload of a whole frame.

    Raises:
        ProtocolError: its checksum is wrong.
    """
    _, crc, channel, flags = FRAME.unpack(head)
    if google_crc32c.value(bytes((channel, flags)) + payload) != crc:
        raise ProtocolError("frame with a wrong checksum")
    return channel, payload


def _frame(channel: Channel, flags: int, payload: bytes) -> bytes:
    _, seed = _HEADS[int(channel) << 8 | flags]
    return _pack_frame(len(payload), _extend_crc(seed, payload), channel, flags) + payload
