"""The state of one evaluation, and the compiled form of a node.

A frame is a plain list, because indexing one is the fastest access that Python has: the cost so
far, the work until the next checkpoint, the cost limit, and then a slot for each variable.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

from kvstore_kube.kube_api.cel.effort import spend

Frame = list[Any]
Run = Callable[[Frame], Any]
COST, CREDIT, LIMIT, FIRST_SLOT = range(4)
CREDIT_UNITS = 2000


class CostLimitExceeded(Exception):
    """An evaluation has cost more than its limit. No operator absorbs this."""


class Code(NamedTuple):
    """A compiled node."""

    run: Run
    cost: int
    """The cost that does not depend on the input. The caller charges this, so that
    most nodes need no accounting of their own."""
    is_constant: bool = False
    is_reference: bool = False
    """Whether it is a variable or a selection. cel-go charges 1 for such a chain as a whole,
    except in an index or a branch of a conditional."""
    slot: int = 0
    """The slot that it reads, if it is a variable."""

    @property
    def inner_cost(self) -> int:
        """The cost as an index or a branch."""
        return self.cost - self.is_reference


def constant(value: Any) -> Code:
    """Return the code of a value that is known at compile time."""
    return Code(lambda _: value, 0, is_constant=True)


def checkpoint(frame: Frame) -> None:
    """Stop the evaluation if it has cost too much, and account for its work.

    Raises:
        CostLimitExceeded: it has.
        Interrupted: the request's effort is used up.
    """
    if frame[COST] > frame[LIMIT]:
        raise CostLimitExceeded
    spend(CREDIT_UNITS - frame[CREDIT])
    frame[CREDIT] = CREDIT_UNITS


def charge(frame: Frame, cost: int, *, is_quick: bool = False) -> None:
    """Charge the cost of a call, before it runs; raises as `checkpoint` does."""
    frame[COST] += cost
    frame[CREDIT] -= 0 if is_quick else cost
    if frame[CREDIT] < 0 or frame[COST] > frame[LIMIT]:
        checkpoint(frame)
