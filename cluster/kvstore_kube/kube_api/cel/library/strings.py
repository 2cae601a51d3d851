"""String functions and regular expressions. Indexes count code points."""

import string
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from kvstore_kube.kube_api import patterns, release
from kvstore_kube.kube_api.cel import regexes
from kvstore_kube.kube_api.cel.effort import spend, spend_on_text
from kvstore_kube.kube_api.cel.errors import EvaluationError
from kvstore_kube.kube_api.cel.library.common import matching, scan, traversal
from kvstore_kube.kube_api.cel.overloads import (
    TRAVERSAL,
    UNBOUNDED,
    Cost,
    Estimate,
    Operand,
    function,
    method,
    scaled,
)
from kvstore_kube.kube_api.cel.values import shown

_LOWER = str.maketrans(string.ascii_uppercase, string.ascii_lowercase)
_UPPER = str.maketrans(string.ascii_lowercase, string.ascii_uppercase)
_QUOTED = str.maketrans(
    {
        character: f"\\{name}"
        for character, name in zip('\a\b\f\n\r\t\v\\"', 'abfnrtv\\"', strict=True)
    }
)
_SPACES = "\t\n\v\f\r \x85\xa0\u1680\u2028\u2029\u202f\u205f\u3000" + "".join(
    map(chr, range(0x2000, 0x200B))
)
_UNITS_PER_MATCH = 30
_NEWER_COSTS_SINCE = 37


def _within(index: int, limit: int) -> int:
    if not 0 <= index <= limit:
        raise EvaluationError(f"index out of range: {index}")
    return index


def _index_of(text: str, part: str, start: int = 0) -> int:
    _within(start, UNBOUNDED)
    return text.find(part, start) if part else min(start, len(text))


def _last_index_of(text: str, part: str, start: int | None = None) -> int:
    if start is None:
        return _last(text, part)
    _within(start, UNBOUNDED)
    if not part:
        return min(start, len(text))
    return -1 if start >= len(text) else _last(text[: start + len(part)], part)


def _last(text: str, part: str) -> int:
    """Search backwards in linear time; `str.rfind` is quadratic, and holds the GIL."""
    at = text[::-1].find(part[::-1]) if len(part) <= len(text) else -1
    return at if at < 0 else len(text) - len(part) - at


def _substring(text: str, start: int, end: int | None = None) -> str:
    if end is not None and start > end:
        raise EvaluationError(f"invalid substring range. start: {start}, end: {end}")
    return text[_within(start, len(text)) : None if end is None else _within(end, len(text))]


def _replaced(text: str, old: str, new: str, limit: int = -1) -> str:
    count = text.count(old) if limit < 0 else min(limit, text.count(old))
    spend_on_text(len(text) + count * len(new))
    return text.replace(old, new, count)


def _split(text: str, separator: str, limit: int = -1) -> list[str]:
    if limit == 0:
        return []
    spend(10 * text.count(separator))
    if separator:
        return text.split(separator, max(limit - 1, -1))
    return [*text[: limit - 1], text[limit - 1 :]] if 0 < limit < len(text) else list(text)


def _joined_size(items: list[Any], separator: str = "") -> int:
    spend(len(items))
    for item in items:
        if not isinstance(item, str):
            raise EvaluationError(f"join: invalid input: {shown(item)}")
    return sum(map(len, items)) + len(separator) * max(len(items) - 1, 0)


def quoted(text: str) -> str:
    """Return a string as a CEL literal."""
    return f'"{text.translate(_QUOTED)}"'


def _searching(search: Callable[..., Any], prefix: str) -> Callable[..., Any]:
    def run(text: str, pattern: str, *limit: int) -> Any:
        spend(_UNITS_PER_MATCH)
        try:
            return search(text, pattern, *limit)
        except patterns.PatternError as error:
            raise EvaluationError(f"{prefix}{error}") from None

    return run


