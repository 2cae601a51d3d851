"""Carries out many requests at once that name each of their keys: most requests do.

Such a request is a *plan*: it compares the newest versions of some keys, and then takes one of two
lists of steps, which put, read and delete keys. Many plans are carried out one after the other.
Each key is read from storage once. Its first new head is stored at once, by the cursor that has
found it; all else is written together at the end. The methods of `KeyspaceWriter` for single
requests are the model, at several times the cost.

Few objects outlast this, and a value is in one of them only: by the end of the turn they have left
the processor's cache, and are slow to free.
"""

from collections.abc import Callable, Iterator
from struct import Struct
from typing import Final

from kvstore.backend.backend import Cursor, Reader, WriteTxn
from kvstore.backend.schema import KEYS
from kvstore.base.ids import LeaseId
from kvstore.mvcc.counts import Counts
from kvstore.mvcc.event import Changes, Event, LazyEvent
from kvstore.mvcc.key_value import encode_tombstone, value_of
from kvstore.mvcc.layout import ABRIDGED, HEAD_BYTES, HISTORY, HISTORY_BYTES, LIVE, TOMBSTONE
from kvstore.mvcc.long_values import key_value_of
from kvstore.wire.protobuf import SMALL_VARINTS, encode_varint

READ: Final = 1
PUT: Final = 2
DELETE: Final = 3
"""The actions of steps, with the field numbers of rpc.proto RequestOp."""

VERSION: Final = 0
CREATE: Final = 1
MOD: Final = 2
VALUE: Final = 3
LEASE: Final = 4
"""The compared part of a version: rpc.proto Compare.CompareTarget."""

EQUAL: Final = 0
GREATER: Final = 1
LESS: Final = 2
NOT_EQUAL: Final = 3
"""Its relation to the operand: rpc.proto Compare.CompareResult."""

_LIVE: Final = bytes((LIVE,))
_TOMBSTONE: Final = bytes((TOMBSTONE,))
_ABRIDGED: Final = bytes((ABRIDGED,))
_new: Final = tuple.__new__

# The numbers of a head, in parts: see `layout`.
_NUMBERS: Final = Struct(">xQ4xQQq")
_unpack_numbers: Final[Callable[[bytes], tuple[int, int, int, int]]] = _NUMBERS.unpack_from
"""Return mod revision, create revision, version and lease."""
_pack_main: Final[Callable[[int], bytes]] = Struct(">Q").pack
_pack_sub: Final[Callable[[int], bytes]] = Struct(">I").pack
_pack_version: Final[Callable[[int, int], bytes]] = Struct(">Qq").pack
"""Return version and lease, the last two."""
_CREATE_END: Final = HISTORY_BYTES + 8
_NO_HEAD: Final = bytes(HEAD_BYTES)
_NO_REST: Final = _NO_HEAD[HISTORY_BYTES:]
"""Create revision, version and lease of a tombstone."""
_FEW: Final = 1024
"""Smaller `sub`s, and smaller versions without a lease, are packed in advance."""
_SUBS: Final = [_pack_sub(sub) for sub in range(_FEW)]
_VERSIONS: Final = [_pack_version(version, 0) for version in range(_FEW)]
_EAGER_WRITES_MAX: Final = 16
"""For so few keys, reading the replaced values at once is cheaper than reading them on demand."""
_CURSORS: Final = 4
"""A plan with more keys has to search for some of them again."""


class Condition:
    """A condition on the newest version of a key."""

    __slots__ = ("key", "number", "relation", "target", "value")

    def __init__(self, key: bytes, target: int, relation: int, number: int, value: bytes) -> None:
        """The operand is `value` if values are compared, else `number`."""
        self.key = key
        self.target = target
        self.relation = relation
        self.number = number
        self.value = value


class Step:
    """A read, a put or a delete of one key."""

    __slots__ = (
        "action",
        "is_serializable",
        "key",
        "lease",
        "lease_field",
        "request",
        "size",
        "value_end",
        "value_start",
        "wants_previous",
    )

    def __init__(self, action: int, key: bytes, wants_previous: bool) -> None:  # noqa: FBT001
        self.action = action
        self.key = key
        self.wants_previous = wants_previous
        """Whether the answer has the version before."""
        self.is_serializable = False
        """Of a read that is alone with others: whether any state of the keyspace will do."""
        # Of a put:
        self.request = b""
        self.value_start = self.value_end = 0
        """Where `request` has the value after its length; equal if there is none."""
        self.size = 0
        """Bytes of key and value."""
        self.lease = LeaseId(0)
        self.lease_field = b""
        """The lease as a field of a KeyValue; empty if there is none."""


