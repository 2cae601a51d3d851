"""Physically removes compacted records, in slices.

After a compaction at C, only each key's latest version at or below C is still readable. So a record
is garbage if a record at or below C refers to it as its previous version, or if it is a tombstone
below C. Everything at revision C itself stays, because a watcher that starts at C must see all of
it.

Removal alternates between two phases. It scans REVISIONS in ascending order and collects a bounded
amount of garbage. Then it deletes that garbage in revision order, so that few pages are copied. A
record is therefore deleted only after its previous version, and a crash cannot leave part of a
chain unreachable for the scan. The scan's progress is stored after each round, and a restart
resumes at that revision, inclusive.
"""

import struct
from heapq import heappop, heappush
from typing import Final

from kvstore.backend.backend import Reader, WriteTxn
from kvstore.backend.schema import REVISIONS, Tree
from kvstore.mvcc import meta
from kvstore.mvcc.key_value import key_of
from kvstore.mvcc.layout import (
    CHUNK_BYTES,
    HEAD,
    HISTORY,
    HISTORY_BYTES,
    LIVE,
    delete_head,
    get_head,
)
from kvstore.mvcc.revision import NEVER_COMPACTED, Revision, encode_revision

_GARBAGE_MAX: Final = 1 << 17
"""Records that one round collects: 8 MB of memory."""
_BYTES_PER_RECORD: Final = 4096
"""A long record counts as several, because reading it copies its value."""
_PLACE_BYTES: Final = len(encode_revision(0, 0))
_TOMBSTONE_MARK: Final = b"t"
"""Marks a tombstone in the garbage heap, because its key may have to be deleted with it."""

_OLD_PROGRESS: Final = struct.Struct(">qQQQQ")
"""The format of `meta.REMOVAL`, written by earlier releases that walked down each key's chain.

The last two numbers are the next record of the chain that was being deleted, or 0.
"""


class Removal:
    """Removes the garbage of one keyspace. Each step's transaction must be committed."""

    def __init__(self, garbage_max: int = _GARBAGE_MAX) -> None:
        self._garbage_max = garbage_max
        self._target = NEVER_COMPACTED
        self._next: bytes | None = None
        """The key at which the scan resumes; None once it has passed the target."""
        self._garbage: list[bytes] = []
        """A heap of REVISIONS keys."""
        self._is_deleting = False

    def step(self, txn: WriteTxn, records_max: int) -> bool:
        """Process about `records_max` records; return whether all garbage is gone.

        This does not affect any read, hash or watch at a readable revision.
        """
        if self._next is None and not self._is_deleting:
            if _finish_old_chain(txn, records_max):
                return False
            if not has_garbage(txn):
                return True
            self._target = meta.get(txn, meta.COMPACT_REVISION, NEVER_COMPACTED)
            removed = meta.get(txn, meta.REMOVED_REVISION, NEVER_COMPACTED)
            self._next = encode_revision(max(removed, 0), 0)
        left = records_max
        if not self._is_deleting:
            left = self._collect(txn, left)
        if self._is_deleting:
            self._delete(txn, left)
        return not has_garbage(txn)

    def _collect(self, txn: Reader, left: int) -> int:
        """Scan up to `left` records; return how many more this step may process."""
        assert self._next is not None
        target, garbage = self._target, self._garbage
        for place, record in txn.scan(REVISIONS, self._next, encode_revision(target + 1, 0)):
            if left <= 0 or len(garbage) >= self._garbage_max:
                self._next = place
                self._is_deleting = len(garbage) >= self._garbage_max
                return left
            left -= 1 + len(record) // _BYTES_PER_RECORD
            kind, previous_main, previous_sub = HISTORY.unpack_from(record)
            if 0 < previous_main < target:
                heappush(garbage, encode_revision(previous_main, previous_sub))
            if kind != LIVE and Revision.decode(place).main < target:
                heappush(garbage, place + _TOMBSTONE_MARK)
        self._next, self._is_deleting = None, True
        return left

    def _delete(self, txn: WriteTxn, left: int) -> None:
        garbage = self._garbage
        while garbage and left > 0:
            left -= 1
            place = heappop(garbage)
            if len(place) > _PLACE_BYTES:
                left -= _delete_tombstone(txn, place[:_PLACE_BYTES]) // CHUNK_BYTES
            else:
                txn.delete(REVISIONS, place)
        if garbage:
            return
        self._is_deleting = False
        removed = self._target
        if self._next is not None:
            removed = min(Revision.decode(self._next).main, removed - 1)
        meta.put(txn, meta.REMOVED_REVISION, removed)


def has_garbage(txn: Reader) -> bool:
    """Whether any compacted records remain to be removed."""
    compacted = meta.get(txn, meta.COMPACT_REVISION, NEVER_COMPACTED)
    return meta.get(txn, meta.REMOVED_REVISION, NEVER_COMPACTED) < compacted


def _delete_tombstone(txn: WriteTxn, place: bytes) -> int:
    """Delete a tombstone, and its key if it is the latest version; return the key's length."""
    record = txn.get(REVISIONS, place)
    if record is None:
        return 0  # already deleted as the predecessor of a later version
    txn.delete(REVISIONS, place)
    key = key_of(record[HISTORY_BYTES:])
    head = get_head(txn, key)
    assert head is not None, "a tombstone without a head"
    _kind, main, sub, *_ = HEAD.unpack_from(head)
    if encode_revision(main, sub) == place:
        delete_head(txn, key)
    return len(key)


def _finish_old_chain(txn: WriteTxn, records_max: int) -> bool:
    """Resume deleting a chain that an earlier release cut off; return whether there was one.

    No record refers to the rest of that chain, so the scan would miss it.
    """
    data = txn.get(Tree.META, meta.REMOVAL)
    if data is None:
        return False
    *walk, main, sub = _OLD_PROGRESS.unpack(data)
    for _ in range(records_max):
        record = txn.get(REVISIONS, encode_revision(main, sub))
        if record is None:
            txn.delete(Tree.META, meta.REMOVAL)
            return True
        txn.delete(REVISIONS, encode_revision(main, sub))
        _kind, main, sub = HISTORY.unpack_from(record)
    txn.put(Tree.META, meta.REMOVAL, _OLD_PROGRESS.pack(*walk, main, sub))
    return True
