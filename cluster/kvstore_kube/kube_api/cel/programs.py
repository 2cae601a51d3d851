"""Compiles expressions to programs, and runs them."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.cel import effort, library
from kvstore_kube.kube_api.cel.checker import Declarations, check
from kvstore_kube.kube_api.cel.errors import CompileError, EvaluationError, Issue, compile_error
from kvstore_kube.kube_api.cel.estimator import estimate
from kvstore_kube.kube_api.cel.evaluator import Compiler
from kvstore_kube.kube_api.cel.frames import (
    COST,
    CREDIT,
    CREDIT_UNITS,
    FIRST_SLOT,
    Code,
    CostLimitExceeded,
)
from kvstore_kube.kube_api.cel.literals import literal_issues
from kvstore_kube.kube_api.cel.overloads import Overload
from kvstore_kube.kube_api.cel.parser import CHARACTERS_MAX, TOO_DEEP, parse
from kvstore_kube.kube_api.cel.syntax import Malformed, Node
from kvstore_kube.kube_api.cel.types import DYN, Type
from kvstore_kube.kube_api.cel.values import Invalid

CALL_COST_MAX = 1_000_000
"""Kubernetes' limit on the cost of one evaluation."""
COST_BUDGET = 10_000_000
"""Its limit on all rules of one custom object, or on one policy's validations."""
MESSAGE_BYTES_MAX = 5 * 1024
OVER_LIMIT = "operation cancelled: actual cost limit exceeded"
_CACHED_CHARACTERS_MAX = 1_000_000
_ENTRY_CHARACTERS = 50
_UNITS_PER_CHARACTER = 20


@dataclass(frozen=True, slots=True, eq=False)
class Environment:
    """What expressions may use besides Kubernetes' libraries.

    Programs are cached by its identity, so keep it.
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
    _code: Code = field(repr=False)
    _slot_count: int
    _node_count: int

    def returns(self, wanted: Type, *, is_stored: bool = False) -> bool:
        """Whether the result has a type. Expressions of type `dyn` could once be stored."""
        return self.type == wanted or (is_stored and self.type == DYN)

    def run(self, variables: Mapping[str, Any], cost_max: int = CALL_COST_MAX) -> Result:
        """Evaluate the expression. Beyond `cost_max`, the error is `OVER_LIMIT`.

        Raises:
            Interrupted: the effort is used up.
        """
        if not effort.is_bounded():
            with effort.bounded(effort.Effort()):
                return self.run(variables, cost_max)
        frame: list[Any] = [self._code.cost, CREDIT_UNITS, cost_max]
        frame += [None] * (self._slot_count - FIRST_SLOT)
        for name, slot in self.variables.items():
            is_set = name in variables
            frame[slot] = variables[name] if is_set else Invalid(f"no such attribute(s): {name}")
        value, error = None, ""
        try:
            value = self._code.run(frame)
        except EvaluationError as failure:
            error = str(failure)
        except CostLimitExceeded:
            error = OVER_LIMIT
        except RecursionError:
            error = TOO_DEEP
        if frame[COST] > cost_max:
            return Result(None, OVER_LIMIT, frame[COST])
        effort.spend(self._node_count + CREDIT_UNITS - frame[CREDIT])
        return Result(value, error, frame[COST])


def message_of(value: Any) -> str:
    """Return the value of a messageExpression, or "" if it is unfit for a message."""
    text = value.strip() if isinstance(value, str) else ""
    return "" if "\n" in text or len(text.encode(errors="replace")) > MESSAGE_BYTES_MAX else text


class _Cache:
    """Keeps programs, and errors, for expressions of a bounded total length.

    When it is full it starts afresh, which needs no lock.
    """

    def __init__(self) -> None:
        self.entries: dict[tuple[str, Environment, int, bool], Program | str] = {}
        self._characters = 0

    def add(self, key: tuple[str, Environment, int, bool], outcome: Program | str) -> None:
        size = len(key[0]) + (len(outcome) if isinstance(outcome, str) else _ENTRY_CHARACTERS)
        if self._characters + size > _CACHED_CHARACTERS_MAX:
            self.entries, self._characters = {}, 0
        self.entries[key] = outcome
        self._characters += size


_cache = _Cache()


def compile_expression(text: str, environment: Environment, *, is_stored: bool = False) -> Program:
    """Compile an expression for the release that is being served.

    As upstream, a new expression may use only the libraries of the release before, so that a
    cluster can be rolled back. One that `is_stored` may use all, and its literals are not checked.

    Raises:
        CompileError: it is malformed or ill-typed.
        Interrupted: the effort is used up.
    """
    minor = release.MINORS[-1] if is_stored else release.current().minor - 1
    key = text, environment, minor, is_stored
    outcome = _cache.entries.get(key)
    if outcome is None:
        if not effort.is_bounded():
            with effort.bounded(effort.Effort()):
                return compile_expression(text, environment, is_stored=is_stored)
        effort.spend(min(len(text), CHARACTERS_MAX) * _UNITS_PER_CHARACTER)
        try:
            outcome = _program(_checked(text, environment, minor, is_stored=is_stored), environment)
        except CompileError as error:
            outcome = str(error)
        except RecursionError:  # Python's stack ends at about 150 nested calls or literals
            outcome = str(compile_error(text, [Issue(-1, TOO_DEEP)]))
        _cache.add(key, outcome)
    if isinstance(outcome, str):
        raise CompileError(outcome)
    return outcome


def _checked(text: str, environment: Environment, minor: int, *, is_stored: bool) -> Node:
    try:
        tree = parse(text, minor, has_bindings=environment.has_bindings)
    except Malformed as error:
        raise compile_error(text, [error.issue]) from None
    has_patch_types = environment.has_patch_types
    functions = library.functions(minor, environment.functions, has_patch_types=has_patch_types)
    issues = check(tree, Declarations(environment.variables, functions, has_patch_types))
    if not issues and not is_stored:
        issues = literal_issues(tree)
    if issues:
        raise compile_error(text, issues)
    return tree


def _program(tree: Node, environment: Environment) -> Program:
    compiler = Compiler()
    try:
        code = compiler.code(tree)
    except EvaluationError as error:
        raise CompileError(f"program instantiation failed: {error}") from None
    cost = 0 if environment.sizes is None else estimate(tree, environment.sizes)
    counts = compiler.slot_count, compiler.node_count
    return Program(tree.type or DYN, compiler.variables, cost, code, *counts)