class Plan:
    """Takes `steps` if all conditions hold, else `otherwise`; neither changes a key twice."""

    __slots__ = ("changes", "conditions", "longest", "otherwise", "reads_compared", "steps")

    def __init__(
        self, conditions: list[Condition], steps: list[Step], otherwise: list[Step]
    ) -> None:
        self.conditions = conditions
        self.steps = steps
        self.otherwise = otherwise
        self.reads_compared = False
        """Whether a failed condition leads to a read of each compared key, as Kubernetes asks.
        Conditions seldom fail, so these steps are not in `otherwise`, but made when needed."""
        self.longest = max(len(conditions), len(steps), len(otherwise))
        """The length of the longest list."""
        self.changes = True
        """Whether a step puts or deletes."""

    @property
    def is_serializable(self) -> bool:
        """Whether a plan that changes nothing may find any state of the keyspace."""
        return all(step.is_serializable for step in self.steps + self.steps_otherwise())

    def steps_otherwise(self) -> list[Step]:
        """Return the steps to take if a condition fails."""
        if self.reads_compared:
            return [Step(READ, one.key, wants_previous=False) for one in self.conditions]
        return self.otherwise


class Result:
    """The result of one plan."""

    __slots__ = ("found", "is_refused", "revision", "steps", "succeeded", "writes")

    def __init__(self, succeeded: bool, steps: list[Step], revision: int) -> None:  # noqa: FBT001
        self.succeeded = succeeded
        """Whether the conditions held."""
        self.steps = steps
        """The steps that were taken."""
        self.revision = revision
        """The store's revision after the plan."""
        self.writes = 0
        """How many keys the plan changed; if any, `revision` is its own."""
        self.found: list[bytes | None] = []
        """For each step the KeyValue that it found, if its key was live; it is empty if the answer
        does not have it."""
        self.is_refused = False
        """Whether nothing was done, because a lease does not exist."""


class Changed:
    """What plans have changed. Events are made of it only if somebody watches."""

    __slots__ = ("first", "heads", "records", "writes")

    def __init__(self, first: int) -> None:
        self.first = first
        """The revision of the first change."""
        self.writes: list[int] = []
        """How many keys each revision changed."""
        self.records: list[tuple[bytes, bytes]] = []
        """The key and the record of each change."""
        self.heads: list[bytes | None] = []
        """The heads that the keys had before, in the order of their first changes."""

    def changes(self, load: Callable[[int, int], bytes | None], txn: Reader) -> Iterator[Changes]:
        """Yield the changes for watchers; `txn` has the long values that were replaced.

        A revision of many changes leaves these to `load`, as `LazyEvent` describes.
        """
        newest: dict[bytes, bytes | None] = {}
        heads, start = iter(self.heads), 0
        for index, writes in enumerate(self.writes):
            events: list[Event | LazyEvent] = []
            for key, record in self.records[start : start + writes]:
                is_delete, key_value = record[0] == TOMBSTONE, record[HISTORY_BYTES:]
                head = None if key in newest else next(heads)
                if writes > _EAGER_WRITES_MAX and head is not None and head[0] == ABRIDGED:
                    _kind, main, sub = HISTORY.unpack_from(record)
                    events.append(LazyEvent(key, key_value, (main, sub), load, is_delete=is_delete))
                else:
                    before = newest.get(key) if head is None else key_value_of(txn, head)
                    events.append(_new(Event, (is_delete, key, key_value, before, before is None)))
                newest[key] = None if is_delete else key_value
            start += writes
            yield self.first + index, events


