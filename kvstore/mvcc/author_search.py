"""Finds the author of one change of one key, in slices."""

from typing import Final

from kvstore.backend.backend import SLICE, Reader
from kvstore.backend.schema import REVISIONS
from kvstore.mvcc.authors import UNKNOWN, author_of
from kvstore.mvcc.key_value import key_bytes_of, key_of
from kvstore.mvcc.layout import HISTORY_BYTES, LIVE, get_head, place_in
from kvstore.mvcc.revision import encode_revision, main_of

_KEY_OFFSET_MAX: Final = HISTORY_BYTES + 6
"""A record's key begins here at the latest."""


class AuthorSearch:
    """Answers only if the revision changed the key, and that change can still be read.

    So the right to read one key reveals nothing about the others, and the answer does not depend on
    how far a member has removed compacted records. Each step may use another transaction: records
    never change, and one that has gone in between was compacted.
    """

    __slots__ = ("_key", "_next_change", "_next_version", "_revision")

    def __init__(self, key: bytes, revision: int) -> None:
        self._key = key
        self._revision = revision
        self._next_change = encode_revision(max(revision, 0), 0)
        self._next_version: bytes | None = None

    def step(self, txn: Reader, compact_revision: int) -> str | None:
        """Do one slice of work. Return the author, which may be `UNKNOWN`; None to be continued."""
        if self._revision <= 0 or not self._key:
            return UNKNOWN
        if self._revision >= compact_revision:
            is_change = self._scan_changes(txn)
        else:
            is_change = self._walk_versions(txn, compact_revision)
        if is_change is None:
            return None
        return author_of(txn, self._revision) if is_change else UNKNOWN

    def _scan_changes(self, txn: Reader) -> bool | None:
        """Whether the key is among the changes of the revision."""
        key, end, seen = self._key, encode_revision(self._revision + 1, 0), 0
        for places, records in txn.scan_slices(
            REVISIONS, self._next_change, end, value_bytes_max=_KEY_OFFSET_MAX + len(key)
        ):
            for record in records:
                is_as_long = key_bytes_of(record, HISTORY_BYTES) == len(key)
                if is_as_long and key_of(record, HISTORY_BYTES) == key:
                    return True
            seen += len(places)
            if seen >= SLICE:
                self._next_change = places[-1] + b"\x00"
                return None
        return False

    def _walk_versions(self, txn: Reader, compact_revision: int) -> bool | None:
        """Whether the revision wrote the value that the key had at the compaction."""
        place = self._next_version
        if place is None:
            head = get_head(txn, self._key)
            if head is None:
                return False
            place = place_in(head)
        for _ in range(SLICE // 4):
            (header,) = next(txn.get_slices(REVISIONS, [place], value_bytes_max=HISTORY_BYTES))
            if header is None:
                return False
            if main_of(place, 0) <= compact_revision:
                return main_of(place, 0) == self._revision and header[0] == LIVE
            place = place_in(header)
        self._next_version = place
        return None
