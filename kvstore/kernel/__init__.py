"""The kernel: C code that verifies and walks the pages of a keyspace, without the GIL.

Internal: not part of the public API.

It is optional. Each function has a model in Python, which defines its result and runs in its
absence (docs/internals/scans.md). `tools/build_kernel.py` compiles every C file here.

* `kernel.h` has the rules and the shared declarations, and `module.c` collects the functions.
* `call.c` verifies pages with `crc32c.c`, and owns the memory and the failures of one call.
* `tree.c` has lookups and cursors. `pages.c`, `bulk.c` and `slices.c` serve the backend.
* `nodes.h` parses pages. `commit.c` verifies a commit, and `lookup.c` reads one key.
* `pieces.c` finds the pieces of a long value, for `tree.c` and `lookup.c`.
* `encode.c` encodes the records and heads of a write batch.
* `select.c` executes ranges, and `hash.c` HashKV, on the records that `layout.h` describes.
"""

from array import array
from collections.abc import Sequence
from enum import IntEnum
from importlib import import_module
from importlib.util import find_spec
from typing import Protocol, cast

from kvstore.base import fast_paths

File = tuple[object, "array[int]", int]
"""The mapped data file, the checksum of each page, and the size of a page."""

TreeState = tuple[int, int, dict[bytes, bytes | None], list[bytes], bool]
"""The root page, the depth, uncommitted changes, their keys in order, and whether it has pieces.

A call keeps the GIL if there are changes.
"""

TreeChange = tuple[tuple[int, int, int, int], tuple[int, int, int, int], bool]
"""The `Root` of a tree before and after a commit, and whether its slack is measured."""


class Cause(IntEnum):
    """Why a call failed."""

    WRONG_CHECKSUM = 1
    UNREADABLE = 2
    """Reading the page raised SIGBUS."""
    MALFORMED = 3
    MISSING_VERSION = 4
    """A key refers to a version that its history does not have."""


class Native(Protocol):
    """The extension module. A call does one bounded step, and keeps nothing for the next.

    A step through a range returns the *rest*: the next start, or in reverse the next end, or None.
    """

    PageError: type[Exception]
    """What every function raises on damage, with a `Cause` and a page number."""

    def page(self, file: File, number: int, /) -> bytes:
        """Return a verified copy of a page."""
        ...

    def pages(self, file: File, numbers: bytes, /) -> bytes:
        """Return verified copies of pages, after `read_ahead`. A number has 8 bytes."""
        ...

    def read_ahead(self, file: File, numbers: bytes, /) -> None:
        """Ask the system to load pages, without waiting for them."""
        ...

    def page_sums(self, pages: bytes | bytearray, page_bytes: int, /) -> bytes:
        """Return the checksum of each page, in 4 bytes."""
        ...

    def clear_sums(self, sums: "array[int]", numbers: bytes, /) -> None:
        """Set the checksums of pages to 0; raise `IndexError` if `sums` lacks one."""
        ...

    def get(  # noqa: PLR0913, PLR0917
        self,
        file: File,
        branches: dict[int, bytes],
        root: int,
        depth: int,
        key: bytes,
        has_pieces: bool,  # noqa: FBT001
        /,
    ) -> bytes | None:
        """Return the committed value at `key`, or None. `branches` caches verified pages."""
        ...

    def encode_record(  # noqa: PLR0913, PLR0917
        self,
        key: bytes,
        value: bytes,
        old_main: int,
        old_sub: int,
        create: int,
        main: int,
        version: int,
        lease: int,
        /,
    ) -> bytes:
        """Return the REVISIONS record of a put."""
        ...

    def encode_head(  # noqa: PLR0913, PLR0917
        self,
        key: bytes,
        record: bytes,
        main: int,
        sub: int,
        create: int,
        version: int,
        lease: int,
        bytes_max: int,
        /,
    ) -> bytes:
        """Return the stored head for the record of this key and version."""
        ...

    def enter(self, file: File, descriptor: int, written: list[int], /) -> None:
        """Store the checksums of the ascending pages `written`."""
        ...

    def verify_replaced(
        self, file: File, written: list[int], trees: Sequence[TreeChange], /
    ) -> int:
        """Do what `replaced_pages.verify_replaced` does."""
        ...

    def checksums(self, crc: int, data: bytes, /) -> tuple[int, int]:
        """Extend a CRC32C in both ways, for tests: as the kernel does here, and portably."""
        ...

    def scan(  # noqa: PLR0913, PLR0917
        self,
        file: File,
        tree: TreeState,
        start: bytes,
        end: bytes | None,
        reverse: bool,  # noqa: FBT001
        value_bytes_max: int,
        records_max: int,
        /,
    ) -> tuple[list[bytes], list[bytes], bytes | None]:
        """Return the keys and values of one slice, and the rest."""
        ...

    def look_up(
        self, file: File, tree: TreeState, keys: tuple[bytes, ...], value_bytes_max: int, /
    ) -> list[bytes | None]:
        """Return the values of as many of `keys` as make one slice, and at least of the first."""
        ...

    def select(  # noqa: PLR0913, PLR0917
        self,
        file: File,
        heads: TreeState,
        history: TreeState,
        selection: tuple[object, ...],
        position: tuple[bytes, bytes | None, bytes, int],
        output: tuple[int, bool, int],
        work_max: int,
        /,
    ) -> tuple[list[bytes], int, int, int, bytes, bytes | None, bytes, bool]:
        """Do one step of `mvcc.scan.select`, which names the parts of each tuple."""
        ...

    def hash(  # noqa: PLR0913, PLR0917
        self,
        file: File,
        trees: tuple[TreeState, TreeState, TreeState],
        start: bytes,
        end: bytes,
        compacted: int,
        replaced: bytes,
        crc: int,
        work_max: int,
        /,
    ) -> tuple[int, bytes | None]:
        """Extend a HashKV by some records; `trees` are REVISIONS, KEYS and LONG_KEYS."""
        ...


def _load() -> Native | None:
    name = f"{__name__}._native"
    return cast("Native", import_module(name)) if fast_paths.ARE_ON and find_spec(name) else None


native = _load()
"""None if the kernel is not built, or fast paths are off. Read when a keyspace is opened."""
