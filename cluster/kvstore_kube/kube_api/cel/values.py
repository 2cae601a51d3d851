"""CEL's values, and their equality.

JSON values are CEL values as they are. Values are never changed once they are made.
"""

from collections.abc import Hashable, Iterable, Mapping
from dataclasses import dataclass, field
from decimal import Decimal
from enum import Enum
from math import isfinite, isnan
from typing import Any, ClassVar

from kvstore_kube.kube_api.cel import types
from kvstore_kube.kube_api.cel.effort import spend, spend_on_text
from kvstore_kube.kube_api.cel.errors import EvaluationError
from kvstore_kube.kube_api.cel.types import Type

INT_MIN, INT_MAX, UINT_MAX = -(1 << 63), (1 << 63) - 1, (1 << 64) - 1
NO_OVERLOAD = "no such overload"
_PLAIN_EXPONENTS = range(-4, 6)
LONG_TEXT = 1024
"""Comparing this many characters is one unit of effort."""
_QUICK_ITEMS_MAX = 100_000
"""`in` holds the GIL, so longer lists are searched item by item."""


class UInt(int):
    """An unsigned integer."""

    __slots__ = ()


class Extension:
    """Base class of the values that are not built into Python."""

    __slots__ = ()
    TYPE: ClassVar[Type]

    @property
    def size(self) -> int:
        """The size that the cost of an operation depends on."""
        return 1

    @property
    def length(self) -> int:
        """The number of characters in the value, which the effort of an operation depends on."""
        return 0


@dataclass(frozen=True, slots=True, order=True)
class Duration(Extension):
    """A span of time."""

    TYPE = types.DURATION
    nanoseconds: int


@dataclass(frozen=True, slots=True, order=True)
class Timestamp(Extension):
    """An instant, counted from the Unix epoch."""

    TYPE = types.TIMESTAMP
    nanoseconds: int
    offset_s: int = field(default=0, compare=False)
    """The time zone that it was written in, which `string()` preserves."""


@dataclass(frozen=True, slots=True)
class Optional(Extension):
    """A value that may be absent."""

    TYPE = types.optional_of(types.DYN)
    value: Any
    has_value: bool = True

    @property
    def size(self) -> int:
        """The size of the value."""
        return size_of(self.value)


NONE = Optional(None, has_value=False)


@dataclass(frozen=True, slots=True)
class Invalid(Extension):
    """Stands for input that has no CEL value; using it is an error."""

    TYPE = types.ERROR
    message: str


class KeyedList(list[Any]):
    """A list of `x-kubernetes-list-type` set or map: order does not matter, and `+` merges."""

    __slots__ = ("keys",)

    def __init__(self, items: Iterable[Any], keys: tuple[str, ...]) -> None:
        super().__init__(items)
        self.keys = keys
        """The fields that identify an item; none for a set."""

    def key_of(self, item: Any) -> Hashable:
        """Return what identifies an item."""
        if self.keys and isinstance(item, dict):
            return tuple(_frozen(item.get(key)) for key in self.keys)
        return _frozen(item)

    def merged(self, other: list[Any]) -> "KeyedList":
        """Return this list with the other's items, which replace those with the same key."""
        return KeyedList({self.key_of(item): item for item in (*self, *other)}.values(), self.keys)


class ObjectLiteral(dict[str, Any]):
    """The value of an expression such as `Object.spec{replicas: 1}`."""

    __slots__ = ("type_name",)

    def __init__(self, fields: Mapping[str, Any], type_name: str) -> None:
        super().__init__(fields)
        self.type_name = type_name


class BoolKey(Enum):
    """A bool as the key of a map: Python would take `True` for 1."""

    FALSE = False
    TRUE = True


def _frozen(value: Any) -> Hashable:
    spend(5)
    if isinstance(value, dict):
        return frozenset((to_key(key), _frozen(child)) for key, child in value.items())
    if isinstance(value, list):
        return tuple(map(_frozen, value))
    return to_key(value)


def to_key(value: Any) -> Hashable:
    """Return the key under which a dict holds a value.

    Raises:
        EvaluationError: it cannot be a key.
    """
    if isinstance(value, list | dict | Optional):
        raise EvaluationError(f"unsupported key type: {type_name(value)}")
    _spend_on_comparing(value)
    key: Hashable = BoolKey(value) if type(value) is bool else value
    return key


def from_key(key: Any) -> Any:
    """Return the value that a dict's key stands for."""
    return key.value if type(key) is BoolKey else key


_TYPE_NAMES: Mapping[type, str] = {
    bool: "bool",
    int: "int",
    UInt: "uint",
    float: "double",
    str: "string",
    bytes: "bytes",
    type(None): "null_type",
    list: "list",
    dict: "map",
    Type: "type",
}


