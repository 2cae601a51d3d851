"""Physically removes compacted records, in slices.

After a compaction at C, only each key's latest version at or below C is still readable. So a record
is garbage if a record at or below C refers to it as its previous version, or if it is a tombstone
below C. Everything at revision C itself stays, because a watcher that starts at C must see all of
it.

Removal alternates between two phases. It scans REVISIONS in ascending order and collects a bounded
amount of garbage. Then it deletes that garbage in revision order, so that few pages are copied. A
record is therefore deleted only after its previous version, and a crash cannot leave part of a
chain unreachable for the scan. The scan's progress is stored after each round, and a restart
resumes at that revision, inclusive. A round ends with a part of the sweep of authors.
"""

import struct
from heapq import heappop, heappush
from itertools import chain
from typing import Final

from kvstore.backend.backend import SLICE, Reader, ReadTxn, WriteTxn
from kvstore.backend.schema import KEYS, REVISIONS, Tree
from kvstore.base import failpoint
from kvstore.mvcc import meta
from kvstore.mvcc.authors import Sweep
from kvstore.mvcc.key_value import key_bytes_of, key_of
from kvstore.mvcc.layout import (
    CHUNK_BYTES,
    HEAD_BYTES,
    HISTORY,
    HISTORY_BYTES,
    LIVE,
    delete_head,
    get_head,
    place_in,
)
from kvstore.mvcc.revision import NEVER_COMPACTED, encode_revision, main_of

_GARBAGE_MAX: Final = 1 << 17
"""Records that one round collects: 8 MB of memory."""
_SCANNED_PER_LOADED: Final = 4
"""Scanning is cheaper, and on a saturated member each `read` waits for the event loop."""
_LOADED_PAGES_MAX: Final = 4096
"""Enough for several slices of deletes, which pause during each `read`."""
_PLACE_BYTES: Final = len(encode_revision(0, 0))
_START_BYTES: Final = HISTORY_BYTES + 6
"""The start of a record, up to the length of its key. The scan reads no more."""
_FIRST_PLACE: Final = encode_revision(1, 0)
"""A record without a previous version refers to a revision below this."""
_TOMBSTONE_MARK: Final = b"t"
"""Marks a tombstone in the garbage heap, because its key may have to be deleted with it."""
_LONG_TOMBSTONE_MARK: Final = b"l"
"""Marks one whose key is long, so that deleting it can take many steps through directories."""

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
        self._loaded: list[bytes] = []
        """The lowest of the garbage, in a heap of its own, whose pages are in memory."""
        self._pages: dict[bytes, int] = {}
        """Of the long values among those. Freeing a page counts as much as deleting a record."""
        self.has_written = False
        """Whether `write` was called after the last `read`."""
        self._is_deleting = False
        self._sweep = Sweep()

    def step(self, txn: WriteTxn, records_max: int) -> bool:
        """Process about `records_max` records; return whether all garbage is gone.

        This does not affect any read, hash or watch at a readable revision. A running member calls
        `read` and `write` instead.
        """
        if self._is_idle and not self._begin(txn, records_max):
            return self._is_done(txn)
        left = records_max
        if not self._is_deleting:
            left = self._collect(txn, left)
            self._sweep.allow(len(self._garbage))
        if self._is_deleting:
            self._delete(txn, self._loaded or self._garbage, left)
        return self._is_done(txn)

    @property
    def needs_read(self) -> bool:
        """Whether the next step is `read`, rather than `write`."""
        if self._is_deleting:
            return bool(self._garbage) and not self._loaded
        return self._next is not None

    def read(self, txn: ReadTxn, records_max: int) -> int:
        """Collect garbage, or load the pages of some; return the number of records examined.

        This may run in any thread. `txn` must see each earlier `write`.
        """
        self.has_written = False
        if self._is_deleting:
            self._load(txn, records_max)
            return len(self._loaded)
        scanned_max = _SCANNED_PER_LOADED * records_max
        left = self._collect(txn, scanned_max)
        self._sweep.allow(len(self._garbage))
        return scanned_max - left

    def write(self, txn: WriteTxn, records_max: int) -> bool:
        """Like `step`, but delete only what `read` has loaded."""
        self.has_written = True
        if self._is_idle:
            self._begin(txn, records_max)
        else:
            self._delete(txn, self._loaded, records_max)
            failpoint.hit("removal_after_step")
        return self._is_done(txn)

    @property
    def _is_idle(self) -> bool:
        return self._next is None and not self._is_deleting

    def _is_done(self, txn: Reader) -> bool:
        return self._is_idle and not has_garbage(txn)

    def _begin(self, txn: WriteTxn, records_max: int) -> bool:
        """Start the scan for the latest compaction; return whether that was due."""
        if _finish_old_chain(txn, records_max) or not has_garbage(txn):
            return False
        self._target = meta.get(txn, meta.COMPACT_REVISION, NEVER_COMPACTED)
        removed = meta.get(txn, meta.REMOVED_REVISION, NEVER_COMPACTED)
        self._next = encode_revision(max(removed, 0), 0)
        return True

    def _load(self, txn: ReadTxn, records_max: int) -> None:
        """Load the pages of the next garbage and of its heads."""
        garbage, loaded, pages = self._garbage, self._loaded, 0
        while garbage and len(loaded) < records_max and pages < _LOADED_PAGES_MAX:
            count = min(SLICE, records_max - len(loaded), len(garbage))
            marked = [heappop(garbage) for _ in range(count)]
            counts = txn.load_for_delete(REVISIONS, [place[:_PLACE_BYTES] for place in marked])
            self._pages.update({marked[at]: own for at, own in enumerate(counts) if own > 1})
            pages += sum(counts)
            loaded += marked[: len(counts)]
            for place in marked[len(counts) :]:
                heappush(garbage, place)
        tombstones = [place[:_PLACE_BYTES] for place in loaded if len(place) > _PLACE_BYTES]
        records = chain.from_iterable(txn.get_slices(REVISIONS, tombstones))
        keys = sorted([key_of(record, HISTORY_BYTES)[:CHUNK_BYTES] for record in records if record])
        while keys:
            del keys[: len(txn.load_for_delete(KEYS, keys))]

    def _collect(self, txn: Reader, left: int) -> int:
        """Scan up to `left` records; return how many more this step may process."""
        assert self._next is not None
        target, garbage = self._target, self._garbage
        end, target_start = encode_revision(target + 1, 0), encode_revision(max(target, 0), 0)
        for places, records in txn.scan_slices(
            REVISIONS, self._next, end, value_bytes_max=_START_BYTES
        ):
            for index in range(len(places)):
                place, record = places[index], records[index]
                if len(garbage) >= self._garbage_max:
                    self._next, self._is_deleting = place, True
                    return left - index
                if _FIRST_PLACE <= (previous := place_in(record)) < target_start:
                    heappush(garbage, previous)
                if record[0] != LIVE and place < target_start:
                    is_short = key_bytes_of(record, HISTORY_BYTES) < CHUNK_BYTES
                    heappush(
                        garbage, place + (_TOMBSTONE_MARK if is_short else _LONG_TOMBSTONE_MARK)
                    )
            left -= len(places)
            if left <= 0:
                self._next = places[-1] + b"\x00"
                return left
        self._next, self._is_deleting = None, True
        return left

    def _delete(self, txn: WriteTxn, garbage: list[bytes], left: int) -> None:
        places: list[bytes] = []
        tombstones: list[bytes] = []
        while garbage and left > 0:
            place = heappop(garbage)
            left -= self._pages.pop(place, 1)
            if len(place) == _PLACE_BYTES:
                places.append(place)
            elif place.endswith(_TOMBSTONE_MARK):
                tombstones.append(place[:_PLACE_BYTES])
            else:
                left -= _delete_long_tombstone(txn, place[:_PLACE_BYTES]) // CHUNK_BYTES
        if tombstones:
            places = sorted({*places, *_delete_heads(txn, tombstones)})
        txn.delete_many(REVISIONS, places)
        if garbage or self._garbage or not self._sweep.step(txn, self._target, left):
            return
        self._is_deleting = False
        removed = self._target
        if self._next is not None:
            removed = min(main_of(self._next, 0), removed - 1)
        meta.put(txn, meta.REMOVED_REVISION, removed)


