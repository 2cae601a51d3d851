"""Output for users: the table printer, status messages, and escaping of binary data."""

import re
import shutil
import sys
from collections.abc import Callable, Container, Iterator, Sequence
from contextlib import contextmanager
from itertools import zip_longest
from typing import Final

import click

_TAB: Final = ord("\t")
_UNPRINTABLE: Final = (
    *range(0x20), 0x7F, *range(0x80, 0xA0), 0x2028, 0x2029,
    *range(0x202A, 0x202F), *range(0x2066, 0x206A),
)  # fmt: skip
"""Control and bidirectional formatting characters."""
_ESCAPED: Final = {
    code: "".join(f"\\x{byte:02x}" for byte in chr(code).encode()) for code in _UNPRINTABLE
} | {_TAB: "\\t", 0x0A: "\\n", 0x0D: "\\r", 0x5C: "\\\\"}
_SPELLED: Final = re.compile(rb"\\(?:x([0-9a-f]{2})|([tnr\\]))")
_LETTERS: Final = {b"t": b"\t", b"n": b"\n", b"r": b"\r", b"\\": b"\\"}
_GAP: Final = "  "
_COLUMN_WIDTH_MIN: Final = 4


def visible(data: bytes) -> str:
    """Decode bytes to one printable line, escaping invalid UTF-8 and control characters."""
    text = data.decode(errors="surrogateescape").translate(_ESCAPED)
    return "".join(
        f"\\x{ord(letter) - 0xDC00:02x}" if 0xDC80 <= ord(letter) <= 0xDCFF else letter  # noqa: PLR2004
        for letter in text
    )


def visible_in_terminal(text: str) -> str:
    """Escape `text` for a terminal. A pipe gets it unchanged, as from etcdctl."""
    return visible(text.encode(errors="surrogateescape")) if sys.stdout.isatty() else text


def unescaped(text: str) -> bytes:
    """The inverse of `visible`: return the bytes that `text` represents."""

    def read(match: re.Match[bytes]) -> bytes:
        byte, letter = match.groups()
        return bytes.fromhex(byte.decode()) if byte else _LETTERS[letter]

    return _SPELLED.sub(read, text.encode(errors="surrogateescape"))


def format_table(
    titles: Sequence[str],
    rows: Sequence[Sequence[str]],
    colors: Sequence[str] = (),
    *,
    right_aligned: Container[str] = (),
    fit: bool = False,
) -> str:
    """Return a table with aligned columns and ANSI styles, which `click.echo` strips in a pipe.

    Args:
        titles: the column titles.
        rows: the cells.
        colors: a color name, or "", for each row.
        right_aligned: the titles of the columns to align to the right.
        fit: truncate the widest columns until the table fits the terminal.
    """
    widths = [max(map(len, column)) for column in zip(titles, *rows, strict=True)]
    if fit:
        limit = shutil.get_terminal_size().columns - len(_GAP) * (len(widths) - 1)
        widths = [min(width, max(limit, _COLUMN_WIDTH_MIN)) for width in widths]
        while sum(widths) > limit and max(widths) > _COLUMN_WIDTH_MIN:
            widths[widths.index(max(widths))] -= 1

    def cell(text: str, title: str, width: int) -> str:
        if len(text) > width:
            return text[: width - 1] + "…"
        return text.rjust(width) if title in right_aligned else text.ljust(width)

    def line(row: Sequence[str]) -> str:
        return _GAP.join(map(cell, row, titles, widths)).rstrip()

    lines = [click.style(line(row), fg=color or None) for row, color in zip_longest(rows, colors)]
    return "\n".join([click.style(line(titles), bold=True), *lines])


def show_table(titles: Sequence[str], rows: Sequence[Sequence[str]], colors: Sequence[str]) -> None:
    """Print a table that fits the terminal or, in a pipe, tab-separated rows without titles."""
    if sys.stdout.isatty():
        click.echo(format_table(titles, rows, colors, fit=True))
        return
    for row in rows:
        click.echo("\t".join(row))


@contextmanager
def live_display(*, full_screen: bool = False) -> Iterator[Callable[[str], None]]:
    """Yield a function that draws text over the text that it drew before."""
    from rich.live import Live
    from rich.text import Text

    with Live(screen=full_screen, auto_refresh=False) as live:
        yield lambda text: live.update(Text.from_ansi(text), refresh=True)


def print_status(text: str) -> None:
    """Print a status message to stderr."""
    click.echo(text, err=True)
