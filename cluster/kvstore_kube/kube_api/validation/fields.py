"""A cursor into an object that knows its path, and collects the errors that are found under it."""

from collections.abc import Callable, Collection, Hashable, Iterable, Iterator
from functools import wraps
from typing import Any

from kvstore_kube.kube_api import field_errors, names, release
from kvstore_kube.kube_api.field_errors import FieldError, Problem
from kvstore_kube.kube_api.go_syntax import go_list
from kvstore_kube.kube_api.metadata import IMMUTABLE, label_errors
from kvstore_kube.kube_api.objects import JsonObject, JsonValue, same
from kvstore_kube.kube_api.quantity import parse_quantity

NEGATIVE = "must be greater than or equal to 0"
_NO_VALUES = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'"
_OWN: Any = object()
"""Stands for the field's own value in an error."""


class Field:
    """A value, which may be absent. It is false if it is absent or empty, like Go's zero values."""

    __slots__ = ("errors", "path", "value")

    def __init__(self, value: JsonValue, path: str = "", errors: list[FieldError] | None = None):
        self.value = value
        self.path = path
        self.errors = [] if errors is None else errors

    def __getitem__(self, name: str) -> "Field":
        value = self.value.get(name) if type(self.value) is dict else None
        return Field(value, f"{self.path}.{name}" if self.path else name, self.errors)

    def __iter__(self) -> Iterator["Field"]:
        for index, item in enumerate(self.value or ()):
            yield Field(item, f"{self.path}[{index}]", self.errors)

    def __len__(self) -> int:
        return len(self.value or ())

    def __bool__(self) -> bool:
        return bool(self.value)

    def entries(self) -> Iterator[tuple["Field", "Field"]]:
        """Return the keys and values of a map; both have the path of their entry."""
        for key in sorted(self.value or ()):
            path = f"{self.path}[{key}]"
            yield Field(key, path, self.errors), Field(self.value[key], path, self.errors)

    def holding(self, value: JsonValue) -> "Field":
        """Return a field with this path and another value."""
        return Field(value, self.path, self.errors)

    def at(self, path: str) -> "Field":
        """Return a field with this value, whose errors name another path."""
        return Field(self.value, path, self.errors)

    @property
    def is_set(self) -> bool:
        """Whether the field is present, even if it is empty."""
        return self.value is not None

    @property
    def text(self) -> str:
        """The string, or an empty one."""
        return self.value if isinstance(self.value, str) else ""

    @property
    def number(self) -> int:
        """The integer, or 0."""
        return self.value if isinstance(self.value, int) else 0

    @property
    def items(self) -> list[Any]:
        """The list, or an empty one."""
        return self.value or []

    def add(self, errors: Iterable[FieldError]) -> None:
        """Record errors that another check has found."""
        self.errors.extend(errors)

    def invalid(self, detail: str, value: object = _OWN) -> None:
        """Record that the value is invalid."""
        self.errors.append(field_errors.invalid(self.path, self._shown(value), detail))

    def inconsistent(self, detail: str) -> None:
        """Record that the value is invalid, without showing it."""
        self.errors.append(FieldError(Problem.INVALID, self.path, detail=detail))

    def missing(self, detail: str = "") -> None:
        """Record that a value is required."""
        self.errors.append(field_errors.required(self.path, detail))

    def forbidden(self, detail: str) -> None:
        """Record that the field must not be set, or must not change."""
        self.errors.append(field_errors.forbidden(self.path, detail))

    def duplicate(self, value: object = _OWN) -> None:
        """Record that an earlier item has the same key."""
        self.errors.append(field_errors.duplicate(self.path, self._shown(value)))

    def unsupported(self, allowed: Iterable[str], value: object = _OWN) -> None:
        """Record that the value is not one of those allowed."""
        self.errors.append(field_errors.not_supported(self.path, self._shown(value), allowed))

    def too_long(self, bytes_max: int) -> None:
        """Record that the value is too long."""
        self.errors.append(field_errors.too_long(self.path, bytes_max))

    def _shown(self, value: object) -> object:
        value = self.value if value is _OWN else value
        if release.since(34):
            return value
        if value and isinstance(value, list) and isinstance(value[0], str):
            return go_list(value)
        return "null" if value is None else value

    def require(self, detail: str = "") -> bool:
        """Check that the field is not empty."""
        if not self.value:
            self.missing(detail)
        return bool(self.value)

    def require_set(self, detail: str = "") -> bool:
        """Check that the field is present."""
        if self.value is None:
            self.missing(detail)
        return self.value is not None

    def one_of(self, allowed: Collection[str]) -> bool:
        """Check a string against its allowed values; an absent one counts as empty."""
        if self.text not in allowed:
            self.unsupported(allowed, self.text)
        return self.text in allowed

    def one_of_if_set(self, allowed: Collection[str]) -> None:
        """Check an optional string against its allowed values."""
        if self.value is not None:
            self.one_of(allowed)

    def follows(self, rule: names.NameRule) -> bool:
        """Check a string with a name validator; an absent one counts as empty."""
        problems = rule(self.text)
        for problem in problems:
            self.invalid(problem, self.text)
        return not problems

    def follows_if_set(self, rule: names.NameRule) -> None:
        """Check an optional string with a name validator."""
        if self.value is not None:
            self.follows(rule)

    def require_name(self, rule: names.NameRule, detail: str = "") -> bool:
        """Check that a string is not empty, and then with a name validator."""
        return self.require(detail) and self.follows(rule)

    def non_negative(self, *fields: str) -> None:
        """Check integer fields of this struct."""
        for name in fields:
            if (count := self[name]).number < 0:
                count.invalid(NEGATIVE)

    def non_negative_quantity(self) -> None:
        """Check an optional quantity."""
        if self.value is not None and parse_quantity(self.value).nano < 0:
            self.invalid(NEGATIVE)

    def items_max(self, count: int) -> bool:
        """Check the length of a list or a map."""
        if len(self) > count:
            self.errors.append(field_errors.too_many(self.path, len(self), count))
        return len(self) <= count

    def bytes_max(self, count: int) -> bool:
        """Check the length of a string."""
        fits = len(self.text.encode()) <= count
        if not fits:
            self.too_long(count)
        return fits

    def unique(self, seen: set[Any], key: Hashable = _OWN) -> bool:
        """Check that the string, or `key`, is not in `seen`, and add it."""
        value = self.text if key is _OWN else key
        is_new = value not in seen
        if not is_new:
            self.duplicate(value)
        seen.add(value)
        return is_new

    def keeps(self, old: "Field", shown: Callable[[Any], object] | None = None) -> None:
        """Check that an immutable field has its old value."""
        if not same(self.value, old.value):
            self.invalid(IMMUTABLE, _OWN if shown is None or not self.is_set else shown(self.value))

    def labels(self) -> None:
        """Check a map of labels."""
        self.add(label_errors(self.path, self.value or {}))

    def selector(self) -> bool:
        """Check an optional LabelSelector."""
        count = len(self.errors)
        self["matchLabels"].labels()
        for requirement in self["matchExpressions"]:
            requirement.requirement()
        return len(self.errors) == count

    def requirement(self, *, of_labels: bool = True, knows_operators: bool = True) -> None:
        """Check a requirement of a label selector, or else of a field selector."""
        operator, values = self["operator"], self["values"]
        if not of_labels:
            self["key"].require("must be specified")
        if operator.text in ("In", "NotIn"):
            values.require("must be specified when `operator` is 'In' or 'NotIn'")
        elif operator.text in ("Exists", "DoesNotExist"):
            if values:
                values.forbidden(_NO_VALUES)
        elif knows_operators:
            operator.invalid("not a valid selector operator", operator.text)
        if of_labels:
            self["key"].follows(names.qualified_name)
            for value in values:
                value.follows(names.label_value)


def checker(
    check: Callable[[Field, Field], None],
) -> Callable[[JsonObject, JsonObject | None], list[FieldError]]:
    """Adapt a function of the new and the old object, which is absent on create, to a table."""

    @wraps(check)
    def errors(new: JsonObject, old: JsonObject | None) -> list[FieldError]:
        root = Field(new)
        check(root, Field(old))
        return root.errors

    return errors


def reworded(minor: int, before: str, since: str = "") -> str:
    """Return the text of a message that changed in release 1.`minor`."""
    return since if release.since(minor) else before
