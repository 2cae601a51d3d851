"""Decodes text files in UTF-8, UTF-16 or UTF-32, with or without a byte-order mark."""

import codecs
from typing import Final

_MARKS: Final = (
    # UTF-32 first, because its BOM starts with that of UTF-16.
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)


class NotText(ValueError):
    """The bytes are not valid in the detected encoding; the message says how to fix the file."""


def encoding_of(saved: bytes) -> str:
    """Detect a file's encoding from its first bytes; the default is UTF-8."""
    for mark, encoding in _MARKS:
        if saved.startswith(mark):
            return encoding
    # No BOM. These files start with ASCII, which in UTF-16 has a zero byte in each character.
    if len(saved) > 1 and len(saved) % 2 == 0 and 0 in saved[:2]:
        return "utf-16-le" if saved[1] == 0 else "utf-16-be"
    return "utf-8"


def text_of(saved: bytes) -> str:
    """Decode a file, and strip its byte-order mark.

    Bare carriage returns as line endings, as on classic Mac OS, become newlines.

    Raises:
        NotText: the encoding is unknown, or the file is damaged.
    """
    encoding = encoding_of(saved)
    try:
        text = saved.decode(encoding)
    except UnicodeDecodeError as error:
        if encoding != "utf-8":
            raise NotText(f"the file is not valid {encoding.upper()}") from error
        line = saved.count(b"\n", 0, error.start) + 1
        raise NotText(
            f"line {line} is not UTF-8: save the file as UTF-8 (byte 0x{saved[error.start]:02x})"
        ) from error
    return text if "\n" in text else text.replace("\r", "\n")
