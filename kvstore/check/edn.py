"""A minimal parser for EDN, the Clojure data notation that Jepsen histories use.

It supports nil, booleans, numbers, strings, characters, keywords, symbols, lists, vectors, maps and
sets. Comments and discards are skipped, and tags are dropped. Nesting depth is bounded.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import TypeAlias

from kvstore.check.json_value import MalformedHistory

_DEPTH_MAX = 64


@dataclass(frozen=True, slots=True)
class Keyword:
    """A keyword (without its colon) or a symbol."""

    name: str


Edn: TypeAlias = "bool | int | float | str | Keyword | tuple[Edn, ...] | dict[Edn, Edn] | None"

_TOKEN = re.compile(
    r"""[\s,]+ | ;[^\n]*                           # whitespace, comments
    | (?P<string> "(?:[^"\\]|\\.)*" )
    | (?P<open> \#?\{ | \( | \[ )
    | (?P<close> [)\]}] )
    | (?P<discard> \#_ )
    | (?P<tag> \#[A-Za-z][^\s,()\[\]{}"]* )
    | (?P<character> \\\S[^\s,()\[\]{}"\\;]* )
    | (?P<symbolic> \#\#(?:-?Inf|NaN) )
    | (?P<atom> [^\s,()\[\]{}"\\;\#][^\s,()\[\]{}";]* )
    """,
    re.VERBOSE | re.DOTALL,
)
_NUMBER = re.compile(r"[+-]?\d+(?:N|(?P<fraction>(?:\.\d*)?(?:[eE][+-]?\d+)?M?))?")
_CLOSERS = {"(": ")", "[": "]", "{": "}", "#{": "}"}
_CONSTANTS: dict[str, Edn] = {"nil": None, "true": True, "false": False}
_ESCAPES = {"n": "\n", "t": "\t", "r": "\r", "b": "\b", "f": "\f"}
_ESCAPE = re.compile(r"\\(u[0-9a-fA-F]{4}|.)", re.DOTALL)
_CHARACTERS = {"newline": "\n", "tab": "\t", "return": "\r", "space": " "}


def read_edn(text: str) -> Iterator[Edn]:
    """Yield each top-level value in `text`.

    Raises:
        MalformedHistory: the text is not supported EDN; the message gives the line.
    """
    reader = _Reader(text)
    while (token := reader.next_token()) is not None:
        if token[0] == "discard":
            reader.value(reader.needed_token(), 1)
        else:
            yield reader.value(token, 0)


def _unescaped(text: str) -> str:
    def character(match: re.Match[str]) -> str:
        name = match[1]
        return chr(int(name[1:], 16)) if len(name) > 1 else _ESCAPES.get(name, name)

    # As in Java, a character beyond U+FFFF is escaped as two surrogates.
    units = _ESCAPE.sub(character, text).encode("utf-16-le", "surrogatepass")
    return units.decode("utf-16-le", "surrogatepass")


class _Reader:
    def __init__(self, text: str) -> None:
        self._text = text
        self._position = 0

    def next_token(self) -> tuple[str, str] | None:
        """Return the kind and text of the next token, or None at the end of the input."""
        while self._position < len(self._text):
            match = _TOKEN.match(self._text, self._position)
            if match is None:
                raise self._malformed("cannot be read")
            self._position = match.end()
            if match.lastgroup is not None:
                return match.lastgroup, match.group()
        return None

    def needed_token(self) -> tuple[str, str]:
        """Return the next token; the end of the input is an error."""
        token = self.next_token()
        if token is None:
            raise self._malformed("ends inside a value")
        return token

    def value(self, token: tuple[str, str], depth: int) -> Edn:
        """Parse the value that starts with `token`."""
        kind, text = token
        if depth > _DEPTH_MAX:
            raise self._malformed(f"is nested deeper than {_DEPTH_MAX}")
        match kind:
            case "string":
                return _unescaped(text[1:-1])
            case "open":
                return self._collection(text, depth)
            case "tag" | "discard":
                if kind == "discard":
                    self.value(self.needed_token(), depth + 1)
                return self.value(self.needed_token(), depth + 1)
            case "character":
                is_code = len(text) == len("\\u0000") and text[1] == "u"
                return _unescaped(text) if is_code else _CHARACTERS.get(text[1:], text[1:])
            case "symbolic":
                return Keyword(text)  # JSON has no such numbers, and NaN would equal nothing
            case "atom":
                return self._atom(text)
            case _:
                raise self._malformed(f"has a stray {text!r}")

    def _collection(self, opener: str, depth: int) -> Edn:
        items: list[Edn] = []
        while True:
            kind, text = self.needed_token()
            if kind == "close":
                if text != _CLOSERS[opener]:
                    raise self._malformed(f"closes {opener!r} with {text!r}")
                break
            if kind == "discard":
                self.value(self.needed_token(), depth + 1)
            else:
                items.append(self.value((kind, text), depth + 1))
        if opener == "#{":  # equal sets may be printed in different orders
            return tuple(sorted(items, key=lambda item: (len(repr(item)), repr(item))))
        if opener != "{":
            return tuple(items)
        if len(items) % 2:
            raise self._malformed("has a map with a key and no value")
        try:
            return dict(zip(items[::2], items[1::2], strict=True))
        except TypeError as problem:
            raise self._malformed("has a map as a key") from problem

    def _atom(self, text: str) -> Edn:
        if text in _CONSTANTS:
            return _CONSTANTS[text]
        number = _NUMBER.fullmatch(text)
        if number is None:
            return Keyword(text.removeprefix(":"))
        try:
            return float(text.rstrip("M")) if number["fraction"] else int(text.rstrip("N"))
        except ValueError as problem:
            raise self._malformed(f"has a number that is too long: {text[:20]}…") from problem

    def _malformed(self, what: str) -> MalformedHistory:
        line = self._text.count("\n", 0, self._position) + 1
        return MalformedHistory(f"line {line}: the EDN {what}")
