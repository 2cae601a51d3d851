"""Flattens a JSON or YAML document: `{"app": {"size": 3}}` is the key `app/size`.

A list is one value, written as JSON. With a key per item, importing a shorter list would leave the
old items behind.
"""

import json
from collections.abc import Iterator
from typing import Final, NamedTuple, TypeAlias

from kvstore.ctl.documents.entries import (
    Budget,
    Entry,
    Field,
    InvalidDocument,
    Options,
    replaced,
    shown,
)

DEPTH_MAX: Final = 100
TOO_DEEP: Final = f"the document is nested more than {DEPTH_MAX} levels deep"


class Verbatim(str):
    """A number or a Boolean, as it is written."""

    __slots__ = ()


class Omitted(str):
    """The value of a YAML name that has nothing after its colon: empty, or null in a list."""

    __slots__ = ()


class Null(str):
    """YAML's null, as it is written."""

    __slots__ = ()


class Member(NamedTuple):
    """A mapping's value, with the line of its name."""

    node: "Node"
    line: int


Mapping: TypeAlias = dict[Field, Member]
Node: TypeAlias = "Field | list[Node] | Mapping | None"


def add(mapping: Mapping, name: Field, member: Member, warnings: list[str]) -> None:
    """Add a member to a mapping. It replaces one of the same name, with a warning."""
    if name in mapping:
        warnings.append(replaced(name, member.line, mapping[name].line))
    mapping[name] = member


def flattened(root: Node, options: Options, budget: Budget, warnings: list[str]) -> list[Entry]:
    """Return an entry for each value that is not a mapping, in the document's order.

    Raises:
        InvalidDocument: the root is not a mapping, a value is null, or a limit is exceeded.
    """
    if root is None or isinstance(root, Null):
        raise InvalidDocument(1, "the document is empty")
    if not isinstance(root, dict):
        kind = "a list" if isinstance(root, list) else "a single value"
        raise InvalidDocument(1, f"the document must be a mapping of keys to values, not {kind}")
    if root.keys() >= {"header", "kvs"} and isinstance(root["kvs"].node, list):
        raise InvalidDocument(
            root["kvs"].line, "this is the output of `get -w json`: create the file with `export`"
        )
    return list(_Flattening(options, budget, warnings).entries(root, "", 1))


class _Flattening:
    def __init__(self, options: Options, budget: Budget, warnings: list[str]) -> None:
        self._warnings = warnings
        self._nulls = options.nulls
        self._budget = budget

    def entries(self, mapping: Mapping, above: Field, depth: int) -> Iterator[Entry]:
        for name, (node, line) in mapping.items():
            path = _joined(above, name)
            self._visit(node, line, depth, len(path))
            if isinstance(node, dict):
                yield from self.entries(node, _joined(path, "/"), depth + 1)
            elif isinstance(node, list):
                yield Entry(path, self._json(node, line, depth), line)
            elif node is None or isinstance(node, Null):
                yield from self._null(path, node, line)
            elif self._nulls != "skip" or not isinstance(node, Omitted):
                yield Entry(path, node, line)

    def _null(self, path: Field, spelling: Null | None, line: int) -> Iterator[Entry]:
        advice = "pass --nulls skip or --nulls empty, or put the value in quotes"
        if self._nulls == "empty":
            yield Entry(path, "", line)
        elif self._nulls is None and spelling is not None:
            self._warnings.append(
                f"line {line}: {shown(path)} is null, and is stored as written: {advice}"
            )
            yield Entry(path, str(spelling), line)
        elif self._nulls != "skip":
            raise InvalidDocument(line, f"{shown(path)} is null, which a key cannot hold: {advice}")

    def _json(self, node: Node, line: int, depth: int) -> str:
        self._visit(node, line, depth)
        if isinstance(node, dict):
            members = [
                f"{self._json(name, line, depth)}: {self._json(member.node, line, depth + 1)}"
                for name, member in node.items()
            ]
            return f"{{{', '.join(members)}}}"
        if isinstance(node, list):
            return f"[{', '.join([self._json(item, line, depth + 1) for item in node])}]"
        if isinstance(node, bytes):
            raise InvalidDocument(line, "a list is stored as JSON, and cannot hold binary data")
        if node is None or isinstance(node, Omitted | Null):
            return "null"
        return node if isinstance(node, Verbatim) else json.dumps(node, ensure_ascii=False)

    def _visit(self, node: Node, line: int, depth: int, path_length: int = 0) -> None:
        if depth > DEPTH_MAX:
            raise InvalidDocument(line, TOO_DEEP)
        self._budget.spend(line, path_length + (len(node) if isinstance(node, str | bytes) else 0))


def _joined(start: Field, end: Field) -> Field:
    if not start:
        return end  # keeps the type, which may be `Unmarked`
    if isinstance(start, str) and isinstance(end, str):
        return start + end
    return b"".join(part.encode() if isinstance(part, str) else part for part in (start, end))
