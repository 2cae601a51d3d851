r"""Reads and writes JSON.

JSON has no comments or tags, so the marks are escapes, which other readers do not notice: binary
data starts with `base64\u003a`, and text that could be taken for it with `\u0062ase64:`.
"""

import json
import re
from collections.abc import Iterable
from typing import Final

from kvstore.ctl.documents import tree
from kvstore.ctl.documents.entries import (
    BASE64,
    UNPRINTABLE,
    Budget,
    Entry,
    Field,
    InvalidDocument,
    Options,
    Unmarked,
    decoded,
    encoded,
    needs_text_mark,
    pasted_cause,
)

_BINARY: Final = '"base64\\u003a'
_TEXT: Final = '"\\u0062ase64:'
_STRING: Final = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*"')
_ENCODER: Final = json.JSONEncoder(ensure_ascii=False)


def write(pairs: Iterable[tuple[Field, Field]]) -> str:
    """Return one object, with a line for each pair."""
    lines = ",\n".join(f"  {_string(name)}: {_string(value)}" for name, value in pairs)
    text = f"{{\n{lines}\n}}\n" if lines else "{}\n"
    return UNPRINTABLE.sub(lambda match: f"\\u{ord(match[0]):04x}", text)


def _string(field: Field) -> str:
    if isinstance(field, bytes):
        return f'{_BINARY}{encoded(field).removeprefix(BASE64)}"'
    if needs_text_mark(field):
        return f'{_TEXT}{field.removeprefix(BASE64)}"'
    return _ENCODER.encode(field)


def read(text: str, options: Options, warnings: list[str]) -> list[Entry]:
    """Return the entries of a document.

    Raises:
        InvalidDocument: it is malformed.
    """
    try:
        content = json.loads(
            text,
            object_pairs_hook=tuple,
            parse_int=tree.Verbatim,
            parse_float=tree.Verbatim,
            parse_constant=tree.Verbatim,
        )
    except json.JSONDecodeError as error:
        raise InvalidDocument(error.lineno, _cause(error)) from error
    except RecursionError as error:
        raise InvalidDocument(1, tree.TOO_DEEP) from error
    root = _Locator(text, warnings).node(content, 0)
    return tree.flattened(root, options, Budget(text), warnings)


def is_flat(text: str) -> bool:
    """Whether a valid document has only strings as values, as an export does."""
    return all(isinstance(value, str) for value in json.loads(text, parse_int=float).values())


def _cause(error: json.JSONDecodeError) -> str:
    before, rest = error.doc[: error.pos].strip(), error.doc[error.pos :]
    if not before and not rest:
        return "the file is empty"
    if rest.startswith(("//", "/*")) or (before and rest.startswith("#")):
        cause = "comments are not allowed"
    elif pasted := pasted_cause(rest[:3]):
        cause = pasted
    elif not before:
        return "this is not JSON: pass --format yaml or --format env if it is one of those"
    elif before.endswith(",") and rest.startswith(("}", "]")):
        cause = f"a comma before {rest[0]} is not allowed"
    elif not rest:
        cause = "the file ends too early"
    else:
        cause = error.msg.removesuffix(" at").removesuffix(" starting")
    return f"invalid JSON at column {error.colno}: {cause}"


class _Locator:
    """Finds the line and the spelling of each parsed string, which `json` does not report.

    In valid JSON, the nth string of the text is the nth string of a depth-first traversal.
    """

    def __init__(self, text: str, warnings: list[str]) -> None:
        self._warnings = warnings
        self._text = text
        self._strings = _STRING.finditer(text)
        self._position = 0
        self._line = 1

    def node(self, content: object, depth: int) -> tree.Node:
        if depth > tree.DEPTH_MAX:
            raise InvalidDocument(self._line, tree.TOO_DEEP)
        if content is None or isinstance(content, tree.Verbatim):
            return content
        if isinstance(content, bool):
            return tree.Verbatim(json.dumps(content))
        if isinstance(content, str):
            return self._field(content)
        if isinstance(content, list):
            return [self.node(item, depth + 1) for item in content]
        assert isinstance(content, tuple)
        mapping: tree.Mapping = {}
        for name, value in content:
            field, line = self._field(name), self._line
            tree.add(mapping, field, tree.Member(self.node(value, depth + 1), line), self._warnings)
        return mapping

    def _field(self, string: str) -> Field:
        start = next(self._strings).start()
        self._line += self._text.count("\n", self._position, start)
        self._position = start
        if self._text.startswith(_BINARY, start):
            return decoded(string, self._line)
        return Unmarked(string) if self._text.startswith(BASE64, start + 1) else string
