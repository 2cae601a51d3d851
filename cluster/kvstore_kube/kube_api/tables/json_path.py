"""Evaluates the JSONPath expressions of printer columns, in kubectl's syntax.

A path is a list of steps, each mapping a value to zero or more values: `.spec.replicas`,
`.list[0]`, `[-1:]`, `['key']`, `.*`, `..name`, `[?(@.type=="Ready")]`. In names, a backslash
escapes a dot.
"""

import operator
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import islice
from typing import Protocol

from kvstore_kube.kube_api.objects import JsonValue


class PathSyntaxError(ValueError):
    """The text is not a valid JSONPath expression."""


class PathFailed(Exception):
    """A path does not apply to a value, as with an index out of range or a filter on a scalar."""


class Step(Protocol):
    """One step of a path."""

    def follow(self, value: JsonValue) -> Iterator[JsonValue]:
        """Yield the values that this step selects from `value`.

        Raises:
            PathFailed: the step does not apply to the value.
        """


Path = tuple[Step, ...]


def found_at(value: JsonValue, path: Sequence[Step]) -> list[JsonValue]:
    """Return all values that a path selects.

    Raises:
        PathFailed: the path does not apply to the value.
    """
    values = [value]
    for step in path:
        values = [child for parent in values for child in step.follow(parent)]
    return values


def _inside(value: JsonValue) -> list[JsonValue]:
    if isinstance(value, dict):
        return list(value.values())
    return value if isinstance(value, list) else []


@dataclass(frozen=True, slots=True)
class _Field:
    name: str

    def follow(self, value: JsonValue) -> Iterator[JsonValue]:
        if isinstance(value, dict) and self.name in value:
            yield value[self.name]


@dataclass(frozen=True, slots=True)
class _All:
    def follow(self, value: JsonValue) -> Iterator[JsonValue]:
        yield from _inside(value)


@dataclass(frozen=True, slots=True)
class _Descent:
    """Recursive descent (`..`): selects a value and all objects and lists nested in it."""

    def follow(self, value: JsonValue) -> Iterator[JsonValue]:
        if inside := _inside(value):
            yield value
            for child in inside:
                yield from self.follow(child)


@dataclass(frozen=True, slots=True)
class _Literal:
    value: JsonValue

    def follow(self, value: JsonValue) -> Iterator[JsonValue]:
        yield self.value


@dataclass(frozen=True, slots=True)
class _Index:
    at: int

    def follow(self, value: JsonValue) -> Iterator[JsonValue]:
        if value is None:
            return
        if not isinstance(value, list):
            raise PathFailed("only a list has indexes")
        if not -len(value) <= self.at < len(value):
            raise PathFailed(f"array index out of bounds: index {self.at}, length {len(value)}")
        yield value[self.at]


@dataclass(frozen=True, slots=True)
class _Slice:
    start: int | None
    stop: int | None
    step: int | None

    def follow(self, value: JsonValue) -> Iterator[JsonValue]:
        if value is None:
            return
        if not isinstance(value, list):
            raise PathFailed("only a list has indexes")
        start = self._place(self.start, 0, value)
        stop = self._place(self.stop, len(value), value)
        if start == stop:
            return
        if not 0 <= start < len(value) or not start <= stop <= len(value):
            raise PathFailed(f"array index out of bounds: length {len(value)}")
        if self.step is not None and self.step <= 0:
            raise PathFailed("step must be > 0")
        yield from islice(value, start, stop, self.step)

    @staticmethod
    def _place(given: int | None, default: int, value: list[JsonValue]) -> int:
        if given is None:
            return default
        return given + len(value) if given < 0 else given


@dataclass(frozen=True, slots=True)
class _Union:
    paths: tuple[Path, ...]

    def follow(self, value: JsonValue) -> Iterator[JsonValue]:
        for path in self.paths:
            yield from found_at(value, path)


_COMPARISONS: Mapping[str, Callable[[JsonValue, JsonValue], bool]] = {
    "==": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}