def _replace_estimate(text: Operand, old: Operand, new: Operand, *_: Operand) -> Estimate:
    shortest = len(old.literal) if isinstance(old.literal, str) else 0
    if shortest == 0:
        size = (text.size + 1) * new.size + text.size
    else:
        size = text.size if new.size <= shortest else -(-text.size // shortest) * new.size
    return Estimate(scaled(text.size, 2 * TRAVERSAL), size)


def _split_estimate(text: Operand, _: Operand, limit: Operand | None = None) -> Estimate:
    count = text.size if limit is None or limit.literal is None else limit.literal & UNBOUNDED
    return Estimate(scaled(text.size, 2 * TRAVERSAL), count)


def _join_estimate(items: Operand, separator: Operand | None = None) -> Estimate:
    size = items.size * items.item_size if items.type.parameters else 0
    size += 0 if separator is None else separator.size * max(items.size - 1, 0)
    return Estimate(scaled(size), size)


def _matches_estimate(text: Operand, pattern: Operand) -> Estimate:
    return Estimate(matching(text.size, pattern.size))


def _matches_cost(text: str, pattern: str, *_: int) -> int:
    return matching(len(text), len(pattern))


def _global_matches_cost(text: str, pattern: str) -> int:
    spend(_matches_cost(text, pattern))
    return _matches_cost(text, pattern) if release.since(_NEWER_COSTS_SINCE) else 1


def search_estimate(items: Operand, *_: Operand) -> Estimate:
    """Estimate `indexOf` and its kin, which Kubernetes prices alike on lists and strings."""
    if not items.type.parameters:
        return Estimate(scaled(items.size))
    is_text = items.type.parameters[0].name in ("string", "bytes")
    return Estimate(items.size * (1 + (scaled(items.item_size) if is_text else 0)))


SEARCH = Cost(search_estimate, traversal, is_by_name=True)
_COPY = scan(keeps_size=True)
_REPLACE = replace(scan(2 * TRAVERSAL), estimate=_replace_estimate)
_SPLIT = replace(scan(2 * TRAVERSAL), estimate=_split_estimate)
_JOIN = Cost(_join_estimate, lambda *both: scaled(_joined_size(*both), 0.2), is_by_name=True)
_FIND = Cost(
    lambda text, pattern, *_: Estimate(matching(text.size, pattern.size), text.size),
    _matches_cost,
    is_by_name=True,
)
_GLOBAL_MATCHES = Cost(
    lambda *both: _matches_estimate(*both) if release.since(_NEWER_COSTS_SINCE) else Estimate(1),
    _global_matches_cost,
)
_AFFIX = Cost(
    lambda _, part: Estimate(scaled(part.size)),
    lambda text, part: scaled(len(part if release.since(_NEWER_COSTS_SINCE) else text)),
)
_CONTAINS = Cost(
    lambda text, part: Estimate(scaled(text.size) * scaled(part.size)),
    lambda text, part: scaled(len(text)) * scaled(len(part)),
)
_QUOTE = Cost(
    lambda text: Estimate(scaled(text.size), 2 * text.size + 2), lambda text: scaled(len(text))
)
_MATCHES = _searching(regexes.matches, "")
_FIND_ALL = _searching(regexes.find_all, "Illegal regex: ")

OVERLOADS = (
    method("contains", "string, string -> bool", str.__contains__, _CONTAINS),
    method("startsWith", "string, string -> bool", str.startswith, _AFFIX),
    method("endsWith", "string, string -> bool", str.endswith, _AFFIX),
    method("matches", "string, string -> bool", _MATCHES, Cost(_matches_estimate, _matches_cost)),
    function("matches", "string, string -> bool", _MATCHES, _GLOBAL_MATCHES),
    method("find", "string, string -> string", _searching(regexes.find, "Illegal regex: "), _FIND),
    method("findAll", "string, string -> list(string)", _FIND_ALL, _FIND),
    method("findAll", "string, string, int -> list(string)", _FIND_ALL, _FIND),
    method(
        "charAt", "string, int -> string", lambda text, at: text[_within(at, len(text)) : at + 1]
    ),
    method("indexOf", "string, string -> int", _index_of, SEARCH),
    method("indexOf", "string, string, int -> int", _index_of, SEARCH),
    method("lastIndexOf", "string, string -> int", _last_index_of, SEARCH),
    method("lastIndexOf", "string, string, int -> int", _last_index_of, SEARCH),
    method("lowerAscii", "string -> string", lambda text: text.translate(_LOWER), _COPY),
    method("upperAscii", "string -> string", lambda text: text.translate(_UPPER), _COPY),
    method("trim", "string -> string", lambda text: text.strip(_SPACES), _COPY),
    method("substring", "string, int -> string", _substring, _COPY),
    method("substring", "string, int, int -> string", _substring, _COPY),
    method("replace", "string, string, string -> string", _replaced, _REPLACE),
    method("replace", "string, string, string, int -> string", _replaced, _REPLACE),
    method("split", "string, string -> list(string)", _split, _SPLIT),
    method("split", "string, string, int -> list(string)", _split, _SPLIT),
    method("join", "list(string) -> string", "".join, _JOIN),
    method("join", "list(string), string -> string", lambda items, glue: glue.join(items), _JOIN),
    function("strings.quote", "string -> string", quoted, _QUOTE),
)
JSON_PATCH = (
    function(
        "jsonpatch.escapeKey",
        "string -> string",
        lambda key: key.replace("~", "~0").replace("/", "~1"),
        _COPY,
    ),
)
