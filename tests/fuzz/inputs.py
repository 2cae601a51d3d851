"""An input is the name of a check and a list of parts, such as frames or records.

The check adds lengths and checksums to the parts after they have been mutated, so that a mutation
reaches the code behind those.
"""

from ast import literal_eval
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple, TypeVar

_SEPARATOR = b"\xf5~|\xf5"
_Result = TypeVar("_Result")


class Input(NamedTuple):
    check: str
    parts: list[bytes]

    def encode(self) -> bytes:
        """Return the form that libFuzzer keeps in its corpus."""
        return _SEPARATOR.join([self.check.encode(), *self.parts])

    @classmethod
    def decode(cls, data: bytes) -> "Input":
        check, *parts = data.split(_SEPARATOR)
        return cls(check.decode("latin-1"), parts or [b""])

    def save(self, path: Path) -> None:
        """Write the form of a finding: the check, then one bytes literal per line."""
        path.write_text("\n".join([self.check, *map(repr, self.parts), ""]))

    @classmethod
    def load(cls, path: Path) -> "Input":
        check, *parts = path.read_text().splitlines()
        return cls(check, [literal_eval(part) for part in parts])


class Refused(list[bytes]):
    """The parts of a seed that is invalid on purpose. All other seeds must be accepted."""


def padded(part: bytes, size: int) -> bytes:
    """Return the first `size` bytes, with zeros for those that are missing."""
    return part[:size].ljust(size, b"\0")


def segments(data: bytes, size: int) -> list[bytes]:
    """Split `data` as a network might; for the size 0, not at all."""
    size = max(size or len(data), len(data) // 64 + 1)
    return [data[start : start + size] for start in range(0, len(data), size)]


def unless(
    refusal: type[Exception] | tuple[type[Exception], ...],
    parse: Callable[..., _Result],
    *arguments: object,
) -> _Result | None:
    """Return the result, or None if `parse` refuses the input in the way that it documents."""
    try:
        return parse(*arguments)
    except refusal:
        return None


def patched(image: bytes, patch: bytes) -> bytes:
    """A patch is an offset of two bytes, and what to write there. An offset alone cuts the rest."""
    start, data = int.from_bytes(patch[:2], "little"), patch[2:]
    if data:
        return (image[:start] + data + image[start + len(data) :])[: len(image)]
    return image[:start] if patch else image
