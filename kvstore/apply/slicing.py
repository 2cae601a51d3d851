"""Splits long work into slices, between which a generator yields to the event loop."""

from collections.abc import Generator
from typing import Final, TypeVar

from kvstore.backend.backend import SLICE

_BYTES_PER_RECORD: Final = 1024
"""Copying this many bytes counts as visiting one record."""

_Result = TypeVar("_Result")
Sliced = Generator[None, None, _Result]
"""Work that yields between slices, and returns its result."""


class SliceMeter:
    """Adds up small pieces of work, such as the operations of a transaction."""

    __slots__ = ("_work",)

    def __init__(self) -> None:
        self._work = 0

    def add(self, records: int, size_bytes: int) -> None:
        """Count work at a point where the caller cannot yield."""
        self._work += records * _BYTES_PER_RECORD + size_bytes

    def is_full(self, records: int = 1, size_bytes: int = 0) -> bool:
        """Count work; return True if that completes a slice and the caller should yield."""
        self.add(records, size_bytes)
        if self._work < SLICE * _BYTES_PER_RECORD:
            return False
        self._work = 0
        return True
