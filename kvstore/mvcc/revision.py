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


class Revision(NamedTuple):
    """`main` counts the requests that changed something, and `sub` the changes within one."""

    main: int
    sub: int

    @classmethod
    def decode(cls, data: bytes) -> "Revision":
        """Decode the result of `encode_revision`."""
        return cls(*_CODEC.unpack(data))
