"""Recognizes requests that can be batched, and computes their cost against the quota."""

from collections.abc import Iterable
from typing import Final

from kvstore.apply.fast.planning import plan_txn
from kvstore.apply.requests import single_range_keys
from kvstore.mvcc.fast.plan import PUT, Plan
from kvstore.rpc.kv_checks import PUT_COST_BYTES

_SERIALIZABLE: Final = b"\x38\x01"


def serializable_range_keys(requests: list[bytes]) -> list[bytes] | None:
    """Return the keys of serializable single-key ranges, or None if any request is different."""
    if not requests[0].endswith(_SERIALIZABLE):
        return None
    stripped = [raw[:-2] for raw in requests if raw.endswith(_SERIALIZABLE)]
    return single_range_keys(stripped) if len(stripped) == len(requests) else None


def check_txns(requests: Iterable[bytes], ops_max: int) -> tuple[int, int] | None:
    """Return the quota cost of write transactions, and the most keys that they change.

    Return None if one of them has no plan, is too long or is read-only.
    """
    cost = changes = 0
    for raw in requests:
        plan = plan_txn(raw)
        if plan is None or plan.longest > ops_max or not plan.is_write:
            return None
        cost += cost_of_plan(plan)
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