class Done:
    """The results of many plans, and what has to be stored for them."""

    __slots__ = (
        "changed",
        "deletes",
        "head_bytes_max",
        "heads",
        "leases",
        "main",
        "put_bytes",
        "puts",
        "read_bytes",
        "reads",
        "records",
        "results",
        "txns",
    )

    def __init__(self, main: int, head_bytes_max: int) -> None:
        self.main = main
        """The revision of the next change."""
        self.head_bytes_max = head_bytes_max
        self.results: list[Result] = []
        self.changed = Changed(main)
        self.records: list[tuple[bytes, bytes]] = []
        """The new records of REVISIONS, with their places."""
        self.heads: dict[bytes, bytes] = {}
        """The newest head of each key that was changed more than once."""
        self.leases: list[tuple[bytes, int, int]] = []
        """Each key whose lease changed, with the old and the new lease; 0 is none."""
        self.puts = self.put_bytes = self.reads = self.deletes = self.txns = 0
        self.read_bytes = 0
        """The size of the KeyValues that the results hold."""

    def count(self, counts: Counts) -> None:
        """Add the operations to `counts`."""
        counts.puts += self.puts
        counts.put_bytes += self.put_bytes
        counts.ranges += self.reads
        counts.deletes += self.deletes
        counts.txns += self.txns


class _Revision:
    """The main revision of the next plan that changes something, in the forms that are stored."""

    __slots__ = ("main", "packed", "varint")

    def __init__(self, main: int) -> None:
        self.main = main
        self.packed = _pack_main(main)
        self.varint = encode_varint(main)


class _Version:
    """The newest version of a key."""

    __slots__ = ("create", "cursor", "head", "key_value", "lease", "main", "record", "version")

    def __init__(self, head: bytes | None, cursor: Cursor | None) -> None:
        self.head = head
        self.cursor = cursor
        """The one that has found `head`; None in a view."""
        self.main = 0
        """The revision of its record, which may be a tombstone."""
        self.create = self.version = self.lease = 0
        """Zeros if the key is not live."""
        self.record = b""
        """Its record, if a plan has made it."""
        self.key_value: bytes | None = None
        """Once it was read: many plans may ask for one long value."""
        if head is not None:
            self.main, self.create, self.version, self.lease = _unpack_numbers(head)

    def read(self, txn: Reader) -> bytes | None:
        """Return the KeyValue, or None if the key is not live."""
        if self.key_value is None and self.version:
            record = self.record
            self.key_value = record[HISTORY_BYTES:] if record else key_value_of(txn, self.head)
        return self.key_value

    def change(self, step: Step, at: _Revision, sub: bytes, head_bytes_max: int) -> bytes:
        """Put or delete the key; return its new head, abridged if it is too long.

        Most numbers are copied as bytes: that is cheaper than packing them again.
        """
        head = self.head or _NO_HEAD
        before = head[1:HISTORY_BYTES]
        self.main, self.lease, self.key_value = at.main, step.lease, None
        if step.action == DELETE:
            self.create = self.version = 0
            key_value = encode_tombstone(step.key, at.varint)
            self.record = b"%b%b%b" % (_TOMBSTONE, before, key_value)
            self.head = head = b"%b%b%b%b%b" % (_TOMBSTONE, at.packed, sub, _NO_REST, key_value)
            return head
        if self.version:
            create = head[HISTORY_BYTES:_CREATE_END]
        else:
            self.create, create = at.main, at.packed
        self.version = version = self.version + 1
        start = b"\x0a%b%b\x10%b\x18%b\x20%b" % (
            SMALL_VARINTS[len(step.key)],
            step.key,
            encode_varint(self.create),
            at.varint,
            encode_varint(version),
        )
        value = step.request[step.value_start : step.value_end]
        tag, end = b"\x2a" if value else b"", step.lease_field
        self.record = b"%b%b%b%b%b%b" % (_LIVE, before, start, tag, value, end)
        kind = _LIVE
        if HEAD_BYTES - HISTORY_BYTES + len(self.record) > head_bytes_max:
            kind, tag, value = _ABRIDGED, b"", b""
        is_usual = version < _FEW and not step.lease
        rest = _VERSIONS[version] if is_usual else _pack_version(version, step.lease)
        self.head = head = b"%b%b%b%b%b%b%b%b%b" % (
            kind, at.packed, sub, create, rest, start, tag, value, end
        )  # fmt: skip
        return head


