"""Stores who made each revision, in pages of `PAGE_REVISIONS` revisions in the META tree.

    key  := "who/" number of the page (u64, big endian)
    page := run*
    run  := offset (u8) index (u8) [length (u8) author]

A run lasts from the revision at its offset until the next run, or the end of the page. So the
writes of a single author cost one record per page. `index` numbers the page's distinct authors,
each of which follows its first run. Revisions before the first run have no known author.

An author is UTF-8 text: a letter for its kind, and a name. The empty text means unknown.
"""

from collections.abc import Iterator
from typing import Final

from kvstore.backend.backend import Reader, WriteTxn
from kvstore.backend.schema import REVISIONS, Tree
from kvstore.mvcc.revision import encode_revision, mains_of

UNKNOWN: Final = ""
USER: Final = "u"
ADDRESS: Final = "a"
LEASE_EXPIRY: Final = "e"

PREFIX: Final = b"who/"
PAGE_REVISIONS: Final = 64
AUTHOR_BYTES_MAX: Final = 128
"""A longer author is cut, and ends with an ellipsis."""
_ELLIPSIS: Final = "\N{HORIZONTAL ELLIPSIS}"

_RECORDS_PER_VISIT: Final = 32
"""Removing this many records pays for a visit to one page that stays: twice as many as are new."""
_VISITS_MIN: Final = 8
_VISIT_COST: Final = 8
"""A visit takes about as long as the removal of this many records."""


class _Page:
    """A page that is being built."""

    __slots__ = ("_indexes", "encoded", "last")

    def __init__(self) -> None:
        self.encoded = b""
        self.last = UNKNOWN
        self._indexes: dict[str, int] = {}

    def add(self, offset: int, author: str) -> None:
        """Let `author`, which `shortened` has returned, hold from `offset` on."""
        if author == self.last:
            return
        self.last = author
        index = self._indexes.get(author)
        if index is None:
            index = self._indexes[author] = len(self._indexes)
            name = author.encode()
            self.encoded += b"%c%c%c%b" % (offset, index, len(name), name)
        else:
            self.encoded += b"%c%c" % (offset, index)


class AuthorLog:
    """Records the authors of new revisions. It caches the newest page, so it outlives no abort."""

    __slots__ = ("_is_changed", "_number", "_page")

    def __init__(self) -> None:
        self._number = -1
        self._page = _Page()
        self._is_changed = False

    def record(self, txn: WriteTxn, first: int, last: int, author: str) -> None:
        """Record the author of the revisions `first` to `last`, which follow all recorded ones."""
        if author == self._page.last and last // PAGE_REVISIONS == self._number:
            return
        author = shortened(author)
        while first <= last:
            number = first // PAGE_REVISIONS
            if number != self._number:
                self._open(txn, number)
            if author != self._page.last:
                self._page.add(first % PAGE_REVISIONS, author)
                self._is_changed = True
            first = (number + 1) * PAGE_REVISIONS

    def flush(self, txn: WriteTxn) -> None:
        """Store what was recorded. Call this before committing the transaction."""
        if self._is_changed:
            self._is_changed = False
            txn.put(Tree.META, _key(self._number), self._page.encoded)

    def _open(self, txn: WriteTxn, number: int) -> None:
        self.flush(txn)
        self._number, self._page = number, _Page()
        for offset, author in _runs(txn.get(Tree.META, _key(number)) or b""):
            self._page.add(offset, author)


def shortened(author: str) -> str:
    """Return an author as it is stored."""
    encoded = author.encode()
    if len(encoded) <= AUTHOR_BYTES_MAX:
        return author
    kept_bytes = AUTHOR_BYTES_MAX - len(_ELLIPSIS.encode())
    return encoded[:kept_bytes].decode(errors="ignore") + _ELLIPSIS


def author_of(txn: Reader, revision: int) -> str:
    """Return the author of a revision. It must have a record in REVISIONS, or this is arbitrary."""
    page = txn.get(Tree.META, _key(revision // PAGE_REVISIONS))
    return _author_at(_runs(page or b""), revision % PAGE_REVISIONS)


class Sweep:
    """Drops the authors of revisions whose last record a removal has deleted.

    Those lie all over the compacted history, and looking each up would slow the removal down. So
    the sweep goes round the compacted pages, and each removal advances it in proportion to its own
    work. Pages that turn out to be garbage are deleted without counting.
    """

    __slots__ = ("_credit", "_may_wrap", "_next")

    def __init__(self) -> None:
        self._next = 0
        self._credit = 0
        """In removed records."""
        self._may_wrap = False

    def allow(self, removed: int) -> None:
        """Pay for the next steps with this many removed records."""
        self._credit = removed + _VISITS_MIN * _RECORDS_PER_VISIT
        self._may_wrap = self._next > 0

    def step(self, txn: WriteTxn, compact_revision: int, records_max: int) -> bool:
        """Work as long as removing `records_max` records takes; return whether all is done."""
        # The page of the compact revision may be the one that `AuthorLog` caches.
        end = max(compact_revision, 0) // PAGE_REVISIONS
        while self._credit > 0:
            record = next(txn.scan(Tree.META, _key(self._next), _key(end)), None)
            if record is None:
                self._next = 0
                if not self._may_wrap:
                    break
                self._may_wrap = False
                continue
            if records_max <= 0:
                return False
            records_max -= _VISIT_COST
            key, page = record
            number = int.from_bytes(key[len(PREFIX) :])
            self._next = number + 1
            pruned = _pruned(txn, number, page)
            if not pruned:
                txn.delete(Tree.META, key)
                continue
            self._credit -= _RECORDS_PER_VISIT
            if len(pruned) < len(page):
                txn.put(Tree.META, key, pruned)
        return True


def _pruned(txn: Reader, number: int, page: bytes) -> bytes:
    """Return the page with only the runs of revisions that still have a record."""
    runs, pruned = _runs(page), _Page()
    start = number * PAGE_REVISIONS
    for revision in _stored_revisions(txn, start + runs[0][0], start + PAGE_REVISIONS):
        if len(runs) == 1:
            return page
        pruned.add(revision - start, _author_at(runs, revision - start))
    return pruned.encoded


def _stored_revisions(txn: Reader, start: int, end: int) -> Iterator[int]:
    """Yield those in [start, end) that have a record; skip the rest of a revision with many."""
    stop = encode_revision(end, 0)
    while start < end:
        slices = txn.scan_slices(REVISIONS, encode_revision(start, 0), stop, value_bytes_max=0)
        records = next(slices, None)
        if records is None:
            return
        for revision in mains_of(records[0]):
            if revision >= start:
                yield revision
                start = revision + 1


def _key(number: int) -> bytes:
    return PREFIX + number.to_bytes(8)


def _runs(page: bytes) -> list[tuple[int, str]]:
    """Decode a page into (offset, author)."""
    runs: list[tuple[int, str]] = []
    authors: list[str] = []
    position = 0
    while position < len(page):
        offset, index = page[position], page[position + 1]
        position += 2
        if index == len(authors):
            start = position + 1
            position = start + page[position]
            authors.append(page[start:position].decode())
        runs.append((offset, authors[index]))
    return runs


def _author_at(runs: list[tuple[int, str]], offset: int) -> str:
    latest = UNKNOWN
    for start, author in runs:
        if start > offset:
            break
        latest = author
    return latest