def has_garbage(txn: Reader) -> bool:
    """Whether any compacted records remain to be removed."""
    compacted = meta.get(txn, meta.COMPACT_REVISION, NEVER_COMPACTED)
    return meta.get(txn, meta.REMOVED_REVISION, NEVER_COMPACTED) < compacted


def _delete_heads(txn: WriteTxn, tombstones: list[bytes]) -> list[bytes]:
    """Delete the short keys whose latest versions are these tombstones; return those that exist."""
    places, keys = [], []
    records = chain.from_iterable(txn.get_slices(REVISIONS, tombstones))
    for place, record in zip(tombstones, records, strict=True):
        if record is not None:  # or it was deleted as the predecessor of a later version
            places.append(place)
            keys.append(key_of(record, HISTORY_BYTES))
    heads = list(chain.from_iterable(txn.get_slices(KEYS, keys, value_bytes_max=HEAD_BYTES)))
    txn.delete_many(KEYS, [key for at, key in enumerate(keys) if _is_at(heads[at], places[at])])
    return places


def _is_at(head: bytes | None, place: bytes) -> bool:
    assert head is not None, "a tombstone without a head"
    return place_in(head) == place


def _delete_long_tombstone(txn: WriteTxn, place: bytes) -> int:
    """Delete a tombstone, and its key if it is the latest version; return the key's length."""
    record = txn.get(REVISIONS, place)
    if record is None:
        return 0  # already deleted as the predecessor of a later version
    txn.delete(REVISIONS, place)
    key = key_of(record, HISTORY_BYTES)
    if _is_at(get_head(txn, key), place):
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
