"""Writes to the keyspace: many requests in one backend transaction, each at its own revision."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import Final

from kvstore.backend.backend import SLICE, WriteTxn
from kvstore.backend.schema import KEYS, REVISIONS
from kvstore.base.errors import Compacted, FutureRevision
from kvstore.base.key_range import KeyRange
from kvstore.mvcc import meta
from kvstore.mvcc.counts import Counts
from kvstore.mvcc.event import Changes, Event, LazyEvent, Previous
from kvstore.mvcc.fast.batch import WriteBatch
from kvstore.mvcc.history import find_key_value, point_read
from kvstore.mvcc.key_value import encode_key_value, encode_tombstone, key_of
from kvstore.mvcc.layout import (
    ABRIDGED,
    CHUNK_BYTES,
    HEAD_BYTES,
    LIVE,
    SLICE_BYTES,
    TOMBSTONE,
    get_head,
    pack_head,
    pack_history,
    put_head,
    scan_heads,
    unpack_head,
)
from kvstore.mvcc.long_values import abridged
from kvstore.mvcc.range import RangeQuery, RangeResult, RangeSlices, range_slices, run_range
from kvstore.mvcc.revision import encode_revision
from kvstore.mvcc.scan import select
from kvstore.mvcc.selection import Output, Selection
from kvstore.wire.protobuf import encode_varint

_HELD_BYTES_MAX: Final = 512
"""An event holds the previous version up to this size; a longer one is loaded on demand."""


class KeyspaceWriter:
    """Applies requests in sequence; `end_request` separates them.

    Writes cannot be refused: the caller validates a whole request before its first write. Reads see
    the writes made so far. Nothing is visible outside the transaction until it commits and
    `Store.commit` publishes it.
    """

    __slots__ = (
        "_changes",
        "_events",
        "_head_bytes_max",
        "_load",
        "_main",
        "_main_varint",
        "_start",
        "_sub",
        "_txn",
        "changed",
        "compact_revision",
        "counts",
    )

    def __init__(
        self,
        txn: WriteTxn,
        *,
        revision: int,
        compact_revision: int,
        head_bytes_max: int,
        load: Callable[[int, int], bytes | None],
    ) -> None:
        """Heads longer than `head_bytes_max` are abridged.

        `load` returns the committed KeyValue at a main and a sub revision.
        """
        self._load = load
        self._txn = txn
        self._head_bytes_max = head_bytes_max
        self._start = (revision, compact_revision)
        self._main = revision + 1
        self._main_varint = encode_varint(self._main)
        self._sub = 0
        self._events: list[Event | LazyEvent] = []
        self.compact_revision = compact_revision
        self.counts = Counts()
        self.changed: list[tuple[bytes, bytes]] = []
        """The (key, record) of each put and delete, in order."""
        self._changes: list[Iterable[Changes]] = []

    @property
    def revision(self) -> int:
        """The revision as the current request sees it: the new one after its first write."""
        return self._main if self._sub else self._main - 1

    def changes(self) -> Iterator[Changes]:
        """Yield the changes of the ended requests, in revision order; call it only once."""
        for some in self._changes:
            yield from some

    def put(self, key: bytes, value: bytes, lease: int) -> int:
        """Set `key`; return its previous lease, or 0. A long previous value is not read."""
        txn = self._txn
        main = self._main
        sub = self._sub
        head = get_head(txn, key)
        is_long = False
        before: bytes | None = None
        old_main = old_sub = old_lease = 0
        create = main
        version = 1
        if head is not None:
            kind, old_main, old_sub, old_create, old_version, old_lease = unpack_head(head)
            if kind != TOMBSTONE:
                create = old_create
                version = old_version + 1
                before = head[HEAD_BYTES:]
                is_long = kind == ABRIDGED or len(before) > _HELD_BYTES_MAX
            if old_main == main:
                before = find_key_value(txn, old_main, old_sub, main - 1)
        varint = self._main_varint
        create_varint = varint if create == main else encode_varint(create)
        key_value = encode_key_value(key, create_varint, varint, version, value, lease)
        new_head = abridged(
            pack_head(LIVE, main, sub, create, version, lease) + key_value, self._head_bytes_max
        )
        put_head(txn, key, new_head)
        record = pack_history(LIVE, old_main, old_sub) + key_value
        txn.append(REVISIONS, encode_revision(main, sub), record)
        self.changed.append((key, record))
        is_create = create == main
        if is_long and old_main != main:
            replaced = (old_main, old_sub)
            self._events.append(LazyEvent(key, key_value, replaced, self._load, is_delete=False))
        else:
            previous = None if is_create else before
            self._events.append(Event(False, key, key_value, previous, is_create))  # noqa: FBT003
        self._sub = sub + 1
        counts = self.counts
        counts.puts += 1
        counts.put_bytes += len(key) + len(value)
        return old_lease

    def begin_batch(self) -> WriteBatch:
        """Return an empty batch. Nothing else may be written until `store_batch`."""
        assert self._sub == 0, "a request was not ended"
        return WriteBatch(self._txn, self._main - 1, self.counts)

    def store_batch(self, batch: WriteBatch) -> None:
        """Write a batch; the caller passes its `lease_changes` to the lessor."""
        log = batch.log
        assert (log.first, self._sub) == (self._main, 0), "a write bypassed the open batch"
        if not log.records:
            return
        batch.store(self._txn, self._head_bytes_max)
        self._main = batch.revision + 1
        self._main_varint = encode_varint(self._main)
        self.changed += log.records
        self._changes.append(log.changes(self._load))

    def delete_range(self, keys: KeyRange) -> int:
        """Delete the live keys in `keys` without yielding; return their number."""
        return sum([len(some) for some in self.delete_slices(keys)])

    def delete_slices(self, keys: KeyRange) -> Iterator[list[tuple[bytes, int]]]:
        """Delete the live keys of `keys` in slices; yield each key with its lease, in order.

        No long value is read.
        """
        self.counts.deletes += 1
        start, end = keys
        if keys.is_single:
            head = get_head(self._txn, start)
            if head is not None and head[0] != TOMBSTONE:
                yield self._delete([head])
            return
        is_last = False
        while not is_last and not KeyRange(start, end).is_empty:
            heads: list[bytes] = []
            size = 0
            is_last = True
            for some in scan_heads(self._txn, start, end):
                heads += some
                size += sum([len(head) for head in some])
                if len(heads) >= SLICE or size >= SLICE_BYTES:
                    is_last = False
                    break
            if not heads:
                return
            start = key_of(heads[-1], HEAD_BYTES) + b"\x00"
            yield self._delete(heads)

    def delete_each(self, keys: list[bytes]) -> Iterator[list[tuple[bytes, int]]]:
        """Do the same as `delete_slices` for each of these distinct keys, in their order."""
        self.counts.deletes += len(keys)
        has_long_keys = any(len(key) >= CHUNK_BYTES for key in keys)
        done = 0
        while done < len(keys):
            if has_long_keys:
                heads = [get_head(self._txn, keys[done])]
            else:
                heads = next(self._txn.get_slices(KEYS, keys[done:]))
            done += len(heads)
            yield self._delete([head for head in heads if head is not None])

    def get(self, key: bytes) -> Previous | None:
        """Return the live `key`, or None."""
        return point_read(self._txn, key)

    def range(self, query: RangeQuery) -> RangeResult:
        """Execute a range, at a revision that the caller has checked."""
        self.counts.ranges += 1
        return run_range(self._txn, query, self.revision)

    def range_slices(self, query: RangeQuery) -> RangeSlices:
        """Execute a range in slices; nothing may be written between them."""
        self.counts.ranges += 1
        return range_slices(self._txn, query, self.revision)

    def tally(self, keys: KeyRange, selection: Selection) -> Iterator[list[bytes]]:
        """Scan `keys` in slices, for the tallies of `selection`; write nothing in between."""
        self.counts.ranges += 1
        return select(self._txn, keys, selection, Output())

    def as_of_now(self, query: RangeQuery) -> RangeQuery:
        """Return a query that gives, in a later view, the result that `query` would give now."""
        if query.revision > 0:
            return query
        if self._sub:
            return replace(query, revision=self._main, changes_seen=self._sub)
        return replace(query, revision=self._main - 1)

    def compact(self, revision: int) -> None:
        """Make all revisions below `revision` unreadable; `Store.removal` frees their space.

        Raises:
            Compacted, FutureRevision: `revision` is already compacted, or in the future.
        """
        if revision <= self.compact_revision:
            raise Compacted(self.compact_revision)
        if revision > self.revision:
            raise FutureRevision
        self.compact_revision = revision
        meta.put(self._txn, meta.COMPACT_REVISION, revision)

    def end_request(self) -> int:
        """End a request: its changes become one revision. Return the store's revision."""
        if self._sub:
            self._changes.append([(self._main, self._events)])
            self._events = []
            self._main += 1
            self._main_varint = encode_varint(self._main)
            self._sub = 0
        return self._main - 1

    def finish(self) -> None:
        """Store the new revision. Call this before committing the transaction."""
        assert self._sub == 0, "a request was not ended"
        if self.revision != self._start[0]:
            meta.put(self._txn, meta.REVISION, self.revision)

    def _delete(self, heads: list[bytes]) -> list[tuple[bytes, int]]:
        """Delete the live keys with these heads, which may be abridged; return them with leases."""
        txn, main = self._txn, self._main
        deleted: list[tuple[bytes, int]] = []
        new_heads: list[tuple[bytes, bytes]] = []
        records: list[tuple[bytes, bytes]] = []
        for head in heads:
            kind, old_main, old_sub, _create, _version, lease = unpack_head(head)
            if kind == TOMBSTONE:
                continue
            key = key_of(head, HEAD_BYTES)
            key_value = encode_tombstone(key, self._main_varint)
            event: Event | LazyEvent
            if old_main == main:
                committed = find_key_value(txn, old_main, old_sub, main - 1)
                event = Event(True, key, key_value, committed, False)  # noqa: FBT003
            elif kind == ABRIDGED or len(head) - HEAD_BYTES > _HELD_BYTES_MAX:
                event = LazyEvent(key, key_value, (old_main, old_sub), self._load, is_delete=True)
            else:
                event = Event(True, key, key_value, head[HEAD_BYTES:], False)  # noqa: FBT003
            new_head = pack_head(TOMBSTONE, main, self._sub, 0, 0, 0) + key_value
            if len(key) < CHUNK_BYTES:
                new_heads.append((key, new_head))
            else:
                put_head(txn, key, new_head)
            record = pack_history(TOMBSTONE, old_main, old_sub) + key_value
            records.append((encode_revision(main, self._sub), record))
            self.changed.append((key, record))
            self._events.append(event)
            self._sub += 1
            deleted.append((key, lease))
        if new_heads:
            txn.put_many(KEYS, new_heads)
        if records:
            txn.append_many(REVISIONS, records)
        return deleted
