"""The messages of Raft, and their bytes. Decoding never runs code (no pickle).

A message is one byte of kind, then fixed little-endian fields; an `Append` ends with its entries.
The sender is known from the link. `term` is always the sender's current term: a receiver follows a
higher one, and does not act on messages of a lower one (Raft figure 2, rules for servers).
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
"""Marks an empty append that follows an acknowledged entry, and so fits whenever it arrives."""


class Append(NamedTuple):
    """Entries that follow (`previous_index`, `previous_term`), or none: a heartbeat (Raft §5.3)."""

    term: Term
    commit: LogIndex
    sequence: int
    """Grows with each round of sending; a `Reject` echoes it. Or `HEARTBEAT_SEQUENCE`."""
    previous_index: LogIndex
    previous_term: Term
    entries: Sequence[Entry]


class Contact(NamedTuple):
    """The leader is alive, but its log has no entry that the receiver is known to have."""

    term: Term


class Ack(NamedTuple):
    """The sender's log is durable up to `match_index`, and equals that of this term's leader."""

    term: Term
    match_index: LogIndex


class Reject(NamedTuple):
    """The append with `echo` does not fit; send from `next_index` on."""

    term: Term
    echo: int
    next_index: LogIndex


class VoteRequest(NamedTuple):
    """Raft §5.2, §5.4.1."""

    term: Term
    last_index: LogIndex
    last_term: Term


class Vote(NamedTuple):
    """A granted vote; a refusal is not sent."""

    term: Term


class PreVoteRequest(NamedTuple):
    """Would you vote for me in the term after `term`? (Raft thesis §9.6)."""

    term: Term
    last_index: LogIndex
    last_term: Term


class PreVote(NamedTuple):
    """The answer to a `PreVoteRequest` sent in term `asked`."""

    term: Term
    asked: Term
    granted: bool


class StaleTerm(NamedTuple):
    """Your message was of an older term than mine."""

    term: Term


class TimeoutNow(NamedTuple):
    """Campaign at once: leadership is handed to you (Raft thesis §3.10)."""

    term: Term


class ReadPing(NamedTuple):
    """Do you still follow me in this term? (Raft thesis §6.4)."""

    term: Term
    round: int


class ReadPong(NamedTuple):
    """Yes: the sender is in `term` as well."""

    term: Term
    round: int


class ReadRequest(NamedTuple):
    """A follower asks the leader for a read index."""

    term: Term
    request: int


class ReadReply(NamedTuple):
    """Apply up to `read_index`, then read."""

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
"""For each message, its kind and the format of its fields."""
_PACK: Final[dict[type[PeerMessage], Callable[..., bytes]]] = {
    message_type: partial(Struct(f"<B{fields}").pack, kind)
    for message_type, (kind, fields) in _FIXED.items()
}
_UNPACK: Final[dict[int, tuple[type[PeerMessage], Callable[[bytes], tuple[object, ...]]]]] = {
    kind: (message_type, Struct(f"<x{fields}").unpack)
    for message_type, (kind, fields) in _FIXED.items()
}
_new: Final = tuple.__new__
"""Makes a message in a third of the time that calling its class takes."""
_ENTRY_KINDS: Final = {int(kind): kind for kind in EntryKind}


def encode(message: PeerMessage) -> bytes:
    """Return the bytes of `message`."""
    if isinstance(message, Append):
        return _encode_append(message)
    return _PACK[type(message)](*message)


def _encode_append(append: Append) -> bytes:
    term, commit, sequence, previous_index, previous_term, entries = append
    head = _APPEND.pack(
        _APPEND_KIND, term, commit, sequence, previous_index, previous_term, len(entries)
    )
    if not entries:
        return head
    parts = [head]
    for entry in entries:
        data = entry.data
        parts.append(_ENTRY.pack(entry.index, entry.term, entry.kind, len(data)))
        parts.append(data)
    return b"".join(parts)


def may_overtake(data: bytes) -> bool:
    """Whether an encoded message may arrive before entries that were sent earlier.

    Raft is safe in any order. But an append that arrives before its predecessor is rejected, and
    all entries in flight are sent again.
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
        return _new(message_type, unpack(data))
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
            decode_membership(entry.data)  # refused here: once in the log, it is in force
        entries.append(entry)
        offset = end
    if offset != len(data):
        raise ProtocolError("append of the wrong length")
    return _new(Append, (term, commit, sequence, previous_index, previous_term, entries))
