"""Recognizes requests that can be batched, and computes their cost against the quota."""

from typing import Final

from google.protobuf.message import DecodeError, Message

from kvstore.apply.fast.planning import plan_put, plan_txn
from kvstore.apply.requests import single_range_keys
from kvstore.mvcc.fast.plan import PUT, Plan
from kvstore.rpc.kv_checks import PUT_COST_BYTES
from kvstore.wire.pb import rpc_pb2

_SERIALIZABLE: Final = b"\x38\x01"


def serializable_range_keys(requests: list[bytes]) -> list[bytes] | None:
    """Return the keys of serializable single-key ranges, or None if any request is different."""
    if not requests[0].endswith(_SERIALIZABLE):
        return None
    stripped = [raw[:-2] for raw in requests if raw.endswith(_SERIALIZABLE)]
    return single_range_keys(stripped) if len(stripped) == len(requests) else None


def checked_put_plan(raw: bytes) -> Plan | None:
    """Return the plan of a put, unless the slow path would fail to decode the request."""
    plan = plan_put(raw)
    return plan if plan is not None and _decodes(rpc_pb2.PutRequest, raw) else None


def checked_txn_plan(raw: bytes, ops_max: int) -> Plan | None:
    """Return the plan of a transaction, unless it is too long or the slow path cannot decode it."""
    plan = plan_txn(raw)
    if plan is None or plan.longest > ops_max or not _decodes(rpc_pb2.TxnRequest, raw):
        return None
    return plan


def _decodes(message_type: type[Message], raw: bytes) -> bool:
    # Any request may end up on the slow path at apply, where a decoding error stops the member.
    try:
        message_type.FromString(raw)
    except DecodeError:
        return False
    return True


def cost_of_txns(plans: list[Plan | None]) -> tuple[int, int] | None:
    """Return the quota cost of write transactions, and the most keys that they change.

    Return None if one of them has no valid plan, or has no put: a lack of space must not refuse it
    together with the others.
    """
    cost = changes = 0
    for plan in plans:
        if plan is None or not (added := cost_of_plan(plan)):
            return None
        cost += added
        changes += plan.longest
    return cost, changes


def cost_of_plan(plan: Plan) -> int:
    """Return the most bytes that either branch may add to the keyspace."""
    costlier = 0
    for steps in (plan.steps, plan.otherwise):
        cost = 0
        for step in steps:
            if step.action == PUT:
                cost += PUT_COST_BYTES + len(step.key) + len(step.value)
        costlier = max(costlier, cost)
    return costlier
