"""Validation errors for one field of an object, worded like Kubernetes' `field.Error`."""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.objects import compact, joined_quoted, quoted


class Problem(Enum):
    """An error type: its message prefix, and its reason in a Status."""

    NOT_FOUND = ("Not found", "FieldValueNotFound")
    REQUIRED = ("Required value", "FieldValueRequired")
    DUPLICATE = ("Duplicate value", "FieldValueDuplicate")
    INVALID = ("Invalid value", "FieldValueInvalid")
    NOT_SUPPORTED = ("Unsupported value", "FieldValueNotSupported")
    FORBIDDEN = ("Forbidden", "FieldValueForbidden")
    TOO_LONG = ("Too long", "FieldValueTooLong")
    TOO_MANY = ("Too many", "FieldValueTooMany")
    INTERNAL = ("Internal error", "InternalError")
    TYPE_INVALID = ("Invalid value", "FieldValueTypeInvalid")


class Printed(str):
    """A value that messages show without quotes."""

    __slots__ = ()


_OMITTED = Printed("")
ESCAPED_BY_GO = {ord(character): f"\\u{ord(character):04x}" for character in "<>&\u2028\u2029"}
_WITHOUT_VALUE = {Problem.REQUIRED, Problem.FORBIDDEN, Problem.TOO_LONG, Problem.INTERNAL}


@dataclass(frozen=True, slots=True)
class FieldError:
    """One error at one path, such as `spec.containers[0].name`."""

    problem: Problem
    path: str
    value: object = _OMITTED
    detail: str = ""

    @property
    def body(self) -> str:
        """The error message without the path, as a Status cause carries it."""
        text = self.problem.value[0]
        if self.problem not in _WITHOUT_VALUE and self.value is not _OMITTED:
            text = f"{text}: {_shown(self.value)}"
        return f"{text}: {self.detail}" if self.detail else text

    def __str__(self) -> str:
        return f"{self.path}: {self.body}" if self.path else self.body


def _shown(value: object) -> str:
    if isinstance(value, Printed):
        return str.__str__(value)
    if isinstance(value, str):
        return quoted(value)
    if release.since(34):
        return as_json(value)
    return '"null"' if value is None else compact(value)


def as_json(value: object) -> str:
    """Return compact JSON, with the characters escaped that Go escapes."""
    return compact(value).translate(ESCAPED_BY_GO)


def printed(before_34: str, value: object) -> object:
    """Return what a message shows of a struct, list or map: JSON since 1.34, Go syntax before."""
    return value if release.since(34) else Printed(before_34)


def required(path: str, detail: str = "") -> FieldError:
    """A value is required."""
    return FieldError(Problem.REQUIRED, path, "", detail)


def invalid(path: str, value: object, detail: str) -> FieldError:
    """The value is malformed, or inconsistent with other fields."""
    return FieldError(Problem.INVALID, path, value, detail)


def type_invalid(path: str, value: object, detail: str) -> FieldError:
    """The value does not have the JSON type that the schema requires."""
    return FieldError(Problem.TYPE_INVALID, path, value, detail)


def forbidden(path: str, detail: str) -> FieldError:
    """The field must not be set, or must not change."""
    return FieldError(Problem.FORBIDDEN, path, "", detail)


def duplicate(path: str, value: object) -> FieldError:
    """Another item has the same key."""
    return FieldError(Problem.DUPLICATE, path, value)


def not_found(path: str, value: object) -> FieldError:
    """The value names something that does not exist."""
    return FieldError(Problem.NOT_FOUND, path, value)


def not_supported(path: str, value: object, supported: Iterable[str]) -> FieldError:
    """The value is not one of those that are allowed."""
    detail = f"supported values: {joined_quoted(supported)}"
    return FieldError(Problem.NOT_SUPPORTED, path, value, detail)


def too_long(path: str, bytes_max: int) -> FieldError:
    """The value is too long."""
    return FieldError(Problem.TOO_LONG, path, "", f"may not be more than {_of(bytes_max, 'byte')}")


def too_many(path: str, actual: int, items_max: int) -> FieldError:
    """The list has too many items."""
    return FieldError(Problem.TOO_MANY, path, actual, f"must have at most {_of(items_max, 'item')}")


def _of(count: int, noun: str) -> str:
    return f"{count} {noun}{'' if count == 1 and release.since(34) else 's'}"


def aggregate(errors: Iterable[FieldError]) -> str:
    """Join the distinct error messages: a single one as it is, several as `[a, b]`."""
    texts = list(dict.fromkeys(str(error) for error in errors))
    return texts[0] if len(texts) == 1 else f"[{', '.join(texts)}]"
