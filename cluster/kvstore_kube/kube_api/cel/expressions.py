"""Evaluates CEL expressions with the common-expression-language library.

Kubernetes' extension functions are in `functions`, and syntax that the library lacks is in
`syntax`. An object whose expression uses anything else is rejected at creation, so no expression is
ever skipped.
"""

import re
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import TYPE_CHECKING, Any

from kvstore_kube.kube_api import patterns
from kvstore_kube.kube_api.cel.formats import FORMATS, NAMESPACE
from kvstore_kube.kube_api.cel.functions import FUNCTIONS
from kvstore_kube.kube_api.cel.library import library
from kvstore_kube.kube_api.cel.syntax import OPTIONAL_FIELD, desugared, pattern_literals

if TYPE_CHECKING:
    import cel

_BUILT_IN = frozenset(
    [
        *("size", "contains", "startsWith", "endsWith", "has", "in"),
        *("all", "exists", "exists_one", "map", "filter"),
        *("int", "uint", "double", "string", "bytes", "bool", "dyn", "type"),
        *("duration", "timestamp", "getDate", "getDayOfMonth", "getDayOfWeek", "getDayOfYear"),
        *("getFullYear", "getHours", "getMilliseconds", "getMinutes", "getMonth", "getSeconds"),
        *("of", "none", "hasValue", "value", "or", "orValue", OPTIONAL_FIELD),
    ]
)
_LOOP = re.compile(r"\.(?:all|exists|exists_one|map|filter)\(\s*(\w+)\s*,")
_TYPES = frozenset(
    {"int", "uint", "double", "string", "bytes", "bool", "list", "map", "null_type", "type"}
    | {"optional", NAMESPACE}
)
_KNOWN: Mapping[str, Callable[..., Any]] = {**FUNCTIONS, **FORMATS}
FAILURES = (ValueError, TypeError, KeyError, RuntimeError, ArithmeticError)
"""The exceptions that evaluation raises, for example on a missing field or a type mismatch."""
Functions = Mapping[str, Callable[..., Any]]
_NONE: Functions = {}


class ExpressionSyntaxError(ValueError):
    """An expression does not parse, or uses an unsupported name."""


@lru_cache(maxsize=4096)
def compiled(
    text: str, variables: frozenset[str], functions: frozenset[str] = frozenset()
) -> "cel.Program":
    """Compile an expression that may use `variables`, and `functions` besides the standard ones.

    Raises:
        ExpressionSyntaxError: it does not compile.
    """
    try:
        program: cel.Program = library().compile(desugared(text))
    except ValueError as error:
        _, _, why = str(error).partition("': ERROR")  # the expression comes first
        shown = f"ERROR{why}".replace("\n|", "\n |") if why else str(error)
        raise ExpressionSyntaxError(shown) from None
    used = {name for name in program.functions() if name[:1].isalpha()}
    _refuse(used - _BUILT_IN - set(_KNOWN) - functions)
    _refuse(set(program.variables()) - variables - _TYPES - set(_LOOP.findall(text)))
    _check_patterns(text)
    return program


def _refuse(undeclared: set[str]) -> None:
    if undeclared:
        names = ", ".join(sorted(undeclared))
        raise ExpressionSyntaxError(f"undeclared reference to '{names}' (in container '')")


def _check_patterns(text: str) -> None:
    for function, literal, start in pattern_literals(text):
        try:
            patterns.check(library().compile(literal).execute())
        except patterns.PatternError:
            raise ExpressionSyntaxError(
                marked(text, start, f"invalid {function} argument")
            ) from None


def marked(text: str, start: int, problem: str) -> str:
    """Format an error as the CEL compiler does, with a caret under its position."""
    line = text.count("\n", 0, start) + 1
    column = start - text.rfind("\n", 0, start) - 1
    shown = f"{text.splitlines()[line - 1]}\n | {'.' * column}^"
    return f"ERROR: <input>:{line}:{column + 1}: {problem}\n | {shown}"


class Scope:
    """An evaluation context: variables and functions, shared by many expressions."""

    def __init__(self, variables: Mapping[str, Any], functions: Functions = _NONE) -> None:
        self._context = library().Context()
        self._names = frozenset(variables)
        self._functions = frozenset(functions)
        for name, function in (*_KNOWN.items(), *functions.items()):
            self._context.add_function(name, function)
        self._context.add_function(OPTIONAL_FIELD, _optional_field)
        self._context.add_variable(NAMESPACE, NAMESPACE)
        for name, value in variables.items():
            self._context.add_variable(name, value)

    def define(self, name: str, value: Any) -> None:
        """Add a variable, or change one."""
        self._names |= {name}
        self._context.add_variable(name, value)

    def value(self, text: str) -> Any:
        """Return the value of an expression.

        Raises:
            ExpressionSyntaxError: it cannot be compiled.
            FAILURES: it cannot be evaluated.
        """
        return compiled(text, self._names, self._functions).execute(self._context)


def evaluated(text: str, variables: Mapping[str, Any]) -> Any:
    """Return the value of one expression; raises as `Scope.value` does."""
    return Scope(variables).value(text)


def _optional_field(owner: Any, key: Any) -> Any:
    optional = library().OptionalValue
    if isinstance(owner, optional):
        if not owner.has_value():
            return owner
        owner = owner.value()
    try:
        return optional.of(owner[key])
    except (KeyError, IndexError):
        return optional.none()