@dataclass(frozen=True, slots=True)
class _Filter:
    """Selects the list items that satisfy a condition.

    The item's value at `left` is compared with `right`; without `compare`, it only has to exist.
    """

    left: Path
    compare: Callable[[JsonValue, JsonValue], bool] | None = None
    right: Path = ()

    def follow(self, value: JsonValue) -> Iterator[JsonValue]:
        if not isinstance(value, list):
            raise PathFailed("only a list can be filtered")
        return (element for element in value if self._passes(element))

    def _passes(self, value: JsonValue) -> bool:
        if self.compare is None:
            try:
                return bool(found_at(value, self.left))
            except PathFailed:
                return False
        sides = [found_at(value, self.left), found_at(value, self.right)]
        if not all(sides):
            return False
        (left, *more), (right, *others) = sides
        if more or others:
            raise PathFailed("can only compare one element at a time")
        if type(left) is not type(right) or not isinstance(left, bool | int | float | str):
            raise PathFailed("incompatible types for comparison")
        return self.compare(left, right)


_WORD = r"(?:[^\s.,\[\]$@{}\\]|\\.)+"
_TOKEN = re.compile(
    rf"""(?P<skipped>[ @$])
    |\.\.(?P<below>{_WORD}|)
    |\.(?P<field>{_WORD}|)
    |\[\?\((?P<filter>(?:"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[^"')])*)\)\]
    |\[(?P<bracket>[^\]]*)\]
    |"(?P<double>(?:[^"\\]|\\.)*)"
    |'(?P<single>(?:[^'\\]|\\.)*)'
    |(?P<number>[+-]?\d[\d.]*)
    |(?P<truth>true|false)\b
    """,
    re.VERBOSE,
)
_COMPARISON = re.compile(r"([^!<>=]+)([!<>=]+)(.+)", re.DOTALL)
_KEY = re.compile(r"'([^']*)'")
_ESCAPED = re.compile(r"\\(.)")


@lru_cache(maxsize=4096)
def parse_path(text: str) -> Path:
    """Parse a path. The leading dot and enclosing braces are optional.

    Raises:
        PathSyntaxError: it is malformed.
    """
    rest = text.strip()
    if rest.startswith("{") and rest.endswith("}"):
        rest = rest[1:-1]
    return _parsed(rest if rest[:1] in ("", ".", "[", "$", "@") else f".{rest}")


def _parsed(text: str) -> Path:
    steps: list[Step] = []
    at = 0
    while at < len(text):
        token = _TOKEN.match(text, at)
        if token is None:
            raise PathSyntaxError(f"unrecognized character in {text!r} at {text[at:]!r}")
        steps += _steps(token)
        at = token.end()
    return tuple(steps)


def _steps(token: re.Match[str]) -> list[Step]:
    kind = token.lastgroup
    assert kind is not None, "every alternative is a group"
    return _READERS[kind](token[kind])


def _field(text: str) -> Step:
    return _All() if text == "*" else _Field(_ESCAPED.sub(r"\1", text))


def _number(text: str) -> int | float:
    try:
        return float(text) if "." in text else int(text)
    except ValueError:
        raise PathSyntaxError(f"cannot parse number {text}") from None


def _filter(text: str) -> Step:
    match = _COMPARISON.fullmatch(text)
    if match is None:
        return _Filter(_parsed(text))
    compare = _COMPARISONS.get(match[2])
    if compare is None:
        raise PathSyntaxError(f"unrecognized filter operator {match[2]}")
    return _Filter(_parsed(match[1]), compare, _parsed(match[3]))


def _in_brackets(text: str) -> list[Step]:
    if "," in text:
        return [_Union(tuple(tuple(_in_brackets(part.strip())) for part in text.split(",")))]
    if key := _KEY.fullmatch(text):
        return list(_parsed(f".{key[1]}"))  # an unescaped dot splits the key
    return [_places(":" if text == "*" else text)]


def _places(text: str) -> Step:
    """Parse an index, or a slice `start:stop:step` whose parts are optional."""
    places = text.split(":")
    try:
        if len(places) == 1:
            return _Index(int(text))
        start, stop, step = (int(bound) if bound else None for bound in [*places, ""][:3])
    except ValueError:
        raise PathSyntaxError(f"invalid array index {text}") from None
    return _Slice(start, stop, step)


_READERS: Mapping[str, Callable[[str], list[Step]]] = {
    "skipped": lambda _: [],
    "below": lambda text: [_Descent(), *([_field(text)] if text else [])],
    "field": lambda text: [_field(text)],
    "filter": lambda text: [_filter(text)],
    "bracket": _in_brackets,
    "double": lambda text: [_Literal(_ESCAPED.sub(r"\1", text))],
    "single": lambda text: [_Literal(_ESCAPED.sub(r"\1", text))],
    "number": lambda text: [_Literal(_number(text))],
    "truth": lambda text: [_Literal(text == "true")],
}
