"""Recognises requests that are handled together, and says what they may add to the keyspace."""

from collections.abc import Iterable
from typing import Final

from kvstore.apply.fast.planning import plan_put, plan_txn
from kvstore.apply.requests import plain_range_keys
from kvstore.mvcc.fast.plan import PUT, Plan
from kvstore.rpc.kv_checks import PUT_COST_BYTES

_SERIALIZABLE: Final = b"\x38\x01"


def plain_serializable_keys(requests: list[bytes]) -> list[bytes] | None:
    """Return the keys of serializable ranges if none has another field, else None."""
    if not requests[0].endswith(_SERIALIZABLE):
        return None
    plain = [raw[:-2] for raw in requests if raw.endswith(_SERIALIZABLE)]
    return plain_range_keys(plain) if len(plain) == len(requests) else None


def planned_txns(requests: Iterable[bytes], ops_max: int) -> tuple[list[Plan], int] | None:
    """Return the plans of transactions that nothing refuses, and the bytes that they may add.

    None: one has no plan, or changes nothing, so that somebody has to look at it.
    """
    plans, cost = [], 0
    for raw in requests:
        plan = plan_txn(raw)
        if plan is None or plan.longest > ops_max or not plan.changes:
            return None
        plans.append(plan)
        cost += cost_of_plan(plan)
    return plans, cost


def cost_of_planned_puts(requests: Iterable[bytes]) -> int | None:
    """Return the bytes that puts may add to the keyspace; None if one has no plan."""
    cost = 0
    for raw in requests:
        plan = plan_put(raw)
        if plan is None:
            return None
        cost += cost_of_plan(plan)
    return cost


def cost_of_plan(plan: Plan) -> int:
    """Return the bytes that the costlier branch may add."""
    costlier = 0
    for steps in (plan.steps, plan.otherwise):
        cost = 0
        for step in steps:
            if step.action == PUT:
                cost += PUT_COST_BYTES + step.size
        if cost > costlier:  # noqa: PLR1730 - `max` is a call more for each write
            costlier = cost
    return costlier
