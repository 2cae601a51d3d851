"""Parses the `+k8s:` validation tags of `data/field_rules.txt`, and checks those on one value."""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.field_errors import (
    FieldError,
    Problem,
    invalid,
    not_supported,
    too_long,
)
from kvstore_kube.kube_api.tags.formats import FORMATS, exceeded_bytes_max

_TAG = re.compile(r"(\w+)(?:\((.*?)\))?(?:=(.*))?")


@dataclass(frozen=True, slots=True)
class Rule:
    """One tag: `name(argument)=value`. The value of some is another tag."""

    name: str
    argument: str
    value: str
    is_enforced: bool
    """Whether upstream reports its errors, rather than those of an equivalent handwritten rule."""

    @property
    def inner(self) -> "Rule":
        """The tag that is this tag's value."""
        return _parsed(self.value, is_enforced=self.is_enforced)


def rules_of(text: str, current: release.Release) -> list[Rule]:
    """Parse a field's tags, leaving out those that the feature gates turn off."""
    levels = {
        "": current.minor >= 36 or current.enabled("DeclarativeValidationTakeover"),  # noqa: PLR2004
        "beta": current.enabled("DeclarativeValidationBeta"),
        "alpha": False,
    }
    rules = []
    for declaration in text.split("; "):
        level, _, tag = declaration.rpartition(" ")
        rule = _parsed(tag, is_enforced=levels[level])
        if rule.name not in ("ifEnabled", "ifDisabled"):
            rules.append(rule)
        elif current.enabled(rule.argument) == (rule.name == "ifEnabled"):
            rules.append(rule.inner)
    return rules


def _parsed(tag: str, *, is_enforced: bool) -> Rule:
    match = _TAG.fullmatch(tag)
    assert match is not None, f"{tag} is a tag"
    return Rule(match[1], match[2] or "", match[3] or "", is_enforced)


def value_errors(rule: Rule, path: str, value: Any) -> Iterator[FieldError]:
    """Check a value that is set against a rule; rules about other things find nothing."""
    if rule.name in CHECKS:
        yield from CHECKS[rule.name](rule, path, value)


def items_of(path: str, value: Any) -> Iterator[tuple[str, Any]]:
    """Yield the path and the value of each item of a list or a map."""
    pairs = value.items() if isinstance(value, dict) else enumerate(value)
    return ((f"{path}[{key}]", item) for key, item in pairs)


def _bound(sign: int, word: str, rule: Rule, path: str, value: int) -> Iterator[FieldError]:
    if (value - int(rule.value)) * sign < 0:
        yield invalid(path, value, f"must be {word} than or equal to {rule.value}")


def _max_bytes(rule: Rule, path: str, value: str) -> Iterator[FieldError]:
    if len(value.encode()) > int(rule.value):
        yield too_long(path, int(rule.value))


def _max_length(rule: Rule, path: str, value: str) -> Iterator[FieldError]:
    if len(value) > int(rule.value):
        unit = "characters" if release.since(36) else "bytes"
        yield FieldError(Problem.TOO_LONG, path, "", f"may not be more than {rule.value} {unit}")


def _enum(rule: Rule, path: str, value: str) -> Iterator[FieldError]:
    if value not in rule.value.split("|"):
        yield not_supported(path, value, rule.value.split("|"))


def _format(rule: Rule, path: str, value: str) -> Iterator[FieldError]:
    if limit := exceeded_bytes_max(rule.value, value):
        yield too_long(path, limit)
    yield from (invalid(path, value, problem) for problem in FORMATS[rule.value](value))


def _each_value(rule: Rule, path: str, value: Any) -> Iterator[FieldError]:
    inner = rule.inner
    for where, item in items_of(path, value):
        yield from value_errors(inner, where, item)


def _each_key(rule: Rule, path: str, value: Any) -> Iterator[FieldError]:
    inner = rule.inner
    for key in value:
        yield from value_errors(inner, path, key)


CHECKS: Mapping[str, Callable[[Rule, str, Any], Iterator[FieldError]]] = {
    "eachKey": _each_key,
    "eachVal": _each_value,
    "enum": _enum,
    "format": _format,
    "maxBytes": _max_bytes,
    "maxLength": _max_length,
    "maximum": partial(_bound, -1, "less"),
    "minimum": partial(_bound, 1, "greater"),
}
