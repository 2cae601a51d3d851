"""Carries out many requests at once that name each of their keys: most requests do.

Such a request is a *plan*: it compares the newest versions of some keys, and then takes one of two
lists of steps, which put, read and delete keys. The keys of many plans are read from storage
together. Then the plans are carried out in memory, one after the other, and all changes are written
together. The methods of `KeyspaceWriter` for single requests are the model, at several times the
cost.
"""

from collections.abc import Callable, Iterator
from typing import Final

from kvstore.backend.backend import Reader
from kvstore.backend.schema import KEYS
from kvstore.base.ids import LeaseId
from kvstore.mvcc.counts import Counts
from kvstore.mvcc.event import Changes, Event
from kvstore.mvcc.fast.plain_put import NO_PLACE, pack_place, pack_rest
from kvstore.mvcc.key_value import encode_tombstone, value_of
from kvstore.mvcc.layout import HEAD_BYTES, HISTORY_BYTES, LIVE, TOMBSTONE, unpack_head
from kvstore.mvcc.long_values import key_value_at, live_head
from kvstore.mvcc.revision import encode_revision
from kvstore.wire.protobuf import encode_varint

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
_new: Final = tuple.__new__

_ELSEWHERE: Final = b""
"""Stands for the KeyValue of a live key that only REVISIONS has, until somebody needs it."""

_Replaced = tuple[bool, bytes, bytes, bytes | None, bytes, bool]
"""The fields of an `Event`, and after `previous` the place of that version."""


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
        "field",
        "is_serializable",
        "key",
        "lease",
        "lease_field",
        "size",
        "value",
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
        self.field = b""
        """The key as a KeyValue's first field."""
        self.value = b""
        """The value after its length; empty if there is none."""
        self.size = 0
        """Bytes of key and value."""
        self.lease = LeaseId(0)
        self.lease_field = b""
        """The lease as a field of a KeyValue; empty if there is none."""


class Plan:
    """Takes `steps` if all conditions hold, else `otherwise`; neither changes a key twice."""

    __slots__ = ("changes", "conditions", "longest", "otherwise", "steps")

    def __init__(
        self, conditions: list[Condition], steps: list[Step], otherwise: list[Step]
    ) -> None:
        self.conditions = conditions
        self.steps = steps
        self.otherwise = otherwise
        self.longest = max(len(conditions), len(steps), len(otherwise))
        """The length of the longest list."""
        self.changes = True
        """Whether a step puts or deletes."""

    @property
    def is_serializable(self) -> bool:
        """Whether a plan that changes nothing may find any state of the keyspace."""
        return all(step.is_serializable for step in self.steps + self.otherwise)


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
        """For each step the KeyValue that it found, if its key was live; it may be empty if the
        answer does not have it."""
        self.is_refused = False
        """Whether nothing was done, because a lease does not exist."""


class Done:
    """The results and changes of many plans."""

    __slots__ = (
        "changed",
        "deletes",
        "heads",
        "leases",
        "main",
        "put_bytes",
        "puts",
        "reads",
        "records",
        "replaced",
        "results",
        "txns",
    )

    def __init__(self, main: int) -> None:
        self.main = main
        """The revision of the next change."""
        self.results: list[Result] = []
        self.replaced: list[tuple[int, list[_Replaced]]] = []
        """By revision, what is told to watchers."""
        self.records: list[tuple[bytes, bytes]] = []
        """The new records of REVISIONS, with their places."""
        self.heads: list[tuple[bytes, bytes]] = []
        """The new head of each key that was changed."""
        self.changed: list[tuple[bytes, bytes]] = []
        """The newest record of each."""
        self.leases: list[tuple[bytes, int, int]] = []
        """Each key whose lease changed, with the old and the new lease; 0 is none."""
        self.puts = self.put_bytes = self.reads = self.deletes = self.txns = 0

    def changes(self, txn: Reader) -> Iterator[Changes]:
        """Yield the changes for watchers; `txn` has the long values that were replaced."""
        for main, replaced in self.replaced:
            events = []
            for is_delete, key, key_value, previous, place, is_create in replaced:
                before = key_value_at(txn, place) if previous == _ELSEWHERE else previous
                events.append(_new(Event, (is_delete, key, key_value, before, is_create)))
            yield main, events

    def count(self, counts: Counts) -> None:
        """Add the operations to `counts`."""
        counts.puts += self.puts
        counts.put_bytes += self.put_bytes
        counts.ranges += self.reads
        counts.deletes += self.deletes
        counts.txns += self.txns


