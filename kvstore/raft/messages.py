"""Raft's messages and their wire format. Decoding never executes code (no pickle).

A message is one kind byte followed by fixed little-endian fields; an `Append` ends with its
entries. The link identifies the sender. `term` is always the sender's current term: the receiver
adopts a higher term, and does not act on messages of a lower one (figure 2, Rules for Servers).
"""

from collections.abc import Callable, Sequence
from functools import partial
from struct import Struct, error
from typing import Final, NamedTuple

from kvstore.base.errors import ProtocolError
from kvstore.base.ids import LogIndex, Term
from kvstore.raft.consensus import Entry, EntryKind
from kvstore.raft.membership import decode_membership

HEARTBEAT_SEQUENCE: Final = 0
"""Marks an empty append at the follower's match index, which is valid in any arrival order."""


class Append(NamedTuple):
    """AppendEntries (§5.3): the entries after `previous_index`, or none for a heartbeat."""

    term: Term
    commit: LogIndex
    sequence: int
    """The leader's send round, which a `Reject` echoes, or `HEARTBEAT_SEQUENCE`."""
    previous_index: LogIndex
    previous_term: Term
    entries: Sequence[Entry]


class Contact(NamedTuple):
    """A heartbeat without a log position, for a member whose match index was compacted."""

    term: Term


class Ack(NamedTuple):
    """AppendEntries succeeded: the log is durable and matches the leader's up to `match_index`."""

    term: Term
    match_index: LogIndex


class Reject(NamedTuple):
    """AppendEntries with sequence `echo` failed; the leader should retry from `next_index`."""

    term: Term
    echo: int
    next_index: LogIndex


class VoteRequest(NamedTuple):
    """RequestVote (§5.2, §5.4.1)."""

    term: Term
    last_index: LogIndex
    last_term: Term


class Vote(NamedTuple):
    """A granted vote. Rejections are not sent."""

    term: Term


class PreVoteRequest(NamedTuple):
    """Asks whether the receiver would vote for the sender in the next term (thesis §9.6)."""

    term: Term
    last_index: LogIndex
    last_term: Term


class PreVote(NamedTuple):
    """The response to a `PreVoteRequest` that was sent in `request_term`."""

    term: Term
    request_term: Term
    granted: bool


class StaleTerm(NamedTuple):
    """The response to a message of an earlier term, which carries the current term."""

    term: Term


class TimeoutNow(NamedTuple):
    """Makes the target of a leadership transfer campaign immediately (thesis §3.10)."""

    term: Term


class ReadPing(NamedTuple):
    """The leader's request to confirm its leadership for a ReadIndex round (thesis §6.4)."""

    term: Term
    round: int


class ReadPong(NamedTuple):
    """The response to a `ReadPing`: the sender is still in `term`."""

    term: Term
    round: int


class ReadRequest(NamedTuple):
    """A follower's request for a read index."""

    term: Term
    request: int


class ReadReply(NamedTuple):
    """The response to a `ReadRequest`: the follower may read once it has applied `read_index`."""

    term: Term
    request: int
    read_index: LogIndex


ReadMessage = ReadPing | ReadPong | ReadRequest | ReadReply

PeerMessage = (
    Append
    | Contact
    | Ack
    | Reject
    | VoteRequest
    | Vote
    | PreVoteRequest
    | PreVote
    | StaleTerm
    | TimeoutNow
    | ReadMessage
)

