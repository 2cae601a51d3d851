"""HashKV: a checksum of the whole keyspace at a revision, identical to etcd's.

It is the CRC-32C of the bucket name followed by each record as etcd stores it, in revision order:
the key `main _ sub`, with `t` appended for a tombstone, and the KeyValue, which for a tombstone
holds only the key. Compacted records are excluded, whether or not they have been physically
removed. Source: etcd's mvcc/hash.go.
"""

from collections.abc import Generator
from functools import partial
from heapq import merge
from itertools import islice
from typing import NamedTuple

import google_crc32c

from kvstore.backend.backend import WHOLE, Reader
from kvstore.backend.schema import KEYS, REVISIONS, Tree
from kvstore.backend.slices import record_slices
from kvstore.base.key_range import KeyRange
from kvstore.mvcc.handoff import Handoff, KernelCalls
from kvstore.mvcc.key_value import key_field_of, key_of
from kvstore.mvcc.layout import HISTORY_BYTES, LIVE, get_head, place_in
from kvstore.mvcc.long_values import items_of_format_1
from kvstore.mvcc.revision import encode_revision
from kvstore.mvcc.scan import select
from kvstore.mvcc.selection import Output, Selection

_BUCKET = b"key"
_RUN = 2048


class HashResult(NamedTuple):
    """Members with the same two revisions have the same `crc`, or one of them is corrupt."""

    crc: int
    compact_revision: int
    hash_revision: int


HashSlices = Generator[None, None, HashResult]
"""Yields between slices of work; returns the result."""


def hash_slices(
    txn: Reader, *, revision: int, compact_revision: int, handoff: Handoff | None = None
) -> HashSlices:
    """Hash the keyspace at `revision`, which the caller has checked and resolved.

    A negative revision has no records, and etcd returns the hash of an empty keyspace.
    """
    crc: int = google_crc32c.value(_BUCKET)
    if revision < 0:
        return HashResult(crc, compact_revision, revision)
    replaced: set[bytes] = set()
    if compact_revision > 0:
        # Up to the compact revision, etcd hashes the records that are live at `revision`. If there
        # are none, it hashes all records that the compaction kept.
        live = Selection(revision)
        live.wanted, live.is_counting = 0, False
        for _ in select(txn, KeyRange(b"\x00", None), live, Output()):
            yield
        kept_at = revision if live.counted else compact_revision
        replaced = yield from _replaced_after(txn, kept_at, compact_revision)
    end, compacted = encode_revision(revision + 1, 0), max(compact_revision, 0)
    if txn.kernel_tree(REVISIONS) is None:
        crc = yield from _hash_in_python(txn, crc, end, compacted, replaced)
    else:
        crc = yield from _hash_in_kernel(txn, crc, end, compacted, replaced, handoff)
    return HashResult(crc, compact_revision, revision)


def hash_all(txn: Reader) -> Generator[None, None, int]:
    """Hash every tree except META; equal on members that have applied the same entries.

    Unlike `hash_slices`, this also reflects physical differences, such as a removal in progress.
    """
    crc = 0
    for tree in Tree:
        if tree is Tree.META:
            continue
        crc = google_crc32c.extend(crc, tree.value)
        for keys, values in record_slices(items_of_format_1(txn, tree), WHOLE):
            records = [key + value for key, value in zip(keys, values, strict=True)]
            crc = google_crc32c.extend(crc, b"".join(records))
            yield
    return crc


def _replaced_after(
    txn: Reader, at: int, compact_revision: int
) -> Generator[None, None, set[bytes]]:
    """Return the REVISIONS keys of versions up to `compact_revision` that were replaced after `at`.

    These and the heads are the latest versions at `at`. Each key has at most one, and a single pass
    over the later records finds them all, however much compacted history is still stored.
    """
    replaced: set[bytes] = set()
    first, stop = encode_revision(1, 0), encode_revision(compact_revision + 1, 0)
    later = encode_revision(at + 1, 0)
    for _places, headers in txn.scan_slices(REVISIONS, later, value_bytes_max=HISTORY_BYTES):
        replaced.update([place for place in map(place_in, headers) if first <= place < stop])
        yield
    return replaced


def _hash_in_python(
    txn: Reader, crc: int, end: bytes, compacted: int, replaced: set[bytes]
) -> Generator[None, None, int]:
    """Extend `crc` by the records below `end`."""
    readable = encode_revision(compacted + 1, 0)
    for places, records in txn.scan_slices(REVISIONS, end=end):
        pieces: list[bytes] = []
        for place, record in zip(places, records, strict=True):
            is_live = record[0] == LIVE
            key_value = record[HISTORY_BYTES:]
            if place >= readable or (
                is_live and (place in replaced or _is_head(txn, place, key_of(key_value)))
            ):
                pieces += (place[:8], b"_", place[8:])
                pieces += (key_value,) if is_live else (b"t", key_field_of(key_value))
        crc = google_crc32c.extend(crc, b"".join(pieces))
        yield
    return crc


def _is_head(txn: Reader, place: bytes, key: bytes) -> bool:
    """Whether `place` is the latest version of `key`."""
    head = get_head(txn, key)  # None if compaction has removed its tombstone
    return head is not None and place_in(head) == place


def _hash_in_kernel(  # noqa: PLR0913, PLR0917
    txn: Reader, crc: int, end: bytes, compacted: int, replaced: set[bytes], handoff: Handoff | None
) -> Generator[None, None, int]:
    """Do the same as `_hash_in_python`."""
    calls = KernelCalls(txn, handoff)
    places = yield from _joined_in_order(replaced)
    start: bytes | None = b""
    while start is not None:
        history, heads = txn.kernel_tree(REVISIONS), txn.kernel_tree(KEYS)
        long_heads = txn.kernel_tree(Tree.LONG_KEYS)
        assert history is not None
        assert heads is not None
        assert long_heads is not None
        trees = (history.state, heads.state, long_heads.state)
        step = partial(history.native.hash, history.file, trees, start, end, compacted, places, crc)
        crc, start = yield from calls.run(history, step, None)
        if not calls.will_pause:
            yield
    return crc


def _joined_in_order(places: set[bytes]) -> Generator[None, None, bytes]:
    """Sort in slices, and empty the set."""
    runs: list[list[bytes]] = []
    while places:
        runs.append(sorted([places.pop() for _ in range(min(len(places), _RUN))]))
        yield
    ordered, pieces = merge(*runs), []
    while piece := b"".join(islice(ordered, _RUN)):
        pieces.append(piece)
        yield
    return b"".join(pieces)
