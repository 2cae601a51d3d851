"""Functions of lists: Kubernetes' own, and cel-go's extensions for sets and lists."""

import operator
from collections.abc import Callable, Iterable, Mapping
from functools import cmp_to_key, partial, reduce
from itertools import pairwise
from typing import Any

from kvstore_kube.kube_api.cel.effort import spend
from kvstore_kube.kube_api.cel.errors import EvaluationError
from kvstore_kube.kube_api.cel.library.common import traversal
from kvstore_kube.kube_api.cel.library.standard import to_int, to_uint
from kvstore_kube.kube_api.cel.library.strings import SEARCH, search_estimate
from kvstore_kube.kube_api.cel.library.times import add_durations
from kvstore_kube.kube_api.cel.overloads import (
    LIST_COST,
    TRAVERSAL,
    UNBOUNDED,
    Cost,
    Estimate,
    Operand,
    function,
    method,
    scaled,
)
from kvstore_kube.kube_api.cel.values import (
    NO_OVERLOAD,
    Duration,
    Timestamp,
    UInt,
    compare,
    contains,
    equal,
)

_ZEROS = {"int": 0, "uint": UInt(0), "double": 0.0, "duration": Duration(0)}
_COMPARABLE = (*_ZEROS, "bool", "timestamp", "string", "bytes")
_ADDERS: Mapping[type, Callable[[Any, Any], Any]] = {
    int: lambda left, right: to_int(left + right),
    UInt: lambda left, right: to_uint(left + right),
    float: operator.add,
    Duration: add_durations,
}
_ORDER = cmp_to_key(compare)
_RANGE_MAX = 1_000_000


def _summing(zero: Any) -> Callable[[list[Any]], Any]:
    def run(items: list[Any]) -> Any:
        classes = set(map(type, items))
        if len(classes) > 1 or not classes <= _ADDERS.keys():
            raise EvaluationError(NO_OVERLOAD)
        return reduce(_ADDERS[type(items[0])], items) if items else zero

    return run


def _extreme(choose: Callable[..., Any]) -> Callable[[list[Any]], Any]:
    def run(items: list[Any]) -> Any:
        if not items:
            raise EvaluationError(f"{choose.__name__} called on empty list")
        compare(items[0], items[0])
        return choose(items, key=_ORDER)

    return run


def _is_sorted(items: list[Any]) -> bool:
    return all(compare(left, right) <= 0 for left, right in pairwise(items))


def _position(items: list[Any], wanted: Any, order: Callable[[range], Iterable[int]] = iter) -> int:
    return next((at for at in order(range(len(items))) if equal(items[at], wanted)), -1)


def _has_all(items: list[Any], others: list[Any]) -> bool:
    return all(contains(items, other) for other in others)


def _pairwise_cost(factor: int) -> Cost:
    return Cost(
        lambda left, right: Estimate(1 + scaled(left.size * right.size, factor)),
        lambda left, right: 1 + len(left) * len(right) * factor,
    )


OVERLOADS = (
    *(
        method("isSorted", f"list({element}) -> bool", _is_sorted, SEARCH)
        for element in _COMPARABLE
    ),
    *(
        method("min", f"list({element}) -> {element}", _extreme(min), SEARCH)
        for element in _COMPARABLE
    ),
    *(
        method("max", f"list({element}) -> {element}", _extreme(max), SEARCH)
        for element in _COMPARABLE
    ),
    *(
        method("sum", f"list({element}) -> {element}", _summing(zero), SEARCH)
        for element, zero in _ZEROS.items()
    ),
    method("indexOf", "list(A), A -> int", _position, SEARCH),
    method("lastIndexOf", "list(A), A -> int", partial(_position, order=reversed), SEARCH),
    function("sets.contains", "list(A), list(A) -> bool", _has_all, _pairwise_cost(1)),
    function(
        "sets.equivalent",
        "list(A), list(A) -> bool",
        lambda left, right: _has_all(left, right) and _has_all(right, left),
        _pairwise_cost(2),
    ),
    function(
        "sets.intersects",
        "list(A), list(A) -> bool",
        lambda left, right: any(contains(right, item) for item in left),
        _pairwise_cost(1),
    ),
)


def _slice(items: list[Any], start: int, end: int) -> list[Any]:
    if start < 0 or end < 0:
        why = "negative indexes not supported"
    elif start > end:
        why = "start index must be less than or equal to end index"
    elif end > len(items):
        why = f"list is length {len(items)}"
    else:
        return items[start:end]
    raise EvaluationError(f"cannot slice({start}, {end}), {why}")


