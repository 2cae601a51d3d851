"""Reads and writes YAML. Binary data has the standard tag, `!!binary`.

The reader builds its tree from PyYAML's events. PyYAML's loaders would turn `no` into False and
`1.10` into 1.1, accept a name twice, and expand merges without a limit.
"""

import re
from collections.abc import Iterable, Iterator
from typing import Final

import yaml

from kvstore.ctl.documents import tree
from kvstore.ctl.documents.entries import (
    UNPRINTABLE,
    Budget,
    Entry,
    Field,
    InvalidDocument,
    Options,
    Unmarked,
    decoded,
    needs_text_mark,
    pasted_cause,
    shown,
    unmarked,
)

_STANDARD: Final = "tag:yaml.org,2002:"
_NULLS: Final = frozenset(("~", "null", "Null", "NULL"))
_JSON_LITERAL: Final = re.compile(r"true|false|-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][-+]?[0-9]+)?")
_NO_BREAK_INDENT: Final = re.compile("^ *\xa0", re.MULTILINE)
_PARSER: Final = yaml.CBaseLoader if yaml.__with_libyaml__ else yaml.BaseLoader


class _Dumper(yaml.SafeDumper):
    def ignore_aliases(self, data: object) -> bool:
        return True

    def represent_text(self, text: str) -> yaml.Node:
        is_quoted = UNPRINTABLE.search(text) or needs_text_mark(text)
        style = '"' if is_quoted else "|" if "\n" in text else None
        return self.represent_scalar(f"{_STANDARD}str", text, style=style)


_Dumper.add_representer(str, _Dumper.represent_text)
_Dumper.add_representer(Unmarked, _Dumper.represent_text)


def write(pairs: Iterable[tuple[Field, Field]]) -> str:
    """Return one mapping, with block scalars for multiline text."""
    text = yaml.dump(
        dict(pairs), Dumper=_Dumper, allow_unicode=True, sort_keys=False, default_flow_style=False
    )
    return UNPRINTABLE.sub(lambda match: f"\\u{ord(match[0]):04x}", text)


def read(text: str, options: Options, warnings: list[str]) -> list[Entry]:
    """Return the entries of a document, and append to `warnings`.

    Raises:
        InvalidDocument: it is malformed.
    """
    budget = Budget(text)
    try:
        composer = _Composer(yaml.parse(text, Loader=_PARSER), budget, warnings)
        root = composer.document()
    except yaml.MarkedYAMLError as error:
        raise _syntax_error(error, text) from error
    except yaml.reader.ReaderError as error:
        character = chr(error.character)
        line = text.count("\n", 0, text.find(character)) + 1
        raise InvalidDocument(line, f"YAML does not allow the character {character!a}") from error
    warnings += [
        f"line {line}: the tag {shown(tag)} is ignored" for tag, line in composer.tags.items()
    ]
    if match := _NO_BREAK_INDENT.search(text):
        line = text.count("\n", 0, match.start()) + 1
        warnings.append(f"line {line} starts with a no-break space, which is text, not indentation")
    return tree.flattened(root, options, budget, warnings)


def _syntax_error(error: yaml.MarkedYAMLError, text: str) -> InvalidDocument:
    mark = error.problem_mark
    assert mark is not None
    cause = f"invalid YAML at column {mark.column + 1}: {error.problem}"
    lines = ["", *text.split("\n"), ""]
    # A name whose colon is not recognized is often noticed only on the next line.
    previous, line = lines[min(mark.line, len(lines) - 2) :][:2]
    if line.lstrip(" ").startswith("\t"):
        cause += ": indent with spaces, not tabs"
    elif pasted := pasted_cause(line):
        cause += f": {pasted}"
    elif ":\xa0" in previous:
        return InvalidDocument(mark.line, pasted_cause(previous))
    elif error.context and error.context_mark is not None:
        cause += f" ({error.context} that starts on line {error.context_mark.line + 1})"
    return InvalidDocument(mark.line + 1, cause)


