"""Functions of optional values."""

from typing import Any

from kvstore_kube.kube_api.cel.effort import spend
from kvstore_kube.kube_api.cel.errors import EvaluationError
from kvstore_kube.kube_api.cel.overloads import function, method
from kvstore_kube.kube_api.cel.values import NONE, Duration, Optional, Timestamp, shown

_ZERO_TIMES = (Duration(0), Timestamp(-62_135_596_800 * 10**9))


def _value(optional: Optional) -> Any:
    if not optional.has_value:
        raise EvaluationError("optional.none() dereference")
    return optional.value


def _unless_zero(value: Any) -> Optional:
    return Optional(value) if value and value not in _ZERO_TIMES else NONE


def _unwrapped(items: list[Any]) -> list[Any]:
    spend(len(items))
    for optional in items:
        if not isinstance(optional, Optional):
            raise EvaluationError(f"value {shown(optional)} is not optional")
    return [optional.value for optional in items if optional.has_value]


OVERLOADS = (
    function("optional.of", "A -> optional(A)", Optional),
    function("optional.ofNonZeroValue", "A -> optional(A)", _unless_zero),
    function("optional.none", "-> optional(A)", lambda: NONE),
    function("optional.unwrap", "list(optional(A)) -> list(A)", _unwrapped),
    method("unwrapOpt", "list(optional(A)) -> list(A)", _unwrapped),
    method("value", "optional(A) -> A", _value),
    method("hasValue", "optional(A) -> bool", lambda optional: optional.has_value),
    method("first", "list(A) -> optional(A)", lambda items: Optional(items[0]) if items else NONE),
    method("last", "list(A) -> optional(A)", lambda items: Optional(items[-1]) if items else NONE),
    method("or", "optional(A), optional(A) -> optional(A)", None),
    method("orValue", "optional(A), A -> A", None),
    function("_[?_]", "list(A), int -> optional(A)", None),
    function("_[?_]", "map(A, B), A -> optional(B)", None),
    *(
        function(name, signature, None)
        for name in ("_[_]", "_[?_]")
        for signature in (
            "optional(list(A)), int -> optional(A)",
            "optional(map(A, B)), A -> optional(B)",
        )
    ),
)
