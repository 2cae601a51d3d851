"""CEL's operators and conversions, except for those of times."""

import math
import operator
import re
from collections.abc import Callable, Iterator
from typing import Any

from kvstore_kube.kube_api.cel import types
from kvstore_kube.kube_api.cel.access import has_item
from kvstore_kube.kube_api.cel.effort import spend, spend_on_text
from kvstore_kube.kube_api.cel.errors import EvaluationError
from kvstore_kube.kube_api.cel.library.common import utf8
from kvstore_kube.kube_api.cel.overloads import (
    UNBOUNDED,
    UNIT,
    Cost,
    Estimate,
    Operand,
    Overload,
    function,
    method,
    scaled,
)
from kvstore_kube.kube_api.cel.types import Type
from kvstore_kube.kube_api.cel.values import (
    INT_MAX,
    INT_MIN,
    UINT_MAX,
    KeyedList,
    UInt,
    compare,
    contains,
    double_text,
    type_name,
)

_NUMBERS = ("int", "uint", "double")
_FORMAT_NAME_MAX = 64
_BOOLS = {
    **dict.fromkeys(("1", "t", "T", "true", "TRUE", "True"), True),
    **dict.fromkeys(("0", "f", "F", "false", "FALSE", "False"), False),
}
_INTEGER = re.compile(r"([+-]?)(?=[0-9])0*+([0-9]{0,20})")
_DOUBLE = re.compile(r"[+-]?(?:[0-9]++\.?[0-9]*+|\.[0-9]++)(?:[eE][+-]?[0-9]++)?")
_NOT_FINITE = re.compile(r"[+-]?inf(?:inity)?|nan", re.IGNORECASE)


def to_int(number: int) -> int:
    """Return a number as an int.

    Raises:
        EvaluationError: it does not fit into 64 bits.
    """
    if not INT_MIN <= number <= INT_MAX:
        raise EvaluationError("integer overflow")
    return int(number)


def to_uint(number: int) -> UInt:
    """Return a number as a uint; raises as `to_int` does."""
    if not 0 <= number <= UINT_MAX:
        raise EvaluationError("unsigned integer overflow")
    return UInt(number)


def _quotient(left: int, right: int) -> int:
    if right == 0:
        raise EvaluationError("division by zero")
    return abs(left) // abs(right) * (1 if (left < 0) == (right < 0) else -1)


def _remainder(left: int, right: int) -> int:
    if right == 0:
        raise EvaluationError("modulus by zero")
    if (left, right) == (INT_MIN, -1):
        raise EvaluationError("integer overflow")
    return left - right * _quotient(left, right)


def _double_quotient(left: float, right: float) -> float:
    return left / right if right else left * math.copysign(math.inf, right)


def _concatenated(left: Any, right: Any) -> Any:
    spend_on_text(len(left) + len(right))
    return left + right


def _joined_lists(left: list[Any], right: list[Any]) -> list[Any]:
    spend(len(left) + len(right))
    return left.merged(right) if isinstance(left, KeyedList) else left + right


def _bounded(
    operate: Callable[[Any, Any], int], bound: Callable[[int], int]
) -> Callable[[int, int], int]:
    return lambda left, right: bound(operate(left, right))


def _arithmetic() -> Iterator[Overload]:
    for name, on_integers, on_doubles in (
        ("_+_", operator.add, operator.add),
        ("_-_", operator.sub, operator.sub),
        ("_*_", operator.mul, operator.mul),
        ("_/_", _quotient, _double_quotient),
        ("_%_", _remainder, None),
    ):
        yield function(name, "int, int -> int", _bounded(on_integers, to_int))
        yield function(name, "uint, uint -> uint", _bounded(on_integers, to_uint))
        if on_doubles is not None:
            yield function(name, "double, double -> double", on_doubles)


_COMPARISON = Cost(
    lambda left, right: Estimate(scaled(min(left.size, right.size))),
    lambda left, right: scaled(min(len(left), len(right))),
)


