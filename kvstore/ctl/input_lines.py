"""Reads lines from standard input, converting input with a byte-order mark to UTF-8."""

import sys
from collections.abc import Iterator

from kvstore.base.saved_text import NotText, encoding_of, text_of
from kvstore.ctl.failure import Exit, Stop


def input_lines() -> Iterator[bytes]:
    """Yield each line, with its line ending, as soon as it is available.

    Without a byte-order mark, invalid UTF-8 passes through, since keys and values may be binary.

    Raises:
        Stop: the input is not valid in the encoding that its byte-order mark declares.
    """
    stream = sys.stdin.buffer
    first = stream.readline()
    if encoding_of(first) == "utf-8":
        yield first
        yield from iter(stream.readline, b"")
        return
    try:
        text = text_of(first + stream.read())
    except NotText as problem:
        raise Stop(Exit.INVALID_INPUT, f"the input cannot be read: {problem}") from problem
    yield from text.encode().splitlines(keepends=True)
