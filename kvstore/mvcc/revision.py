"""Revisions number the changes in the store's history."""

import struct
from typing import Final, NamedTuple

FRESH_REVISION: Final = 1
"""The revision of a store that was never written."""

NEVER_COMPACTED: Final = -1
"""The compact revision of a store that was never compacted; compacting at 0 is allowed once."""

_CODEC: Final = struct.Struct(">QQ")

encode_revision: Final = _CODEC.pack
"""Return (main, sub) as 16 bytes that sort like the revisions."""


def main_of(data: bytes, start: int) -> int:
    """Return the main revision that is encoded at the offset `start`."""
    return int.from_bytes(data[start : start + 8], "big")


def mains_of(places: list[bytes]) -> tuple[int, ...]:
    """Return the main revision of each encoded revision, in one call."""
    return struct.unpack(f">{2 * len(places)}Q", b"".join(places))[::2]


class Revision(NamedTuple):
    """`main` counts the requests that changed something, and `sub` the changes within one."""

    main: int
    sub: int

    @classmethod
    def decode(cls, data: bytes) -> "Revision":
        """Decode the result of `encode_revision`."""
        return cls(*_CODEC.unpack(data))
