"""What a scan of keys selects, how far it has come, and the form of its output."""

from typing import Final

from kvstore.backend.backend import SLICE_BYTES
from kvstore.base.key_range import KeyRange
from kvstore.mvcc.handoff import Handoff
from kvstore.mvcc.history import ALL_CHANGES
from kvstore.mvcc.key_value import repeated

NO_FIELD: Final = 0
MOD: Final = 1
CREATE: Final = 3
VERSION: Final = 4
LEASE: Final = 5
"""The fields of a version, by their position in `layout.HEAD`."""

NUMBER_MIN: Final = -(1 << 63)
NUMBER_MAX: Final = (1 << 63) - 1
NOW: Final = NUMBER_MAX
"""As a revision: the latest one."""
ALL_KEYS: Final = 1 << 61
RANK_BYTES: Final = 8

Condition = tuple[int, int, int, bool]
"""A field, two inclusive bounds, and whether it must be inside them rather than outside."""


class Selection:
    """The options of one scan, which are set before it begins, and its tallies."""

    def __init__(self, at: int = NOW, changes_seen: int = ALL_CHANGES) -> None:
        """Select the keys that were live after `changes_seen` changes of revision `at`."""
        self.at = at
        self.changes_seen = changes_seen
        self.reverse = False
        self.keys_only = False
        self.conditions: tuple[Condition, ...] = ()
        """Up to two. `LEASE` is only available `NOW`."""
        self.rank = NO_FIELD
        """With a field, the scan yields *candidates*, and reads no long value.

        A candidate is that field in `RANK_BYTES`, big endian, and then an item for `load`.
        """
        self.wanted = ALL_KEYS
        """How many keys to yield, of those that pass the conditions."""
        self.is_counting = True
        """Whether the scan goes on to the end of its range, so that `counted` is complete."""

        self.counted = 0
        """The live keys so far."""
        self.passed = 0
        """Those that pass the conditions, up to `wanted` + 1."""
        self.last_key = b""
        """The last key that was yielded, if there were `wanted`, and without `rank`."""

    @property
    def has_more(self) -> bool:
        """Whether more than the wanted keys have passed."""
        return self.passed > self.wanted


class Output:
    """Says in which form a scan yields KeyValues, and where it may run."""

    def __init__(self, tag: int = 0, handoff: Handoff | None = None) -> None:
        self.tag = tag
        """With a protobuf tag, each list holds at most one item: a run of that repeated field."""
        self.handoff = handoff
        self.is_sizing = False
        """With a tag, lets the scan add to `sized_bytes` in place of yielding, from now on."""
        self.sized_bytes = 0
        self.slice_bytes = SLICE_BYTES
        """A call of the kernel that is offered to `handoff` ends once it has this much output."""
        self.has_tail = True
        """Whether the range's count is used. If not, its scan may end at the limit."""
        self.rest: tuple[KeyRange, int] | None = None
        """The keys that the scan has yet to visit, and how many have passed; None if unknown."""

    def framed(self, key_values: list[bytes]) -> list[bytes]:
        """Return KeyValues in this form."""
        if not self.tag or not key_values:
            return key_values
        return [repeated(bytes((self.tag,)), key_values)]
