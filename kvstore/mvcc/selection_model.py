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
"""Begins an item that is a key of REVISIONS. No KeyValue begins with it."""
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
        items = [_item(head, keys_only=selection.keys_only) for head in chosen]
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
    missing = [index for index, item in enumerate(items) if item[0] == ABRIDGED]
    done = loaded = 0
    for records in txn.get_slices(REVISIONS, [items[index][1:] for index in missing]):
        indexes = missing[loaded : loaded + len(records)]
        loaded += len(records)
        stop = missing[loaded] if loaded < len(missing) else len(items)
        found = items[done:stop]
        for index, record in zip(indexes, records, strict=True):
            if record is None:
                raise CorruptKeyspace("a version is missing, though a key refers to it")
            key_value = record[HISTORY_BYTES:]
            found[index - done] = without_value(key_value) if keys_only else key_value
        done = stop
        yield found
    if not missing:
        yield items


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


def _item(head: bytes, *, keys_only: bool) -> bytes:
    if head[0] == LIVE:
        return without_value(head[HEAD_BYTES:]) if keys_only else head[HEAD_BYTES:]
    if keys_only and len(head) > HEAD_BYTES:
        return head[HEAD_BYTES:]
    return _REFERENCE + place_in(head)


def _past_heads(
    txn: Reader, stored: list[bytes], selection: Selection
) -> Generator[list[bytes], None, list[bytes]]:
    """Return the heads that the selection sees. Yields empty lists between slices of work.

    The head of a past version is abridged to its header. All chains are followed side by side, by
    the headers of their records.
    """
    heads = stored[:]
    too_new = encode_revision(selection.at, selection.changes_seen)
    # For each unfinished chain: the index of its head, and the header that names its next record.
    chains = [(index, head) for index, head in enumerate(heads) if place_in(head) >= too_new]
    past: list[int] = []
    work = 0
    while chains:
        places = [place_in(header) for _, header in chains]
        records: list[bytes | None] = []
        for some in txn.get_slices(REVISIONS, places, value_bytes_max=HISTORY_BYTES):
            records += some
        followed, chains = chains, []
        for (index, header), place, record in zip(followed, places, records, strict=True):
            if record is not None and place >= too_new:
                chains.append((index, record))
            elif record is not None and record[0] == LIVE:
                heads[index] = _REFERENCE + header[1:HISTORY_BYTES] + _NO_NUMBERS
                past.append(index)
            else:
                heads[index] = bytes((TOMBSTONE,))
        work += len(places)
        if work >= SLICE:
            work = 0
            yield []
    if (selection.rank or selection.conditions) and not selection.has_more:
        yield from _add_numbers(txn, heads, past)
    return heads


def _add_numbers(txn: Reader, heads: list[bytes], past: list[int]) -> Iterator[list[bytes]]:
    """Complete the heads at the indexes `past` from their KeyValues."""
    indexes = iter(past)
    items = [_REFERENCE + place_in(heads[index]) for index in past]
    for key_values in load(txn, items, keys_only=True) if past else ():
        for key_value in key_values:
            index, found = next(indexes), decode_key_value(key_value)
            _kind, main, sub, _create, _version, _lease = unpack_head(heads[index])
            header = pack_head(
                ABRIDGED, main, sub, found.create_revision, found.version, found.lease
            )
            heads[index] = header + key_value
        yield []
