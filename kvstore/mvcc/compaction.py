"""Removes the records that compactions made unreadable, in slices.

After a compaction at C only the newest version at or below C of each key can still be read. So a
record is garbage if one at or below C names it as the version before, or if it is a tombstone below
C. Of revision C itself everything stays: a watcher that starts at C must see all of it.

Removal alternates between two phases. It scans REVISIONS upwards and collects a bounded amount of
garbage; then it deletes that in the order of revisions, so that neighbours leave a page together
and few pages are copied. A record thus goes only after the version before it, and no crash can cut
a chain off from the scan. After each round the trees note how far the scan has got, and a restart
goes on from that revision, inclusive.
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
"""A long record counts for several, since reading it copies its value."""
_PLACE_BYTES: Final = len(encode_revision(0, 0))
_TOMBSTONE_MARK: Final = b"t"
"""Follows the place of a tombstone among the garbage: its key may have to go with it."""

_OLD_PROGRESS: Final = struct.Struct(">qQQQQ")
"""`meta.REMOVAL`, which earlier releases write. They walk down each key's chain; the last two
numbers are the next record of the chain that they were deleting, or 0."""


class Removal:
    """Removes the garbage of one keyspace. Each step's transaction must be committed."""

    def __init__(self, garbage_max: int = _GARBAGE_MAX) -> None:
        self._garbage_max = garbage_max
        self._target = NEVER_COMPACTED
        self._next: bytes | None = None
        """Where the scan goes on; None once it has passed the target."""
        self._garbage: list[bytes] = []
        """A heap of places."""
        self._is_deleting = False

    def step(self, txn: WriteTxn, records_max: int) -> bool:
        """Look at about `records_max` records; return whether all garbage is gone.

        No read, hash or watch at a revision that can be read shows the difference.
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
        """Scan up to `left` records; return how many more this step may look at."""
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
    """Whether there is anything for a `Removal` to do."""
    compacted = meta.get(txn, meta.COMPACT_REVISION, NEVER_COMPACTED)
    return meta.get(txn, meta.REMOVED_REVISION, NEVER_COMPACTED) < compacted


def _delete_tombstone(txn: WriteTxn, place: bytes) -> int:
    """Delete a tombstone, and its key if it is that key's newest version; return the key's size."""
    record = txn.get(REVISIONS, place)
    if record is None:
        return 0  # a later version has named it, too
    txn.delete(REVISIONS, place)
    key = key_of(record[HISTORY_BYTES:])
    head = get_head(txn, key)
    assert head is not None, "a tombstone without a head"
    _kind, main, sub, *_ = HEAD.unpack_from(head)
    if encode_revision(main, sub) == place:
        delete_head(txn, key)
    return len(key)


def _finish_old_chain(txn: WriteTxn, records_max: int) -> bool:
    """Go on deleting a chain that an earlier release has cut; return whether there was one.

    No record names its first one any more, so the scan would leave that behind.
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
