"""Decodes puts and transactions that name every key into plans, without the protobuf library.

A `Plan` is much cheaper than decoding and validating a request on the slow path. The member that
receives a request builds its plan in place of validation, and each member builds it again to apply
it. Requests of other shapes take the slow path, as do all that must be refused before they are
proposed.

Fields must be in the order of their numbers, which is how every protobuf library writes them.

This decoder accepts padded length varints that the library rejects. It must keep doing so, because
version 0.1.1 logged and applied such requests; `rpc/fast/requests.py` refuses new ones.
"""

from typing import Final

from kvstore.base.ids import LeaseId
from kvstore.mvcc.fast.plan import DELETE, LEASE, NOT_EQUAL, PUT, READ, VALUE, Condition, Plan, Step
from kvstore.mvcc.layout import CHUNK_BYTES
from kvstore.wire.protobuf import LENGTH_MORE, MalformedProtobuf, decode_varint

_KEY: Final = 0x0A
"""The tag of the key, the first field of every request within a step."""

# Fields of TxnRequest
_COMPARE: Final = 0x0A
_SUCCESS: Final = 0x12
_FAILURE: Final = 0x1A

# Fields of Compare
_RESULT: Final = 0x08
_TARGET: Final = 0x10
_COMPARED: Final = 0x1A
_OPERANDS: Final = b"\x20\x28\x30\x3a\x40"
"""The tag of the operand, by target."""

# Fields of RequestOp
_READ: Final = 0x0A
_PUT: Final = 0x12
_DELETE: Final = 0x1A

# Fields of PutRequest
_VALUE: Final = 0x12
_LEASE: Final = 0x18
_PREVIOUS: Final = 0x20

_SERIALIZABLE: Final = b"\x38\x01"
"""The only RangeRequest field besides the key that a plan supports."""
_DELETE_PREVIOUS: Final = b"\x18\x01"
"""The `prev_kv` field of DeleteRangeRequest."""
_INT64_MAX: Final = 2**63 - 1

_LIST_MAX: Final = 256
"""The most conditions or steps in one list, because a plan is executed without yielding."""
_VALUES_MAX: Final = 16
"""The most conditions or steps in one list that read a value, which may be long."""


class _OtherShape(Exception):
    """The request must take the slow path."""


def plan_txn(raw: bytes) -> Plan | None:
    """Return the plan of a TxnRequest, or None if it must take the slow path."""
    try:
        return _txn(raw)
    except (_OtherShape, IndexError, MalformedProtobuf):
        return None


def plan_put(raw: bytes) -> Plan | None:
    """Return the plan of a PutRequest, or None if it must take the slow path."""
    try:
        return Plan([], [_step(raw, 0, len(raw), _PUT)], [])
    except (_OtherShape, IndexError, MalformedProtobuf):
        return None


def _txn(raw: bytes) -> Plan:
    position, end = 0, len(raw)
    conditions = []
    while position < end and raw[position] == _COMPARE:
        size, start = _length(raw, position + 1)
        position = start + size
        conditions.append(_condition(raw, start, position))
        if len(conditions) > _LIST_MAX:
            raise _OtherShape
    if len(conditions) > _VALUES_MAX and _compared_values(conditions) > _VALUES_MAX:
        raise _OtherShape
    steps, position = _steps(raw, position, _SUCCESS)
    if (
        position < end
        and len(conditions) <= _VALUES_MAX
        and _reads_compared(raw, position, conditions)
    ):
        plan = Plan(conditions, steps, [])
        plan.is_write, plan.reads_compared = _is_write(steps), True
        return plan
    otherwise, position = _steps(raw, position, _FAILURE)
    if position != end:
        raise _OtherShape
    plan = Plan(conditions, steps, otherwise)
    plan.is_write = _is_write(steps) | _is_write(otherwise)
    return plan


def _compared_values(conditions: list[Condition]) -> int:
    return sum([condition.target == VALUE for condition in conditions])


def _returned_values(steps: list[Step]) -> int:
    return sum([step.action == READ or step.wants_previous for step in steps])


