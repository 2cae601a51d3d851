"""HashKV: a checksum of the whole keyspace at a revision, identical to etcd's.

It is the CRC-32C of the bucket name followed by each record as etcd stores it, in revision order:
the key `main _ sub`, with `t` appended for a tombstone, and the KeyValue, which for a tombstone
holds only the key. Compacted records are excluded, whether or not they have been physically
removed. Source: etcd's mvcc/hash.go.
"""

from collections.abc import Generator, Iterable, Iterator
from typing import NamedTuple

import google_crc32c

from kvstore.backend.backend import SLICE, Reader
from kvstore.backend.schema import REVISIONS, Tree
from kvstore.base.key_range import KeyRange
from kvstore.mvcc.history import key_values_at
from kvstore.mvcc.key_value import key_field_of, key_of
from kvstore.mvcc.layout import HEAD, HISTORY, HISTORY_BYTES, LIVE, SLICE_BYTES, get_head
from kvstore.mvcc.long_values import items_of_format_1
from kvstore.mvcc.revision import Revision, encode_revision

_BUCKET = b"key"


class HashResult(NamedTuple):
    """Members with the same two revisions have the same `crc`, or one of them is corrupt."""

    crc: int
    compact_revision: int
    hash_revision: int


HashSlices = Generator[None, None, HashResult]
"""Yields between slices of work; returns the result."""


def hash_slices(txn: Reader, *, revision: int, compact_revision: int) -> HashSlices:
    """Hash the keyspace at `revision`, which the caller has checked and resolved.

    A negative revision has no records, and etcd returns the hash of an empty keyspace.
    """
    crc: int = google_crc32c.value(_BUCKET)
    if revision < 0:
        return HashResult(crc, compact_revision, revision)
    # Up to the compact revision, etcd hashes the records that are live at `revision`. If there are
    # none, it hashes all records that the compaction kept.
    kept_at = compact_revision
    for key_values in key_values_at(txn, KeyRange(b"\x00", None), revision):
        if key_values:
            kept_at = revision
            break
        yield
    replaced = yield from _replaced_after(txn, kept_at, compact_revision)
    for records in _slices(txn.scan(REVISIONS, end=encode_revision(revision + 1, 0))):
        pieces: list[bytes] = []
        for place, record in records:
            is_live = record[0] == LIVE
            key_value = record[HISTORY_BYTES:]
            found = Revision.decode(place)
            if found.main > compact_revision or (
                is_live and (place in replaced or _is_head(txn, found, key_of(key_value)))
            ):
                pieces += (place[:8], b"_", place[8:])
                pieces += (key_value,) if is_live else (b"t", key_field_of(key_value))
        crc = google_crc32c.extend(crc, b"".join(pieces))
        yield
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
        for records in _slices(items_of_format_1(txn, tree)):
            crc = google_crc32c.extend(crc, b"".join([key + value for key, value in records]))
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
    if compact_revision <= 0:
        return replaced
    for records in _slices(txn.scan(REVISIONS, encode_revision(at + 1, 0))):
        for _place, record in records:
            _kind, main, sub = HISTORY.unpack_from(record)
            if 0 < main <= compact_revision:
                replaced.add(encode_revision(main, sub))
        yield
    return replaced


def _is_head(txn: Reader, found: Revision, key: bytes) -> bool:
    """Whether `found` is the latest version of `key`."""
    head = get_head(txn, key)
    if head is None:
        return False  # compaction has removed its tombstone, and with it the head
    _kind, main, sub, *_ = HEAD.unpack_from(head)
    return found == (main, sub)


def _slices(records: Iterable[tuple[bytes, bytes]]) -> Iterator[list[tuple[bytes, bytes]]]:
    """Group records into lists of bounded length and size."""
    found: list[tuple[bytes, bytes]] = []
    found_bytes = 0
    for record in records:
        found.append(record)
        found_bytes += len(record[1])
        if len(found) >= SLICE or found_bytes >= SLICE_BYTES:
            yield found
            found, found_bytes = [], 0
    if found:
        yield found
