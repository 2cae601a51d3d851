"""Plans: decoded transactions that name every key they use, executed in a `WriteBatch`.

A plan compares the latest versions of some keys, and then runs one of two lists of steps. Each step
reads, puts or deletes one key. A put with a lease or `prev_kv` is a plan with a single step.
`apply/txn.py` is the model.
"""

from collections.abc import Callable
from typing import Final

from kvstore.base.ids import LeaseId
from kvstore.mvcc.fast.batch import WriteBatch
from kvstore.mvcc.key_value import value_of

READ: Final = 1
PUT: Final = 2
DELETE: Final = 3
"""Step actions: the field numbers of rpc.proto RequestOp."""

VERSION: Final = 0
CREATE: Final = 1
MOD: Final = 2
VALUE: Final = 3
LEASE: Final = 4
"""Compare targets: rpc.proto Compare.CompareTarget."""

EQUAL: Final = 0
GREATER: Final = 1
LESS: Final = 2
NOT_EQUAL: Final = 3
"""Compare operators: rpc.proto Compare.CompareResult."""


class Condition:
    """A comparison against the latest version of a key."""

    __slots__ = ("key", "number", "relation", "target", "value")

    def __init__(self, key: bytes, target: int, relation: int, number: int, value: bytes) -> None:
        """The operand is `value` if the target is `VALUE`, otherwise `number`."""
        self.key = key
        self.target = target
        self.relation = relation
        self.number = number
        self.value = value


class Step:
    """A read, put or delete of one key."""

    __slots__ = ("action", "is_serializable", "key", "lease", "value", "wants_previous")

    def __init__(self, action: int, key: bytes, wants_previous: bool) -> None:  # noqa: FBT001
        self.action = action
        self.key = key
        self.wants_previous = wants_previous
        """Whether the request set `prev_kv`."""
        self.is_serializable = False
        """Whether a read set `serializable`."""
        self.value = b""
        self.lease = LeaseId(0)


class Plan:
    """Runs `steps` if all conditions hold, else `otherwise`. Neither list changes a key twice."""

    __slots__ = ("conditions", "is_write", "longest", "otherwise", "reads_compared", "steps")

    def __init__(
        self, conditions: list[Condition], steps: list[Step], otherwise: list[Step]
    ) -> None:
        self.conditions = conditions
        self.steps = steps
        self.otherwise = otherwise
        self.reads_compared = False
        """Whether the failure branch reads each compared key, as Kubernetes' updates do.
        Conditions rarely fail, so `steps_otherwise` builds these steps on demand."""
        self.longest = max(len(conditions), len(steps), len(otherwise))
        """The length of the longest list."""
        self.is_write = True
        """Whether either branch has a put or a delete."""

    @property
    def is_serializable(self) -> bool:
        """Whether every step is a serializable read."""
        return all(step.is_serializable for step in self.steps + self.steps_otherwise())

    def steps_otherwise(self) -> list[Step]:
        """Return the steps to run if a condition fails."""
        if self.reads_compared:
            return [Step(READ, test.key, wants_previous=False) for test in self.conditions]
        return self.otherwise


class PlanResult:
    """The result of one plan."""

    __slots__ = ("found", "is_refused", "read_bytes", "revision", "steps", "succeeded", "writes")

    def __init__(self, succeeded: bool, steps: list[Step]) -> None:  # noqa: FBT001
        self.succeeded = succeeded
        """Whether the conditions held."""
        self.steps = steps
        """The branch that was chosen."""
        self.revision = 0
        """The store's revision after the plan."""
        self.writes = 0
        """The number of keys that the plan changed."""
        self.found: list[bytes | None] = []
        """For each step, the KeyValue that it returns, or None. A delete without `prev_kv` has
        empty bytes if the key was live."""
        self.read_bytes = 0
        """The total size of `found`."""
        self.is_refused = False
        """Whether nothing was done because a put names a lease that does not exist."""


def execute(plan: Plan, batch: WriteBatch, has_lease: Callable[[LeaseId], bool]) -> PlanResult:
    """Execute `plan` as one request of `batch`."""
    succeeded = True
    for condition in plan.conditions:
        if not _holds(condition, batch):
            succeeded = False
            break
    steps = plan.steps if succeeded else plan.steps_otherwise()
    result = PlanResult(succeeded, steps)
    for step in steps:
        if step.lease and not has_lease(step.lease):
            result.is_refused = True
            return result
    _run_steps(steps, batch, result)
    return result


def _run_steps(steps: list[Step], batch: WriteBatch, result: PlanResult) -> None:
    for step in steps:
        is_returned = step.action == READ or step.wants_previous
        previous = batch.read(step.key, is_kept=True) if is_returned else None
        if previous is not None:
            result.read_bytes += len(previous)
        if step.action == PUT:
            batch.put(step.key, step.value, step.lease)
        elif step.action == READ:
            batch.counts.ranges += 1
        elif batch.delete(step.key) and previous is None:
            previous = b""
        result.found.append(previous)
    if len(steps) > 1:
        batch.counts.txns += 1
    result.writes = batch.end_request()
    result.revision = batch.revision


def _holds(condition: Condition, batch: WriteBatch) -> bool:
    target, relation = condition.target, condition.relation
    if target == VALUE:
        key_value = batch.read(condition.key, is_kept=False)
        if key_value is None:
            return False  # as in etcd, every value comparison on a missing key fails
        value, wanted = value_of(key_value), condition.value
        order = (value > wanted) - (value < wanted)
    else:
        state = batch.state(condition.key)
        if target == MOD:
            actual = state.main if state.version else 0
        elif target == CREATE:
            actual = state.create
        elif target == VERSION:
            actual = state.version
        else:
            actual = state.lease
        order = (actual > condition.number) - (actual < condition.number)
    if relation == EQUAL:
        return order == 0
    if relation == GREATER:
        return order > 0
    if relation == LESS:
        return order < 0
    return order != 0
