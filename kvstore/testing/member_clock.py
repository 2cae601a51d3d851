"""Skews one member's wall clock with libfaketime; its monotonic clock is unaffected."""

import os
from collections.abc import Mapping
from pathlib import Path

from kvstore.testing.errors import FaultUnavailable
from kvstore.testing.program import Program

LIBRARY_VARIABLE = "KVSTORE_LIBFAKETIME"
_PLACES = ("/usr/lib", "/usr/lib64", "/usr/local/lib", "/opt/homebrew/lib")
_NAMES = ("faketime/libfaketimeMT.so.1", "*/faketime/libfaketimeMT.so.1")


def libfaketime() -> Path | None:
    """Return the path of libfaketime: `KVSTORE_LIBFAKETIME`, or the system's copy."""
    if named := os.environ.get(LIBRARY_VARIABLE):
        return Path(named)
    paths = (path for place in _PLACES for name in _NAMES for path in Path(place).glob(name))
    return next(paths, None)


class MemberClock:
    """A file with the offset of one member's wall clock, which its libfaketime reads."""

    def __init__(self, file: Path, program: Program) -> None:
        """Prepare a clock without an offset.

        Raises:
            FaultUnavailable: libfaketime is not installed, or has no effect on `program`.
        """
        if not program.asks_libc_for_time:
            raise FaultUnavailable(
                f"{program.name} does not read the time through libc, so its clock cannot be skewed"
            )
        library = libfaketime()
        if library is None:
            raise FaultUnavailable(
                "skewing clocks needs libfaketime, which is not installed "
                f"(Debian: apt-get install libfaketime; or set {LIBRARY_VARIABLE})"
            )
        # The loader would only warn, and the clock would stay right. It expands `$LIB` itself.
        if library.is_absolute() and "$" not in str(library) and not library.exists():
            raise FaultUnavailable(f"{LIBRARY_VARIABLE} names {library}, which does not exist")
        self._library = library
        self._file = file
        self.offset_s = 0.0
        self.set(0.0)

    @property
    def environment(self) -> Mapping[str, str]:
        """The environment variables for the member's process."""
        return {
            "LD_PRELOAD": str(self._library),
            "FAKETIME_TIMESTAMP_FILE": str(self._file),
            "FAKETIME_NO_CACHE": "1",
            "DONT_FAKE_MONOTONIC": "1",
            # With this libc, libfaketime's workaround for timed waits wakes threads seconds late.
            "FAKETIME_FORCE_MONOTONIC_FIX": "0",
        }

    def set(self, offset_s: float) -> None:
        """Set the clock `offset_s` seconds ahead of the real time, or behind if negative."""
        staged = self._file.with_suffix(".staged")
        staged.write_text(f"{offset_s:+f}")
        staged.rename(self._file)  # atomic, so that a reader never sees a partial offset
        self.offset_s = offset_s
