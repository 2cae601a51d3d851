"""Scans keys in Python. This defines what the kernel's `select` must do, and replaces it."""

from collections.abc import Generator, Iterator
from typing import Final

from kvstore.backend.backend import SLICE, Reader
from kvstore.backend.schema import REVISIONS
from kvstore.base.errors import CorruptKeyspace
from kvstore.base.key_range import KeyRange
from kvstore.mvcc.key_value import decode_key_value, key_of, without_value
from kvstore.mvcc.layout import (
    ABRIDGED,
    HEAD_BYTES,
    HISTORY_BYTES,
    LIVE,
    TOMBSTONE,
    pack_head,
    place_in,
    scan_heads,
    unpack_head,
)
from kvstore.mvcc.revision import encode_revision
from kvstore.mvcc.selection import NOW, RANK_BYTES, Condition, Output, Selection

_REFERENCE: Final = bytes((ABRIDGED,))
"""Begins an item that is a key of REVISIONS. It sorts before the first byte of every KeyValue."""
_LIVE: Final = bytes((LIVE,))
_DELETED: Final = bytes((TOMBSTONE,))
_NOWHERE: Final = encode_revision(0, 0)
_SHORT_RECORD_BYTES: Final = 2048
"""A shorter record is in its leaf, so copying it is cheaper than looking it up again."""
_NO_NUMBERS: Final = bytes(HEAD_BYTES - HISTORY_BYTES)


def select_in_python(
    txn: Reader, keys: KeyRange, selection: Selection, output: Output
) -> Iterator[list[bytes]]:
    """Implement `scan.select`."""
    for stored in scan_heads(txn, keys.start, keys.end, reverse=selection.reverse):
        heads = stored
        if selection.at != NOW:
            heads = yield from _past_heads(txn, stored, selection)
        chosen = _choose([head for head in heads if head[0] != TOMBSTONE], selection)
        items = _items(chosen, keys_only=selection.keys_only)
        if selection.rank:
            ranks = [unpack_head(head)[selection.rank] for head in chosen]
            yield [
                rank.to_bytes(RANK_BYTES) + item for rank, item in zip(ranks, items, strict=True)
            ]
        else:
            for key_values in load(txn, items, keys_only=selection.keys_only):
                if key_values:
                    selection.last_key = key_of(key_values[-1])
                yield output.framed(key_values)
        if selection.has_more and not selection.is_counting:
            return


def load(txn: Reader, items: list[bytes], *, keys_only: bool) -> Iterator[list[bytes]]:
    """Yield the KeyValue of each item, in at least one slice. An item is one, or refers to one.

    Raises:
        CorruptKeyspace: the record of a version is missing.
    """
    if not items or min(items)[0] != ABRIDGED:
        yield items
        return
    missing = [index for index, item in enumerate(items) if item[0] == ABRIDGED]
    done = loaded = 0
    for records in txn.get_slices(REVISIONS, [items[index][1:] for index in missing]):
        indexes = missing[loaded : loaded + len(records)]
        loaded += len(records)
        stop = missing[loaded] if loaded < len(missing) else len(items)
        batch = items[done:stop]
        for index, record in zip(indexes, records, strict=True):
            if record is None:
                raise CorruptKeyspace("a version is missing, though a key refers to it")
            key_value = record[HISTORY_BYTES:]
            batch[index - done] = without_value(key_value) if keys_only else key_value
        done = stop
        yield batch


def _choose(heads: list[bytes], selection: Selection) -> list[bytes]:
    """Tally live heads, and return those that are wanted."""
    selection.counted += len(heads)
    if selection.has_more:
        return []
    for condition in selection.conditions:
        heads = _meeting(heads, condition)
    room = selection.wanted - selection.passed
    selection.passed += min(len(heads), room + 1)
    return heads[:room]


def _meeting(heads: list[bytes], condition: Condition) -> list[bytes]:
    field, low, high, is_inside = condition
    return [head for head in heads if (low <= unpack_head(head)[field] <= high) == is_inside]


def _items(heads: list[bytes], *, keys_only: bool) -> list[bytes]:
    """Return the KeyValue that each head holds, or else a reference to its record."""
    if keys_only:
        return [
            without_value(head[HEAD_BYTES:]) if len(head) > HEAD_BYTES else _reference(head)
            for head in heads
        ]
    return [head[HEAD_BYTES:] if head[0] == LIVE else _reference(head) for head in heads]


def _reference(head: bytes) -> bytes:
    return _REFERENCE + place_in(head)


def _past_heads(
    txn: Reader, stored: list[bytes], selection: Selection
) -> Generator[list[bytes], None, list[bytes]]:
    """Return the heads that the selection sees. Yields empty lists between slices of work.

    The head of a past version with a long value is abridged to its header.
    """
    heads = stored[:]
    too_new = encode_revision(selection.at, selection.changes_seen)
    places = [place_in(head) for head in heads]
    past = [index for index, place in enumerate(places) if place >= too_new]
    # All chains are followed side by side, by the headers of their records.
    unfinished, work = past, 0
    while unfinished:
        headers = _records(txn, [places[index] for index in unfinished], HISTORY_BYTES)
        for index, header in zip(unfinished, headers, strict=True):
            places[index] = _NOWHERE if header is None else place_in(header)
        work += len(unfinished)
        unfinished = [index for index in unfinished if places[index] >= too_new]
        if work >= SLICE:
            work = 0
            yield []
    size = HISTORY_BYTES if selection.has_more else _SHORT_RECORD_BYTES
    records = _records(txn, [places[index] for index in past], size)
    for index, record in zip(past, records, strict=True):
        heads[index] = _head_of(places[index], record, size)
    if (selection.rank or selection.conditions) and not selection.has_more:
        yield from _add_numbers(txn, heads, [index for index in past if heads[index] != _DELETED])
    return heads


def _records(txn: Reader, places: list[bytes], bytes_max: int) -> list[bytes | None]:
    records: list[bytes | None] = []
    for some in txn.get_slices(REVISIONS, places, value_bytes_max=bytes_max):
        records += some
    return records


def _head_of(place: bytes, record: bytes | None, cut_at: int) -> bytes:
    """Return a head for a record that may be cut. Its only numbers are those of its revision."""
    if record is None or record[0] != LIVE:
        return _DELETED
    if len(record) == cut_at:
        return b"".join((_REFERENCE, place[:8], place[12:], _NO_NUMBERS))
    return b"".join((_LIVE, place[:8], place[12:], _NO_NUMBERS, record[HISTORY_BYTES:]))


def _add_numbers(txn: Reader, heads: list[bytes], past: list[int]) -> Iterator[list[bytes]]:
    """Complete the heads at the indexes `past` from their KeyValues."""
    indexes = iter(past)
    items = _items([heads[index] for index in past], keys_only=True)
    for key_values in load(txn, items, keys_only=True) if past else ():
        for key_value in key_values:
            index, kv = next(indexes), decode_key_value(key_value)
            kind, main, sub, _create, _version, _lease = unpack_head(heads[index])
            header = pack_head(kind, main, sub, kv.create_revision, kv.version, kv.lease)
            heads[index] = header + heads[index][HEAD_BYTES:]
        yield []