def _line(event: yaml.Event) -> int:
    assert event.start_mark is not None
    return event.start_mark.line + 1


class _Composer:
    """Builds a tree from the parser's events. An alias shares the node of its anchor."""

    def __init__(self, events: Iterator[yaml.Event], budget: Budget, warnings: list[str]) -> None:
        self._warnings = warnings
        self._events = events
        self._budget = budget
        self._anchors: dict[str, tree.Node] = {}
        self.tags: dict[str, int] = {}
        """The first line of each application-specific tag."""

    def document(self) -> tree.Node:
        """Return the only document that is not empty."""
        root: tree.Node = None
        for event in self._events:
            if not isinstance(event, yaml.DocumentStartEvent):
                continue
            node = self._node(next(self._events), 0)
            if isinstance(node, tree.Omitted):
                continue
            if not (root is None or isinstance(root, tree.Null)):
                raise InvalidDocument(
                    _line(event), "a second document starts here: import one at a time"
                )
            root = node
        return root

    def _node(self, event: yaml.Event, depth: int) -> tree.Node:
        if depth > tree.DEPTH_MAX:
            raise InvalidDocument(_line(event), tree.TOO_DEEP)
        if isinstance(event, yaml.AliasEvent):
            if event.anchor not in self._anchors:
                cause = f"the alias *{event.anchor} must come after the whole value of its anchor"
                raise InvalidDocument(_line(event), cause)
            return self._anchors[event.anchor]
        assert isinstance(event, yaml.ScalarEvent | yaml.CollectionStartEvent)
        if event.tag and event.tag != "!" and not event.tag.startswith(_STANDARD):
            self.tags.setdefault(event.tag, _line(event))
        node: tree.Node
        if isinstance(event, yaml.ScalarEvent):
            node = _scalar(event)
        elif isinstance(event, yaml.SequenceStartEvent):
            node = [self._node(item, depth + 1) for item in self._until_end()]
        else:
            node = self._mapping(depth)
        if event.anchor is not None:
            self._anchors[event.anchor] = node
        return node

    def _until_end(self) -> Iterator[yaml.Event]:
        while not isinstance(event := next(self._events), yaml.CollectionEndEvent):
            yield event

    def _mapping(self, depth: int) -> tree.Mapping:
        own: tree.Mapping = {}
        merged: tree.Mapping = {}
        for event in self._until_end():
            line = _line(event)
            name = self._node(event, depth + 1)
            value = self._node(next(self._events), depth + 1)
            if isinstance(event, yaml.ScalarEvent) and event.value == "<<" and event.implicit[0]:
                merged |= self._merged(value, line)
                continue
            if not isinstance(name, str | bytes):
                raise InvalidDocument(line, "a name must be text: put it in quotes")
            name = str(name) if isinstance(name, tree.Verbatim | tree.Omitted | tree.Null) else name
            tree.add(own, name, tree.Member(value, line), self._warnings)
        return merged | own if merged else own

    def _merged(self, value: tree.Node, line: int) -> tree.Mapping:
        """Return the members that `<<` adds. Of several mappings, the first takes precedence."""
        merged: tree.Mapping = {}
        for source in reversed(value) if isinstance(value, list) else [value]:
            if not isinstance(source, dict):
                raise InvalidDocument(line, "<< must be followed by a mapping or a list of them")
            self._budget.spend(line, items=1 + len(source))
            merged |= source
        return merged


def _scalar(event: yaml.ScalarEvent) -> Field:
    text = event.value
    if event.tag == f"{_STANDARD}binary":
        return decoded("".join(text.split()), _line(event))
    if event.tag == f"{_STANDARD}null":
        return tree.Null(text)
    if event.style or event.tag == f"{_STANDARD}str":
        return text
    if not text:
        return tree.Omitted()
    if text in _NULLS:
        return tree.Null(text)
    return tree.Verbatim(text) if _JSON_LITERAL.fullmatch(text) else unmarked(text)
