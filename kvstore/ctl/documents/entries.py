"""The entries of a document, the options and limits of reading one, and Base64 for binary data."""

import base64
import re
from dataclasses import dataclass
from typing import Final, Literal, NamedTuple

from kvstore.ctl.output.terminal import visible

BASE64: Final = "base64:"
UNPRINTABLE: Final = re.compile("[\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff]")
"""Control and bidirectional formatting characters. YAML treats some of them as line breaks."""
_NAME_SHOWN_MAX: Final = 80
_EXPANDED_CHARACTERS: Final = 32 * 1024 * 1024
_EXPANSION_FACTOR: Final = 64
_ITEM_CHARACTERS: Final = 100
"""The cost of an item besides its text, so that empty ones count too."""


class Unmarked(str):
    """Text that starts with `base64:` and is spelled as older versions spelled binary data."""

    __slots__ = ()


Field = str | bytes
"""A name or a value: text, or bytes that the document marks as binary."""


class Entry(NamedTuple):
    """A name and its value, with the line of the name."""

    name: Field
    value: Field
    line: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """How to read what a document leaves open."""

    nulls: Literal["refuse", "skip", "empty"] | None = None
    """None refuses them too, but stores YAML's as they are written, with a warning."""
    interpolates: bool = False
    """Whether `${NAME}` in .env is replaced by the value from an earlier line."""
    is_old_export: bool | None = None
    """Whether an older version exported the document; None decides by its content."""


class InvalidDocument(ValueError):
    """A document cannot be imported. The message has the line and the cause, but no value."""

    def __init__(self, line: int, cause: str) -> None:
        super().__init__(f"line {line}: {cause}")


class Budget:
    """Bounds what a document expands to, because aliases and references can multiply its size."""

    def __init__(self, text: str) -> None:
        self._left = _EXPANDED_CHARACTERS + _EXPANSION_FACTOR * len(text)

    def spend(self, line: int, characters: int = 0, *, items: int = 1) -> None:
        """Count expanded data.

        Raises:
            InvalidDocument: the limit is reached.
        """
        self._left -= characters + items * _ITEM_CHARACTERS
        if self._left < 0:
            raise InvalidDocument(
                line,
                f"the file expands to more than {_EXPANSION_FACTOR} times its size: "
                "look for aliases or references that repeat each other",
            )


def shown(name: Field) -> str:
    """Return a name for a message: printable, and of limited length."""
    text = visible(name if isinstance(name, bytes) else name.encode(errors="backslashreplace"))
    return text if len(text) <= _NAME_SHOWN_MAX else f"{text[:_NAME_SHOWN_MAX]}..."


def replaced(name: Field, line: int, earlier_line: int) -> str:
    """Return the warning for a name that is defined again."""
    return f"line {line}: {shown(name)} replaces its value of line {earlier_line}"


def pasted_cause(line: str) -> str:
    """Return the likely cause of a syntax error in a line that was pasted from a page, or ""."""
    if line.lstrip().startswith("```"):
        return "remove the Markdown fence"
    if "\xa0" in line:
        return "the line has a no-break space: replace it with an ordinary one"
    if "\u201c" in line or "\u201d" in line:
        return "the line has typographic quotes: replace them with straight ones"
    return ""


def field_of(data: bytes) -> Field:
    """Return `data` as text if it is valid UTF-8."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return data


def unmarked(text: str) -> str:
    """Return the field for text that has no quotes or escapes which would mark it as text."""
    return Unmarked(text) if text.startswith(BASE64) else text


def encoded(data: bytes) -> str:
    """Return `base64:` and the encoding of `data`."""
    return BASE64 + base64.b64encode(data).decode()


def decoded(text: str, line: int) -> bytes:
    """Decode Base64, with or without `base64:` before it.

    Raises:
        InvalidDocument: it is not Base64.
    """
    try:
        return base64.b64decode(text.removeprefix(BASE64), validate=True)
    except ValueError as error:
        raise InvalidDocument(line, f"binary data is not valid Base64: {error}") from error


def old_bytes(text: str) -> bytes | None:
    """Return the bytes that older versions exported as `text`; None if they never wrote it.

    They encoded what is not UTF-8 or starts with `base64:`, and nothing else.
    """
    if not text.startswith(BASE64):
        return None
    try:
        data = decoded(text, 0)
    except InvalidDocument:
        return None
    is_needed = isinstance(field_of(data), bytes) or data.startswith(BASE64.encode())
    return data if is_needed and encoded(data) == text else None


def needs_text_mark(text: str) -> bool:
    """Whether `text`, written plainly, could be taken for binary data from an older version."""
    return not isinstance(text, Unmarked) and old_bytes(text) is not None
