"""The batch write path: buffers the puts and deletes of many requests and stores them together.

`KeyspaceWriter.put` and `KeyspaceWriter.delete_range` are the model: a batch stores the same bytes
and produces the same events. It is faster because it reads and writes the head of each key once,
appends all records in one call, and builds events only if a watcher needs them.

Keys must be shorter than `CHUNK_BYTES`, and a request may change each key at most once.
"""

from collections.abc import Callable, Iterator

from kvstore import kernel
from kvstore.backend.backend import Reader, WriteTxn
from kvstore.backend.schema import KEYS, REVISIONS
from kvstore.mvcc.counts import Counts
from kvstore.mvcc.event import Changes, Event, LazyEvent
from kvstore.mvcc.key_value import encode_key_value, encode_tombstone
from kvstore.mvcc.layout import (
    ABRIDGED,
    HEAD_BYTES,
    HISTORY,
    HISTORY_BYTES,
    LIVE,
    TOMBSTONE,
    pack_head,
    pack_history,
    unpack_head,
)
from kvstore.mvcc.long_values import HEAD_BYTES_MAX, abridged, head_of, key_value_of
from kvstore.mvcc.revision import encode_revision
from kvstore.wire.protobuf import encode_varint


class KeyState:
    """The latest version of a key, including the changes buffered in a batch."""

    __slots__ = ("create", "head", "key_value", "lease", "main", "record", "sub", "version")

    def __init__(self, head: bytes | None) -> None:
        self.head = head if head is None else abridged(head, HEAD_BYTES_MAX)
        """The head from before the batch; abridged even in format 1, to bound memory."""
        self.main = self.sub = 0
        """The revision of the latest record, which may be a tombstone."""
        self.create = self.version = self.lease = 0
        """All zero if the key is not live."""
        self.record = b""
        """The latest record if the batch changed the key, otherwise empty."""
        self.key_value: bytes | None = None
        """Cached by `WriteBatch.read`, so that requests that read one long value share it."""
        if head is not None:
            _, self.main, self.sub, self.create, self.version, self.lease = unpack_head(head)


class ChangeLog:
    """The changes of a batch, from which watch events are built on demand."""

    __slots__ = ("first", "old_heads", "records", "writes")

    def __init__(self, first: int) -> None:
        self.first = first
        """The revision of the first change."""
        self.writes: list[int] = []
        """The number of keys that each revision changed."""
        self.records: list[tuple[bytes, bytes]] = []
        """The key and the record of each change."""
        self.old_heads: list[bytes | None] = []
        """The head of each key before the batch, in the order of the keys' first changes."""

    def changes(self, load: Callable[[int, int], bytes | None]) -> Iterator[Changes]:
        """Yield the events of each revision; `load` reads replaced long values on demand."""
        latest: dict[bytes, bytes | None] = {}
        heads, start = iter(self.old_heads), 0
        for index, writes in enumerate(self.writes):
            events: list[Event | LazyEvent] = []
            for key, record in self.records[start : start + writes]:
                is_delete, key_value = record[0] == TOMBSTONE, record[HISTORY_BYTES:]
                head = None if key in latest else next(heads)
                if head is not None and head[0] == ABRIDGED:
                    _kind, main, sub = HISTORY.unpack_from(record)
                    events.append(LazyEvent(key, key_value, (main, sub), load, is_delete=is_delete))
                else:
                    before = head[HEAD_BYTES:] if head and head[0] == LIVE else latest.get(key)
                    events.append(Event(is_delete, key, key_value, before, before is None))
                latest[key] = None if is_delete else key_value
            start += writes
            yield self.first + index, events