def class_type_name(cls: type) -> str:
    """Return the name of the CEL type of a class's instances."""
    if issubclass(cls, Extension):
        return cls.TYPE.name
    return next(_TYPE_NAMES[base] for base in cls.__mro__ if base in _TYPE_NAMES)


def type_name(value: Any) -> str:
    """Return the name of a value's type."""
    return value.type_name if type(value) is ObjectLiteral else class_type_name(type(value))


def size_of(value: Any) -> int:
    """Return the size that the cost of an operation on a value depends on."""
    if isinstance(value, (str, list, dict, bytes)):
        return len(value)
    return value.size if isinstance(value, Extension) else 1


def length_of(value: Any) -> int:
    """Return the number of characters or bytes in a value that is no container."""
    if isinstance(value, (str, bytes)):
        return len(value)
    return value.length if isinstance(value, Extension) else 0


def _spend_on_comparing(value: Any) -> None:
    if (length := length_of(value)) >= LONG_TEXT:
        spend(length // LONG_TEXT)


def equal(left: Any, right: Any) -> bool:
    """Whether two values are equal. Numbers of different types may be.

    Raises:
        EvaluationError: one of them contains invalid input.
    """
    cls, other = type(left), type(right)
    if cls is other and (cls in _PLAIN or (cls is str and len(left) < LONG_TEXT)):
        return left == right  # type: ignore[no-any-return]
    if cls is Invalid or other is Invalid:
        raise EvaluationError((left if cls is Invalid else right).message)
    if isinstance(left, dict):
        return isinstance(right, dict) and _equal_maps(left, right)
    if isinstance(left, list):
        return isinstance(right, list) and _equal_lists(left, right)
    if cls is Optional and other is Optional:
        return left.has_value == right.has_value and equal(left.value, right.value)
    if cls in NUMBERS and other in NUMBERS:
        return bool(float(left) == float(right) if float in (cls, other) else left == right)
    spend(min(length_of(left), length_of(right)) // LONG_TEXT)
    return cls is other and bool(left == right)


_PLAIN = frozenset({int, bool, float, UInt})
NUMBERS = frozenset({int, UInt, float})


def _equal_maps(left: dict[Any, Any], right: dict[Any, Any]) -> bool:
    if len(left) != len(right):
        return False
    spend(2 * len(left) + sum(map(length_of, left)) // LONG_TEXT)
    return left.keys() == right.keys() and all(
        map(equal, left.values(), map(right.__getitem__, left))
    )


def _equal_lists(left: list[Any], right: list[Any]) -> bool:
    if len(left) != len(right):
        return False
    spend(len(left))
    if type(left) is KeyedList:
        return _equal_maps(
            {left.key_of(item): item for item in left}, {left.key_of(item): item for item in right}
        )
    return all(map(equal, left, right))


def contains(items: list[Any], wanted: Any) -> bool:
    """Whether a list has an item that equals `wanted`."""
    if type(wanted) is str and len(wanted) < LONG_TEXT and len(items) <= _QUICK_ITEMS_MAX:
        spend(len(items) // 8)
        return wanted in items
    spend(len(items))
    return any(equal(item, wanted) for item in items)


_ORDERED = frozenset({bool, str, bytes, Duration, Timestamp})


def compare(left: Any, right: Any) -> int:
    """Return -1, 0 or 1.

    Raises:
        EvaluationError: the values have no order.
    """
    cls, other = type(left), type(right)
    if cls in NUMBERS and other in NUMBERS:
        if float in (cls, other):
            left, right = float(left), float(right)
            if isnan(left) or isnan(right):
                raise EvaluationError("NaN values cannot be ordered")
    elif cls is not other or cls not in _ORDERED:
        raise EvaluationError(NO_OVERLOAD)
    else:
        _spend_on_comparing(left)
    return int(left > right) - int(left < right)


def double_text(number: float) -> str:
    """Format a double like Go's `%g`."""
    if not isfinite(number):
        return "NaN" if isnan(number) else ("+Inf" if number > 0 else "-Inf")
    exact = Decimal(repr(number)).normalize()
    if exact.adjusted() in _PLAIN_EXPONENTS:
        return f"{exact:f}"
    digits, _, exponent = f"{exact:e}".partition("e")
    return f"{digits}e{int(exponent):+03d}"


def shown(value: Any) -> str:
    """Format a value for an error message. Only its type is shown of one that contains others."""
    if isinstance(value, list | dict | Optional):
        return type_name(value)
    spend_on_text(length_of(value))
    if type(value) is bool:
        return "true" if value else "false"
    return double_text(value) if type(value) is float else str(value)