_APPEND_KIND: Final = 1
_APPEND: Final = Struct("<BQQQQQI")
_SEQUENCE_OFFSET: Final = Struct("<BQQ").size
_HEARTBEAT_SEQUENCE_BYTES: Final = Struct("<Q").pack(HEARTBEAT_SEQUENCE)
_ENTRY: Final = Struct("<QQBI")
_unpack_append: Final[Callable[[bytes], tuple[int, Term, LogIndex, int, LogIndex, Term, int]]] = (
    _APPEND.unpack_from
)
_unpack_entry: Final[Callable[[bytes, int], tuple[LogIndex, Term, int, int]]] = _ENTRY.unpack_from
_FIXED: dict[type[PeerMessage], tuple[int, str]] = {
    Contact: (2, "Q"),
    Ack: (3, "QQ"),
    Reject: (4, "QQQ"),
    VoteRequest: (5, "QQQ"),
    Vote: (6, "Q"),
    PreVoteRequest: (7, "QQQ"),
    PreVote: (8, "QQ?"),
    StaleTerm: (9, "Q"),
    TimeoutNow: (10, "Q"),
    ReadPing: (11, "QQ"),
    ReadPong: (12, "QQ"),
    ReadRequest: (13, "QQ"),
    ReadReply: (14, "QQQ"),
}
"""The kind byte and the struct format of each fixed-size message."""
_PACK: Final[dict[type[PeerMessage], Callable[..., bytes]]] = {
    message_type: partial(Struct(f"<B{fields}").pack, kind)
    for message_type, (kind, fields) in _FIXED.items()
}
_UNPACK: Final[
    dict[int, tuple[Callable[..., PeerMessage], Callable[[bytes], tuple[object, ...]]]]
] = {
    kind: (message_type, Struct(f"<x{fields}").unpack)
    for message_type, (kind, fields) in _FIXED.items()
}
_ENTRY_KINDS: Final = {int(kind): kind for kind in EntryKind}


def encode(message: PeerMessage) -> bytes:
    """Encode `message` for the wire."""
    if isinstance(message, Append):
        return _encode_append(message)
    return _PACK[type(message)](*message)


def _encode_append(append: Append) -> bytes:
    term, commit, sequence, previous_index, previous_term, entries = append
    header = _APPEND.pack(
        _APPEND_KIND, term, commit, sequence, previous_index, previous_term, len(entries)
    )
    if not entries:
        return header
    parts = [header]
    for entry in entries:
        data = entry.data
        parts.append(_ENTRY.pack(entry.index, entry.term, entry.kind, len(data)))
        parts.append(data)
    return b"".join(parts)


def may_overtake(data: bytes) -> bool:
    """Whether an encoded message may be delivered ahead of entries that were sent earlier.

    Raft is safe under any reordering. But an append that arrives before its predecessor is
    rejected, and all entries in flight must then be sent again.
    """
    return data[0] != _APPEND_KIND or data.startswith(_HEARTBEAT_SEQUENCE_BYTES, _SEQUENCE_OFFSET)


def decode(data: bytes) -> PeerMessage:
    """Return the message that `data` encodes.

    Raises:
        ProtocolError: `data` is malformed.
    """
    if not data:
        raise ProtocolError("empty Raft message")
    kind = data[0]
    try:
        if kind == _APPEND_KIND:
            return _decode_append(data)
        if kind not in _UNPACK:
            raise ProtocolError(f"Raft message of unknown kind {kind}")
        message_type, unpack = _UNPACK[kind]
        return message_type(*unpack(data))
    except error as problem:
        raise ProtocolError(f"malformed Raft message of kind {kind}: {problem}") from problem


def _decode_append(data: bytes) -> Append:
    _, term, commit, sequence, previous_index, previous_term, count = _unpack_append(data)
    offset = _APPEND.size
    entries: list[Entry] = []
    index, least_term = int(previous_index), previous_term
    for _ in range(count):
        entry_index, entry_term, kind, length = _unpack_entry(data, offset)
        offset += _ENTRY.size
        index += 1
        if entry_index != index or not least_term <= entry_term <= term:
            raise ProtocolError(f"entry ({entry_index}, term {entry_term}) out of order")
        if kind not in _ENTRY_KINDS:
            raise ProtocolError(f"entry of unknown kind {kind}")
        least_term = entry_term
        end = offset + length
        entry = Entry(entry_index, entry_term, _ENTRY_KINDS[kind], data[offset:end])
        if entry.kind is EntryKind.MEMBERSHIP:
            decode_membership(entry.data)  # validate now: it takes effect once appended
        entries.append(entry)
        offset = end
    if offset != len(data):
        raise ProtocolError("append of the wrong length")
    return Append(term, commit, sequence, previous_index, previous_term, entries)
