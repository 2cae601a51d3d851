"""Splits an expression into tokens, and decodes string literals."""

import re
import sys
from typing import NamedTuple

from kvstore_kube.kube_api.cel.syntax import Malformed

END = "<EOF>"
_ESCAPE = (
    r"""\\(?:[abfnrtv"'\\?`]|[0-3][0-7]{2}|[xX][0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8})"""
)
_QUOTED = "|".join(
    [
        *(rf"[rR]{mark * 3}.*?{mark * 3}|[rR]{mark}[^{mark}\n\r]*+{mark}" for mark in "\"'"),
        *(rf"{mark * 3}(?:{_ESCAPE}|[^\\])*?{mark * 3}" for mark in "\"'"),
        *(rf"{mark}(?:{_ESCAPE}|[^\\{mark}\n\r])*+{mark}" for mark in "\"'"),
    ]
)
_TOKEN = re.compile(
    rf"""(?:[\t\n\f\r ]++|//[^\n]*+)*+(?:
    (?P<string>{_QUOTED})
    |(?P<bytes>[bB](?:{_QUOTED}))
    |(?P<word>[A-Za-z_][A-Za-z_0-9]*+)
    |(?P<double>[0-9]*+\.[0-9]++(?:[eE][+-]?[0-9]+)?|[0-9]++[eE][+-]?[0-9]+)
    |(?P<uint>(?:0x[0-9a-fA-F]++|[0-9]++)[uU])
    |(?P<int>0x[0-9a-fA-F]++|[0-9]++)
    |(?P<mark>[=!<>]=|&&|\|\||[-<>\[\]{{}}().,!?:+*/%])
    |(?P<escaped>`[-A-Za-z0-9_./ ]+`)
    |(?P<end>\Z)
    |(?P<unknown>[=&|].?|"(?:{_ESCAPE}|[^\\\n\r])*+\\?.?|'(?:{_ESCAPE}|[^\\\n\r])*+\\?.?|.))""",
    re.VERBOSE | re.DOTALL,
)
_KEYWORDS = frozenset({"true", "false", "null", "in"})
_CONTROLS = dict(zip("abfnrtv", "\a\b\f\n\r\t\v", strict=True))
_SURROGATES = range(0xD800, 0xE000)


class Token(NamedTuple):
    """A token. The kind of a mark or a keyword is its text."""

    kind: str
    text: str
    offset: int


def tokens(text: str) -> list[Token]:
    """Return the tokens of an expression; the last one is `END`.

    Raises:
        Malformed: some characters form no token.
    """
    scanned = []
    for match in _TOKEN.finditer(text):
        kind = match.lastgroup or "end"
        word, offset = match[kind], match.start(kind)
        if kind == "end":
            break
        if kind == "unknown":
            raise Malformed(offset, f"Syntax error: token recognition error at: '{printed(word)}'")
        scanned.append(Token(word if kind == "mark" or word in _KEYWORDS else kind, word, offset))
    return [*scanned, Token(END, END, len(text))]


def printed(text: str) -> str:
    """Return a token's text for an error message."""
    return text.replace("\n", "\\n").replace("\r", "\\r").replace("\t", "\\t")


def unquoted(token: Token) -> str | bytes:
    """Return the value of a string or bytes literal.

    Raises:
        Malformed: an escape sequence is not allowed there.
    """
    is_bytes = token.kind == "bytes"
    text = token.text[1:] if is_bytes else token.text
    is_raw = text[0] in "rR"
    text = text[1:] if is_raw else text
    width = 3 if text.startswith(text[0] * 3) else 1
    text = text[width:-width].replace("\r\n", "\n").replace("\r", "\n")
    if is_bytes:  # one character for each byte, which is what an escape sequence gives
        text = text.encode(errors="replace").decode("latin-1")
    if not is_raw and "\\" in text:
        text = re.sub(_ESCAPE, lambda escape: _unescaped(escape[0], token), text)
    return text.encode("latin-1") if is_bytes else text


def _unescaped(escape: str, token: Token) -> str:
    letter, digits = escape[1], escape[2:]
    if letter.isdigit():
        return chr(int(escape[1:], 8))
    if letter not in "xXuU":
        return _CONTROLS.get(letter, letter)
    if letter in "uU" and token.kind == "bytes":
        raise Malformed(token.offset, "unable to unescape string")
    code = int(digits, 16)
    if code > sys.maxunicode or code in _SURROGATES:
        raise Malformed(token.offset, "invalid unicode code point")
    return chr(code)