class _Version:
    """The newest version of a key; zeros and None if it is not live.

    `key_value` may be `_ELSEWHERE`.
    """

    __slots__ = (
        "create",
        "created",
        "key_value",
        "lease",
        "mod",
        "place",
        "record",
        "stored",
        "version",
    )

    def __init__(self, head: bytes | None) -> None:
        self.mod = self.create = self.version = self.lease = 0
        self.key_value: bytes | None = None
        self.place = NO_PLACE
        """The place of its record, as the next record names it."""
        self.created = b""
        """The create revision as a field of its KeyValue, and the tag of the next field."""
        self.stored = b""
        """Its KeyValue if that must still be written, else empty."""
        self.record = b""
        """The record with `stored`."""
        if head is None:
            return
        self.place = head[1:HISTORY_BYTES]
        if head[0] != TOMBSTONE:
            _, self.mod, _, self.create, self.version, self.lease = unpack_head(head)
            self.created = b"\x10%b\x18" % encode_varint(self.create)
            self.key_value = head[HEAD_BYTES:] if head[0] == LIVE else _ELSEWHERE

    def read(self, txn: Reader) -> bytes | None:
        """Return the KeyValue, from REVISIONS if need be."""
        if self.key_value == _ELSEWHERE:
            self.key_value = key_value_at(txn, self.place)
        return self.key_value


def _keys_of(plans: list[Plan]) -> list[bytes]:
    """Return every key that the plans name, once."""
    named: dict[bytes, None] = {}
    for plan in plans:
        for condition in plan.conditions:
            named[condition.key] = None
        for step in plan.steps:
            named[step.key] = None
        for step in plan.otherwise:
            named[step.key] = None
    return list(named)


def carry_out(
    txn: Reader,
    plans: list[Plan],
    main: int,
    has_lease: Callable[[LeaseId], bool],
    head_bytes_max: int,
) -> Done:
    """Carry out `plans` on what `txn` has; the first that changes something does so at `main`.

    New heads longer than `head_bytes_max` are abridged. The caller stores the changes.
    """
    keys = _keys_of(plans)
    heads = txn.get_many(KEYS, keys)
    newest = {key: _Version(heads[index]) for index, key in enumerate(keys)}
    done = Done(main)
    for plan in plans:
        succeeded = True
        for condition in plan.conditions:
            if not _holds(condition, newest[condition.key], txn):
                succeeded = False
                break
        steps = plan.steps if succeeded else plan.otherwise
        result = Result(succeeded, steps, done.main - 1)
        done.results.append(result)
        for step in steps:
            if step.lease and not has_lease(step.lease):
                result.is_refused = True
                break
        else:
            _take(steps, newest, txn, result, done)
    for key, version in newest.items():
        if version.stored:
            fields = version.place + pack_rest(version.create, version.version, version.lease)
            if version.key_value is None:
                head = b"".join((_TOMBSTONE, fields, version.stored))
            else:
                head = live_head(fields, version.stored, head_bytes_max)
            done.heads.append((key, head))
            done.changed.append((key, version.record))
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
            actual = newest.mod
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


def _take(
    steps: list[Step], newest: dict[bytes, _Version], txn: Reader, result: Result, done: Done
) -> None:
    """Take the steps of one plan; note their effects in `result` and `done`."""
    main = done.main
    mod = encode_varint(main)
    replaced: list[_Replaced] = []
    for step in steps:
        key = step.key
        version = newest[key]
        before = version.key_value
        if before == _ELSEWHERE and (step.wants_previous or step.action == READ):
            before = version.read(txn)
        place = version.place
        result.found.append(before)
        if step.action == READ:
            done.reads += 1
            continue
        if step.action == DELETE:
            done.deletes += 1
            if before is None:
                continue
            kind, stored = _TOMBSTONE, encode_tombstone(key, mod)
            replaced.append((True, key, stored, before, place, False))
            version.mod = version.create = version.version = 0
            version.key_value = None
        else:
            done.puts += 1
            done.put_bytes += step.size
            is_create = not version.version
            if is_create:
                version.create, version.created = main, b"\x10%b\x18" % mod
            version.mod = main
            version.version += 1
            kind = _LIVE
            version.key_value = stored = b"%b%b%b\x20%b%b%b%b" % (
                step.field,
                version.created,
                mod,
                encode_varint(version.version),
                b"\x2a" if step.value else b"",
                step.value,
                step.lease_field,
            )
            replaced.append((False, key, stored, before, place, is_create))
        if version.lease != step.lease:
            done.leases.append((key, version.lease, step.lease))
            version.lease = step.lease
        sub = len(replaced) - 1
        version.record = record = b"%b%b%b" % (kind, place, stored)
        done.records.append((encode_revision(main, sub), record))
        version.place = pack_place(main, sub)
        version.stored = stored
    if len(steps) > 1:
        done.txns += 1
    if replaced:
        done.replaced.append((main, replaced))
        result.revision = main
        done.main = main + 1
    result.writes = len(replaced)