def _by_value(holds: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
    return lambda left, right: holds(compare(left, right), 0)


def _orderings() -> Iterator[Overload]:
    for name, holds in (
        ("_<_", operator.lt),
        ("_<=_", operator.le),
        ("_>_", operator.gt),
        ("_>=_", operator.ge),
    ):
        for operand in ("bool", "duration", "timestamp", "string", "bytes"):
            cost = _COMPARISON if operand in ("string", "bytes") else UNIT
            yield function(name, f"{operand}, {operand} -> bool", holds, cost)
        for left in _NUMBERS:
            for right in _NUMBERS:
                run = _by_value(holds) if "double" in (left, right) else holds
                yield function(name, f"{left}, {right} -> bool", run)


def _equality_estimate(left: Operand, right: Operand) -> Estimate:
    if left.type == right.type:
        if left.type == types.FORMAT:
            return Estimate(scaled(_FORMAT_NAME_MAX))
        if left.type == types.URL:
            return Estimate(1 if right.size == UNBOUNDED else scaled(right.size))
        if left.type.name.startswith(("net.", "kubernetes.")) and not left.type.fields:
            return Estimate(1)
    return _COMPARISON.estimate(left, right)


def _unconvertible(target: str) -> EvaluationError:
    return EvaluationError(f"type conversion error from 'string' to '{target}'")


def _parsed_integer(text: str, target: str) -> int:
    match = _INTEGER.fullmatch(text)
    if match is not None:
        number = int(f"{match[1]}0{match[2]}")
        if target == "int" and INT_MIN <= number <= INT_MAX:
            return number
        if target == "uint" and not match[1] and number <= UINT_MAX:
            return UInt(number)
    raise _unconvertible(target)


def _parsed_double(text: str) -> float:
    if _NOT_FINITE.fullmatch(text) or (_DOUBLE.fullmatch(text) and math.isfinite(float(text))):
        return float(text)
    raise _unconvertible("double")


def _parsed_bool(text: str) -> bool:
    if text not in _BOOLS:
        raise _unconvertible("bool")
    return _BOOLS[text]


def _truncated(number: float) -> int:
    return to_int(int(number) if INT_MIN < number <= INT_MAX else INT_MAX + 1)


def _truncated_unsigned(number: float) -> int:
    return to_uint(int(number) if 0 <= number <= UINT_MAX else -1)


def decoded(data: bytes) -> str:
    """Return `string(data)`.

    Raises:
        EvaluationError: it is not UTF-8.
    """
    try:
        return data.decode()
    except UnicodeDecodeError:
        raise EvaluationError("invalid UTF-8 in bytes, cannot convert to string") from None


def _recoding(growth: int) -> Cost:
    return Cost(
        lambda value: Estimate(scaled(value.size), value.size * growth),
        lambda value: scaled(len(value)),
    )


def _conversions() -> Iterator[Overload]:
    for target in (*_NUMBERS, "bool", "string", "bytes", "duration", "timestamp"):
        yield function(target, f"{target} -> {target}", lambda value: value)
    table: list[tuple[str, str, Callable[[Any], Any]]] = [
        ("uint", "int", to_int),
        ("double", "int", _truncated),
        ("string", "int", lambda text: _parsed_integer(text, "int")),
        ("int", "uint", to_uint),
        ("double", "uint", _truncated_unsigned),
        ("string", "uint", lambda text: _parsed_integer(text, "uint")),
        ("int", "double", float),
        ("uint", "double", float),
        ("string", "double", _parsed_double),
        ("string", "bool", _parsed_bool),
        ("int", "string", str),
        ("uint", "string", str),
        ("double", "string", double_text),
        ("bool", "string", lambda value: "true" if value else "false"),
    ]
    for source, target, run in table:
        yield function(target, f"{source} -> {target}", run)
    yield function("string", "bytes -> string", decoded, _recoding(1))
    yield function("bytes", "string -> bytes", utf8, _recoding(4))
    yield function("dyn", "A -> dyn", lambda value: value)
    yield function("type", "A -> type(A)", lambda value: Type(type_name(value)))


_CONCATENATION = Cost(
    lambda left, right: Estimate(scaled(left.size + right.size), left.size + right.size),
    lambda left, right: scaled(len(left) + len(right)),
)
_LIST_CONCATENATION = Cost(lambda left, right: Estimate(1, left.size + right.size))
_SEARCH = Cost(lambda _, items: Estimate(scaled(items.size, 1)), lambda _, items: len(items))

OVERLOADS = (
    *_arithmetic(),
    *_orderings(),
    *_conversions(),
    function("-_", "int -> int", lambda number: to_int(-number)),
    function("-_", "double -> double", operator.neg),
    function("_+_", "string, string -> string", _concatenated, _CONCATENATION),
    function("_+_", "bytes, bytes -> bytes", _concatenated, _CONCATENATION),
    function("_+_", "list(A), list(A) -> list(A)", _joined_lists, _LIST_CONCATENATION),
    function("@in", "A, list(A) -> bool", lambda wanted, items: contains(items, wanted), _SEARCH),
    function("@in", "A, map(A, B) -> bool", lambda key, entries: has_item(entries, key)),
    *(
        declare("size", f"{operand} -> int", len)
        for declare in (function, method)
        for operand in ("string", "bytes", "list(A)", "map(A, B)")
    ),
    function("_==_", "A, A -> bool", None, Cost(_equality_estimate)),
    function("_!=_", "A, A -> bool", None, _COMPARISON),
    function("!_", "bool -> bool", None),
    function("_?_:_", "bool, A, A -> A", None),
    function("_[_]", "list(A), int -> A", None),
    function("_[_]", "map(A, B), A -> B", None),
    function("@not_strictly_false", "bool -> bool", None),
    function("cel.@mapInsert", "map(A, B), A, B -> map(A, B)", None),
    function("cel.@mapInsert", "map(A, B), map(A, B) -> map(A, B)", None),
)
