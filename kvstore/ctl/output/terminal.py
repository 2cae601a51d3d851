"""What people see: tables and colours at a terminal, plain lines with tabs in a pipe."""

import re
import shutil
import sys
from collections.abc import Sequence
from typing import Final

import click

_TAB: Final = ord("\t")
_UNSEEN: Final = (
    *range(0x20), 0x7F, *range(0x80, 0xA0), 0x2028, 0x2029,
    *range(0x202A, 0x202F), *range(0x2066, 0x206A),
)  # fmt: skip
"""Characters that move the cursor, or turn the direction of the text around them."""
_ESCAPED: Final = {
    code: "".join(f"\\x{byte:02x}" for byte in chr(code).encode()) for code in _UNSEEN
} | {_TAB: "\\t", 0x0A: "\\n", 0x0D: "\\r", 0x5C: "\\\\"}
_SPELLED: Final = re.compile(rb"\\(?:x([0-9a-f]{2})|([tnr\\]))")
_LETTERS: Final = {b"t": b"\t", b"n": b"\n", b"r": b"\r", b"\\": b"\\"}
_COLUMN_MAX: Final = 60


def is_watched() -> bool:
    """Whether a person looks at the standard output."""
    return sys.stdout.isatty()


def visible(data: bytes) -> str:
    """Return bytes as text of one line: what is no text, or would move the cursor, is escaped."""
    text = data.decode(errors="surrogateescape").translate(_ESCAPED)
    return "".join(
        f"\\x{ord(letter) - 0xDC00:02x}" if 0xDC80 <= ord(letter) <= 0xDCFF else letter  # noqa: PLR2004
        for letter in text
    )


def meant(text: str) -> bytes:
    """Return the bytes that `visible` shows as `text`."""

    def read(found: re.Match[bytes]) -> bytes:
        byte, letter = found.groups()
        return bytes.fromhex(byte.decode()) if byte else _LETTERS[letter]

    return _SPELLED.sub(read, text.encode(errors="surrogateescape"))


def show_table(
    titles: Sequence[str], rows: Sequence[Sequence[str]], colours: Sequence[str]
) -> None:
    """Print rows: in columns that fit the terminal, or each as a line with tabs.

    `colours` has one for each row, "" for none.
    """
    if not is_watched():
        for row in rows:
            click.echo("\t".join(row))
        return
    width = shutil.get_terminal_size().columns
    columns = [
        min(max(map(len, column)), _COLUMN_MAX) for column in zip(titles, *rows, strict=True)
    ]
    columns[-1] = max(width - sum(columns[:-1]) - 2 * (len(columns) - 1), 10)
    click.secho(_line(titles, columns), bold=True)
    for row, colour in zip(rows, colours, strict=True):
        click.secho(_line(row, columns), fg=colour or None)


def say(text: str) -> None:
    """Tell a person something that is no result."""
    click.echo(text, err=True)


def _line(cells: Sequence[str], widths: Sequence[int]) -> str:
    return "  ".join(
        cell[: width - 1] + "…" if len(cell) > width else cell.ljust(width)
        for cell, width in zip(cells, widths, strict=True)
    ).rstrip()