def _flattened(items: list[Any], depth: int = 1) -> list[Any]:
    if depth < 0:
        raise EvaluationError("level must be non-negative")
    spend(2 * len(items))
    result = []
    for item in items:
        result += _flattened(item, depth - 1) if depth and isinstance(item, list) else [item]
    return result


def _range(size: int) -> list[int]:
    if size < 0:
        raise EvaluationError(f"lists.range: size must be non-negative, got {size}")
    if size > _RANGE_MAX:
        raise EvaluationError(f"lists.range: size {size} exceeds maximum allowed ({_RANGE_MAX})")
    spend(4 * size)
    return list(range(size))


def _distinct(items: list[Any]) -> list[Any]:
    result: list[Any] = []
    for item in items:
        if not contains(result, item):
            result.append(item)
    return result


def _sorted_by(items: list[Any], keys: list[Any]) -> list[Any]:
    if keys and type(keys[0]) not in (*_ADDERS, bool, Timestamp, str, bytes):
        raise EvaluationError("list elements must be comparable")
    if len(set(map(type, keys))) > 1:
        raise EvaluationError("list elements must have the same type")
    spend(2 * len(keys) * len(keys).bit_length())
    if keys and isinstance(keys[0], str | bytes):  # long ones take effort to compare
        keys = list(map(_ORDER, keys))
    return [items[at] for at in sorted(range(len(keys)), key=keys.__getitem__)]


def _new_list(size: int, factor: float = 1) -> Estimate:
    return Estimate(scaled(size, factor) + 1 + LIST_COST, size)


def _count(operand: Operand, otherwise: int) -> int:
    return max(operand.literal, 0) if type(operand.literal) is int else otherwise


def _quadratic(items: list[Any]) -> int:
    is_text = bool(items) and isinstance(items[0], str | bytes)
    return int(len(items) ** 2 * (2 + TRAVERSAL * is_text)) + 1 + LIST_COST


def _sorting_cost(key_type: str) -> Cost:
    """Return the cost of comparing each item of the last argument with each."""
    factor = 2 + TRAVERSAL * (key_type in ("string", "bytes"))
    return Cost(
        lambda *operands: _new_list(operands[-1].size ** 2, factor),
        lambda *values: _quadratic(values[-1]),
    )


_SLICE = Cost(
    lambda items, start, end: _new_list((_count(end, items.size) - _count(start, 0)) & UNBOUNDED),
    lambda items, start, end: _new_list(end - start if 0 <= start <= end <= len(items) else 1).cost,
)
_FLATTEN = Cost(
    lambda items, depth=None: _new_list(items.size, _count(depth, UNBOUNDED) if depth else 1),
    lambda items, depth=1: _new_list(len(items), 1 if depth < 0 else depth).cost,
)
_RANGE = Cost(
    lambda size: _new_list(_count(size, UNBOUNDED)),
    lambda size: _new_list(size if 0 <= size <= _RANGE_MAX else 1).cost,
)
_REVERSE = Cost(lambda items: _new_list(items.size), lambda items: _new_list(len(items)).cost)

EXTENSIONS = (
    method("slice", "list(A), int, int -> list(A)", _slice, _SLICE),
    method("flatten", "list(list(A)) -> list(A)", _flattened, _FLATTEN),
    method("flatten", "list(dyn), int -> list(dyn)", _flattened, _FLATTEN),
    function("lists.range", "int -> list(int)", _range, _RANGE),
    method("reverse", "list(A) -> list(A)", lambda items: items[::-1], _REVERSE),
    method("distinct", "list(A) -> list(A)", _distinct, _sorting_cost("")),
    *(
        method(name, f"{receiver} list({element}) -> {result}", run, _sorting_cost(element))
        for element in _COMPARABLE
        for name, receiver, result, run in (
            ("sort", "", f"list({element})", lambda items: _sorted_by(items, items)),
            ("@sortByAssociatedKeys", "list(A),", "list(A)", _sorted_by),
        )
    ),
)
INCLUDES = (
    method(
        "includes",
        "dyn, dyn -> bool",
        lambda receiver, wanted: (
            contains(receiver, wanted) if isinstance(receiver, list) else equal(receiver, wanted)
        ),
        Cost(
            lambda receiver, _: (
                search_estimate(receiver) if receiver.type.parameters else Estimate(receiver.size)
            ),
            traversal,
        ),
    ),
)