class _Newest:
    """The newest versions of the keys that plans have named."""

    __slots__ = ("_cursors", "_writer", "known", "txn")

    def __init__(self, txn: Reader, writer: WriteTxn | None) -> None:
        self.txn = txn
        self._writer = writer
        self.known: dict[bytes, _Version] = {}
        self._cursors: list[Cursor] = []
        """They take turns, so each of the last keys still has one at its place."""

    def look_up(self, key: bytes) -> _Version:
        """Read the newest version of `key` from storage, and add it to `known`."""
        if self._writer is None:
            version = _Version(self.txn.get(KEYS, key), None)
        else:
            number = len(self.known)
            if number < _CURSORS:
                self._cursors.append(self._writer.cursor(KEYS))
            cursor = self._cursors[number % _CURSORS]
            version = _Version(cursor.get(key), cursor)
        self.known[key] = version
        return version


def carry_out(  # noqa: PLR0913 - only writers name the last
    txn: Reader,
    plans: list[Plan],
    main: int,
    has_lease: Callable[[LeaseId], bool],
    head_bytes_max: int,
    *,
    writer: WriteTxn | None = None,
    read_bytes_max: int = 0,
) -> Done:
    """Carry out `plans` on what `txn` has; the first that changes something does so at `main`.

    New heads longer than `head_bytes_max` are abridged. `writer` is `txn` again, unless no plan
    changes anything. The caller stores the records and heads of the result. Once the results hold
    more than `read_bytes_max`, the remaining plans are left out.
    """
    newest = _Newest(txn, writer)
    done = Done(main, head_bytes_max)
    for plan in plans:
        succeeded = True
        for condition in plan.conditions:
            key = condition.key
            if not _holds(condition, newest.known.get(key) or newest.look_up(key), txn):
                succeeded = False
                break
        steps = plan.steps if succeeded else plan.steps_otherwise()
        result = Result(succeeded, steps, done.main - 1)
        done.results.append(result)
        for step in steps:
            if step.lease and not has_lease(step.lease):
                result.is_refused = True
                break
        else:
            _take(steps, newest, result, done)
        if done.read_bytes > read_bytes_max:
            break
    return done


def _holds(condition: Condition, newest: _Version, txn: Reader) -> bool:
    target, relation = condition.target, condition.relation
    if target == VALUE:
        key_value = newest.read(txn)
        if key_value is None:
            return False  # a missing key has no value at all, so no statement about it is true
        value, wanted = value_of(key_value), condition.value
        order = (value > wanted) - (value < wanted)
    else:
        if target == MOD:
            actual = newest.main if newest.version else 0
        elif target == CREATE:
            actual = newest.create
        elif target == VERSION:
            actual = newest.version
        else:
            actual = newest.lease
        order = (actual > condition.number) - (actual < condition.number)
    if relation == EQUAL:
        return order == 0
    if relation == GREATER:
        return order > 0
    if relation == LESS:
        return order < 0
    return order != 0


def _take(steps: list[Step], newest: _Newest, result: Result, done: Done) -> None:
    """Take the steps of one plan; note their effects in `result` and `done`."""
    main, txn = done.main, newest.txn
    at = _Revision(main)
    sub = 0
    for step in steps:
        key = step.key
        version = newest.known.get(key) or newest.look_up(key)
        if step.action == READ or step.wants_previous:
            found = version.read(txn)
            result.found.append(found)
            done.read_bytes += len(found or b"")
            if step.action == READ:
                done.reads += 1
                continue
        else:
            result.found.append(b"" if version.version else None)
        if step.action == PUT:
            done.puts += 1
            done.put_bytes += step.size
        else:
            done.deletes += 1
            if not version.version:
                continue
        if version.lease != step.lease:
            done.leases.append((key, version.lease, step.lease))
        packed_sub = _SUBS[sub] if sub < _FEW else _pack_sub(sub)
        if version.record:
            done.heads[key] = version.change(step, at, packed_sub, done.head_bytes_max)
        else:
            assert version.cursor is not None, "a change in a view"
            done.changed.heads.append(version.head)
            version.cursor.put(key, version.change(step, at, packed_sub, done.head_bytes_max))
        done.records.append((b"%b\0\0\0\0%b" % (at.packed, packed_sub), version.record))
        done.changed.records.append((key, version.record))
        sub += 1
    if len(steps) > 1:
        done.txns += 1
    if sub:
        done.changed.writes.append(sub)
        result.revision = main
        done.main = main + 1
    result.writes = sub
