"""Compiled expressions, and their environments."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from kvstore_kube.kube_api.cel import effort
from kvstore_kube.kube_api.cel.errors import (
    TOO_DEEP,
    EvaluationError,
)
from kvstore_kube.kube_api.cel.frames import (
    COST,
    CREDIT,
    CREDIT_UNITS,
    LIMIT,
    CostLimitExceeded,
    Frame,
    Run,
)
from kvstore_kube.kube_api.cel.overloads import Overload
from kvstore_kube.kube_api.cel.types import DYN, Type

CALL_COST_MAX = 1_000_000
"""Kubernetes' limit on the cost of one evaluation."""
COST_BUDGET = 10_000_000
"""Its limit on all rules of one custom object, or on one policy's validations."""
MESSAGE_BYTES_MAX = 5 * 1024
OVER_LIMIT = "operation cancelled: actual cost limit exceeded"
_UNITS_PER_RUN = 10


@dataclass(frozen=True, slots=True, eq=False)
class Environment:
    """What expressions may use besides Kubernetes' libraries.

    `compile_expression` caches by its identity, so keep it.
    """

    variables: Mapping[str, Type]
    has_patch_types: bool = False
    """Whether `Object{}`, `JSONPatch{}` and `jsonpatch.escapeKey` exist."""
    functions: tuple[Overload, ...] = ()
    sizes: Type | None = None
    """The type whose `size_max` bound the variables, if the cost is to be estimated."""
    has_bindings: bool = False
    """Whether `cel.bind` exists, as it does in the selectors of devices."""


class Result(NamedTuple):
    """The outcome of an evaluation."""

    value: Any
    error: str
    """Why it failed, or "" if it has a value."""
    cost: int


@dataclass(frozen=True, slots=True)
class Program:
    """A compiled expression. Threads may share it."""

    type: Type
    variables: Mapping[str, int]
    """The variables that it uses, and their slots."""
    estimated_cost: int
    """The greatest cost of an evaluation; 0 if the environment has no `sizes`."""
    _run: Run
    _frame: Frame
    """The frame that an evaluation starts from."""

    def returns(self, wanted: Type, *, is_stored: bool = False) -> bool:
        """Whether the result has a type. Expressions of type `dyn` could once be stored."""
        return self.type == wanted or (is_stored and self.type == DYN)

    def run(self, variables: Mapping[str, Any], cost_max: int = CALL_COST_MAX) -> Result:
        """Evaluate the expression. Beyond `cost_max`, the error is `OVER_LIMIT`.

        Raises:
            Interrupted: the effort is used up.
        """
        if effort.current() is None:
            with effort.bounded(effort.Effort()):
                return self.run(variables, cost_max)
        frame = self._frame.copy()
        frame[LIMIT] = cost_max
        for name, slot in self.variables.items():
            if name in variables:
                frame[slot] = variables[name]
        value, error = None, ""
        try:
            value = self._run(frame)
        except EvaluationError as failure:
            error = str(failure)
        except CostLimitExceeded:
            error = OVER_LIMIT
        except RecursionError:
            error = TOO_DEEP
        if frame[COST] > cost_max:
            return Result(None, OVER_LIMIT, frame[COST])
        effort.spend(_UNITS_PER_RUN + CREDIT_UNITS - frame[CREDIT] + len(error))
        return Result(value, error, frame[COST])


def message_of(value: Any) -> str:
    """Return the value of a messageExpression, or "" if it is unfit for a message."""
    text = value if isinstance(value, str) else ""
    effort.spend(len(text) // 16)
    text = text.strip()
    return "" if "\n" in text or len(text.encode(errors="replace")) > MESSAGE_BYTES_MAX else text