class WriteBatch:
    """Buffered changes on top of `txn`, which must not be written before `store`."""

    __slots__ = (
        "_encode_record",
        "_keys",
        "_records",
        "_sub",
        "_txn",
        "counts",
        "lease_changes",
        "loaded_bytes",
        "log",
        "revision",
    )

    def __init__(self, txn: Reader, revision: int, counts: Counts) -> None:
        self.revision = revision
        """The store's revision after the last ended request."""
        self.counts = counts
        self.log = ChangeLog(revision + 1)
        self.lease_changes: list[tuple[bytes, int, int]] = []
        """(key, old lease, new lease) for the caller to pass to the lessor; 0 means no lease."""
        self.loaded_bytes = 0
        """The total size of the KeyValues that `read` has returned."""
        self._txn = txn
        self._encode_record = (
            _encode_record if kernel.native is None else kernel.native.encode_record
        )
        self._sub = 0
        self._keys: dict[bytes, KeyState] = {}
        self._records: list[tuple[bytes, bytes]] = []
        """The new items of REVISIONS."""

    def state(self, key: bytes) -> KeyState:
        """Return the latest version of `key`."""
        state = self._keys.get(key)
        if state is None:
            state = self._keys[key] = KeyState(self._txn.get(KEYS, key))
        return state

    def read(self, key: bytes, *, is_kept: bool) -> bytes | None:
        """Return the KeyValue of `key`, or None if the key is not live.

        `is_kept` means that the caller keeps the result, so later reads can share it at no cost.
        """
        state = self.state(key)
        key_value = state.key_value
        if key_value is None and state.version:
            record = state.record
            key_value = record[HISTORY_BYTES:] if record else key_value_of(self._txn, state.head)
            if is_kept:
                state.key_value = key_value
        if key_value is not None:
            self.loaded_bytes += len(key_value)
        return key_value

    def put(self, key: bytes, value: bytes, lease: int) -> None:
        """Set `key`."""
        state = self.state(key)
        main = self.revision + 1
        if not state.version:
            state.create = main
        state.version += 1
        encode = self._encode_record
        record = encode(key, value, state.main, state.sub, state.create, main, state.version, lease)
        self._append(key, state, record, lease)
        self.counts.puts += 1
        self.counts.put_bytes += len(key) + len(value)

    def delete(self, key: bytes) -> bool:
        """Delete `key`; return whether it was live."""
        self.counts.deletes += 1
        state = self.state(key)
        if not state.version:
            return False
        state.create = state.version = 0
        key_value = encode_tombstone(key, encode_varint(self.revision + 1))
        self._append(key, state, pack_history(TOMBSTONE, state.main, state.sub) + key_value, 0)
        return True

    def end_request(self) -> int:
        """End a request: its changes become one revision. Return the number of changes."""
        writes, self._sub = self._sub, 0
        if writes:
            self.log.writes.append(writes)
            self.revision += 1
        return writes

    def store(self, txn: WriteTxn, head_bytes_max: int) -> None:
        """Write the records and the new heads; heads longer than `head_bytes_max` are abridged."""
        assert self._sub == 0, "a request was not ended"
        encode = _encode_head if kernel.native is None else kernel.native.encode_head
        heads = []
        for key, state in self._keys.items():
            if record := state.record:
                head = encode(
                    key,
                    record,
                    state.main,
                    state.sub,
                    state.create,
                    state.version,
                    state.lease,
                    head_bytes_max,
                )
                heads.append((key, head))
        txn.append_many(REVISIONS, self._records)
        txn.put_many(KEYS, heads)

    def _append(self, key: bytes, state: KeyState, record: bytes, lease: int) -> None:
        if not state.record:
            self.log.old_heads.append(state.head)
        if state.lease != lease:
            self.lease_changes.append((key, state.lease, lease))
        state.record = record
        state.main = main = self.revision + 1
        state.sub = sub = self._sub
        state.lease, state.key_value = lease, None
        self._records.append((encode_revision(main, sub), record))
        self.log.records.append((key, record))
        self._sub = sub + 1


# The models of `kernel/encode.c`


def _encode_record(  # noqa: PLR0913, PLR0917
    key: bytes,
    value: bytes,
    old_main: int,
    old_sub: int,
    create: int,
    main: int,
    version: int,
    lease: int,
    /,
) -> bytes:
    key_value = encode_key_value(
        key, encode_varint(create), encode_varint(main), version, value, lease
    )
    return pack_history(LIVE, old_main, old_sub) + key_value


def _encode_head(  # noqa: PLR0913, PLR0917
    _key: bytes,
    record: bytes,
    main: int,
    sub: int,
    create: int,
    version: int,
    lease: int,
    bytes_max: int,
    /,
) -> bytes:
    return head_of(pack_head(record[0], main, sub, create, version, lease), record, bytes_max)