def _condition(raw: bytes, position: int, end: int) -> Condition:
    """Decode the Compare at [position, end)."""
    relation = target = 0
    if raw[position] == _RESULT:
        relation = raw[position + 1]
        position += 2
    if raw[position] == _TARGET:
        target = raw[position + 1]
        position += 2
    if relation > NOT_EQUAL or target > LEASE or raw[position] != _COMPARED:
        raise _OtherShape
    size, start = _length(raw, position + 1)
    position = start + size
    if not 0 < size < CHUNK_BYTES or position > end:
        raise _OtherShape
    number, value = 0, b""
    key = raw[start:position]
    if position != end:
        if raw[position] != _OPERANDS[target]:
            raise _OtherShape
        if target == VALUE:
            size, start = _length(raw, position + 1)
            position = start + size
            value = raw[start:position]
        else:
            number, position = decode_varint(raw, position + 1)
        if position != end or number > _INT64_MAX:
            raise _OtherShape
    return Condition(key, target, relation, number, value)


def _reads_compared(raw: bytes, position: int, conditions: list[Condition]) -> bool:
    """Whether the rest of `raw` is a failure branch that only reads each compared key."""
    end = len(raw)
    for condition in conditions:
        if position >= end or raw[position] != _FAILURE:
            return False
        size, kind = _length(raw, position + 1)
        position = kind + size
        size, field = _length(raw, kind + 1)
        if raw[kind] != _READ or field + size != position or raw[field] != _KEY:
            return False
        size, start = _length(raw, field + 1)
        if start + size != position or raw[start:position] != condition.key:
            return False
    return position == end


def _steps(raw: bytes, position: int, branch: int) -> tuple[list[Step], int]:
    """Decode the RequestOps of the field `branch` at `position`; return them and their end."""
    steps = []
    end = len(raw)
    while position < end and raw[position] == branch:
        size, kind = _length(raw, position + 1)
        position = kind + size
        size, start = _length(raw, kind + 1)
        if start + size != position or position > end:
            raise _OtherShape
        steps.append(_step(raw, start, position, raw[kind]))
        if len(steps) > _LIST_MAX:
            raise _OtherShape
    if len(steps) > _VALUES_MAX and _returned_values(steps) > _VALUES_MAX:
        raise _OtherShape
    return steps, position


def _step(raw: bytes, position: int, end: int, kind: int) -> Step:
    """Decode the request at [position, end); `kind` is its tag in RequestOp."""
    size, start = _length(raw, position + 1)
    key_end = start + size
    if raw[position] != _KEY or not 0 < size < CHUNK_BYTES or key_end > end:
        raise _OtherShape
    key = raw[start:key_end]
    if kind == _READ:
        step = Step(READ, key, False)  # noqa: FBT003
        if key_end != end:
            if raw[key_end:end] != _SERIALIZABLE:
                raise _OtherShape
            step.is_serializable = True
        return step
    if kind == _DELETE:
        wants_previous = key_end != end
        if wants_previous and raw[key_end:end] != _DELETE_PREVIOUS:
            raise _OtherShape
        return Step(DELETE, key, wants_previous)
    if kind != _PUT:
        raise _OtherShape
    return _put(raw, key_end, end, key)


def _put(raw: bytes, position: int, end: int, key: bytes) -> Step:
    """Decode the fields of a PutRequest that follow its key, at [position, end)."""
    step = Step(PUT, key, False)  # noqa: FBT003
    if position < end and raw[position] == _VALUE:
        size, start = _length(raw, position + 1)
        position = start + size
        step.value = raw[start:position]
    if position < end and raw[position] == _LEASE:
        lease, position = decode_varint(raw, position + 1)
        if lease > _INT64_MAX:
            raise _OtherShape
        step.lease = LeaseId(lease)
    if position < end and raw[position] == _PREVIOUS:
        step.wants_previous = raw[position + 1] == 1
        position += 2
        if not step.wants_previous:
            raise _OtherShape
    if position != end:
        raise _OtherShape
    return step


def _length(raw: bytes, position: int) -> tuple[int, int]:
    """Decode a length like `decode_varint`, but faster if it has one or two bytes."""
    low = raw[position]
    if low < LENGTH_MORE:
        return low, position + 1
    high = raw[position + 1]
    if high < LENGTH_MORE:
        return low - LENGTH_MORE + high * LENGTH_MORE, position + 2
    return decode_varint(raw, position)


def _is_write(steps: list[Step]) -> bool:
    """Whether a step puts or deletes; raise `_OtherShape` if a key is changed twice."""
    if len(steps) == 1:
        return steps[0].action != READ
    changed = [step.key for step in steps if step.action != READ]
    if len(changed) > 1 and len(set(changed)) < len(changed):
        raise _OtherShape
    return bool(changed)
