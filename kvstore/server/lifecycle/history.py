"""What two members tell each other when a link opens, and whether that is one history. No I/O.

birth | term | committed | its term | last index | last term (u64 each) | has a leader (u8)
| length of the marks (u32) | marks | applied membership                    (little-endian)
"""

from dataclasses import dataclass
from struct import Struct, error
from typing import Final

from kvstore.apply.term_marks import Mark, TermMarks
from kvstore.base.errors import ProtocolError
from kvstore.member import Member
from kvstore.raft.consensus import Membership
from kvstore.raft.membership import decode_membership, encode_membership

_HEADER: Final = Struct("<QQQQQQ?I")


@dataclass(frozen=True, slots=True)
class History:
    """One member's history at one moment."""

    birth: int
    term: int
    committed: int
    committed_term: int
    last_index: int
    last_term: int
    has_leader: bool
    marks: TermMarks
    """Up to `last_index`, so the last ones may not be committed."""
    membership: Membership

    @classmethod
    def of(cls, member: Member, birth: int) -> "History":
        """Return the history of a running member."""
        raft, journal = member.consensus, member.consensus.journal
        marks = member.keyspace.term_marks or TermMarks(journal.first_index)
        for entry in journal.term_starts:
            if entry.index > (marks.marks[-1].log_index if marks.marks else marks.since):
                marks = marks.with_mark(Mark(entry.index, entry.term, entry.data))
        return cls(
            birth,
            raft.term,
            raft.committed,
            journal.term_at(raft.committed) or 0,
            journal.last_index,
            journal.last_term,
            raft.leader is not None,
            marks,
            member.cluster.applied,
        )

    def __str__(self) -> str:
        name = self.marks.marks[-1].token.hex() if self.marks.marks else "without a mark"
        return f"history {name} (term {self.last_term}, committed up to entry {self.committed})"

    def encode(self) -> bytes:
        """Encode the history for a peer."""
        marks = self.marks.encode()
        log = (self.term, self.committed, self.committed_term, self.last_index, self.last_term)
        header = _HEADER.pack(self.birth, *log, self.has_leader, len(marks))
        return header + marks + encode_membership(self.membership)

    @classmethod
    def decode(cls, data: bytes) -> "History":
        """Decode a peer's history.

        Raises:
            ProtocolError: `data` is malformed.
        """
        try:
            *fields, length = _HEADER.unpack_from(data)
            end = _HEADER.size + length
            fields += [TermMarks.decode(data[_HEADER.size : end]), decode_membership(data[end:])]
        except error as problem:
            raise ProtocolError(f"malformed history: {problem}") from problem
        return cls(*fields)


def fork_of(first: History, second: History) -> Mark | None:
    """Return the first mark that only one of the two has, although Raft gives it to both.

    None if one history may be the beginning of the other. Nothing is known of the terms before the
    oldest mark that both keep.
    """
    since = max(first.marks.since, second.marks.since)
    upto = max(_must_share(first, second), _must_share(second, first))
    differing = set(first.marks.marks) ^ set(second.marks.marks)
    terms = [{mark.term for mark in history.marks.marks} for history in (first, second)]
    led_twice = terms[0] & terms[1]
    forks = [mark for mark in differing if since < mark.log_index <= upto or mark.term in led_twice]
    return min(forks, default=None)


def _must_share(history: History, other: History) -> int:
    """Return how far the log of `history` must equal what `other` has committed."""
    # Leader Completeness: the log is part of a leader's that has all of that.
    is_newer = history.last_term >= other.term
    return min(history.last_index if is_newer else history.committed, other.committed)
