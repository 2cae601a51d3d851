"""The marks of the last terms, which identify a history by its content.

Each leader begins its term with a no-op entry that holds a random token. Members that were reverted
can repeat a term and its indexes, but not its token.

    since (u64), then for each mark: index (u64) | term (u64) | token (u64)      (little-endian)
"""

from struct import Struct
from typing import Final, NamedTuple

from kvstore.backend.backend import ReadTxn, WriteTxn
from kvstore.backend.schema import Tree

MARKS_MAX: Final = 64
"""Keeps the record within one page."""
_KEY: Final = b"term_marks"
_SINCE: Final = Struct("<Q")
_MARK: Final = Struct("<QQ8s")


class Mark(NamedTuple):
    """The first entry of a term."""

    log_index: int
    term: int
    token: bytes


class TermMarks(NamedTuple):
    """All marks above the index `since`, in order."""

    since: int
    marks: tuple[Mark, ...] = ()

    def with_mark(self, mark: Mark) -> "TermMarks":
        """Add the next mark, and drop the oldest if there are too many."""
        if len(self.marks) < MARKS_MAX:
            return TermMarks(self.since, (*self.marks, mark))
        return TermMarks(self.marks[0].log_index, (*self.marks[1:], mark))

    def encode(self) -> bytes:
        """Encode the marks, for the keyspace and for peers."""
        return _SINCE.pack(self.since) + b"".join(_MARK.pack(*mark) for mark in self.marks)

    @classmethod
    def decode(cls, data: bytes) -> "TermMarks":
        """Decode the marks.

        Raises:
            struct.error: `data` is malformed.
        """
        marks = map(Mark._make, _MARK.iter_unpack(data[_SINCE.size :]))
        return cls(_SINCE.unpack_from(data)[0], tuple(marks))


def load_marks(txn: ReadTxn) -> TermMarks | None:
    """Return the marks up to the applied index; None before cluster version 5."""
    stored = txn.get(Tree.META, _KEY)
    return None if stored is None else TermMarks.decode(stored)


def store_marks(txn: WriteTxn, marks: TermMarks) -> TermMarks:
    """Store the marks, and return them."""
    txn.put(Tree.META, _KEY, marks.encode())
    return marks
