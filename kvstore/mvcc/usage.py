"""Finds the prefixes and keys that take the most space, history included.

The keys are visited in order, so a prefix is complete once the scan has left it. Only the prefixes
of the current key and the largest complete ones are kept: the sums are exact, in bounded memory.
"""

from collections.abc import Generator
from enum import IntEnum
from heapq import heappush, heappushpop
from typing import Final

from kvstore.backend.backend import SLICE_BYTES, Reader
from kvstore.backend.schema import REVISIONS
from kvstore.base.key_range import KeyRange, prefix_end
from kvstore.mvcc.key_value import key_of
from kvstore.mvcc.layout import HEAD_BYTES, TOMBSTONE, place_in, scan_heads
from kvstore.mvcc.revision import encode_revision

NAME_BYTES_MAX: Final = 512
"""A longer key is shown as a prefix of this length."""
_FIRST_PLACE: Final = encode_revision(1, 0)
"""A record without a previous version refers to a revision below this."""
_PLACE_BYTES: Final = len(_FIRST_PLACE)
_LOOKUP_BYTES: Final = 2048
"""Looking up a record takes about as long as copying this much."""


class Kind(IntEnum):
    """What a row stands for; the numbers are those of usage.proto."""

    PREFIX = 0
    KEY = 1
    REST = 2
    """What the other rows leave out of a prefix."""


class Usage:
    """The space that some keys take."""

    def __init__(self, kind: Kind, name: bytes) -> None:
        self.kind = kind
        self.name = name
        self.keys = 0
        self.current_bytes = 0
        self.history_versions = 0
        self.history_bytes = 0
        self.parts = 0
        """The number of keys and prefixes directly below this one that can have a row."""

    @property
    def total_bytes(self) -> int:
        return self.current_bytes + self.history_bytes

    def add(self, other: "Usage", times: int = 1) -> None:
        self.keys += times * other.keys
        self.current_bytes += times * other.current_bytes
        self.history_versions += times * other.history_versions
        self.history_bytes += times * other.history_bytes


Rows = list[tuple[int, Usage]]
"""A tree in preorder, with the level of each row."""


class Largest:
    """Takes the keys of a prefix in order, and keeps the `limit` largest keys and prefixes.

    A prefix is larger than its parts, so these form a tree. A prefix with a single part is left
    out, because that part says more.
    """

    def __init__(
        self, prefix: bytes, *, separator: bytes, depth: int, limit: int, share_min: float = 0.0
    ) -> None:
        """Below the first level, rows with less than `share_min` of the whole are left out too."""
        self.prefix = prefix
        self._separator = separator
        self._depth = depth
        self._limit = limit
        self._share_min = share_min
        self._open = [Usage(Kind.PREFIX, prefix)]
        self._kept: list[tuple[int, int, Usage]] = []
        """A heap by size. Of equal ones, the first in key order stay."""
        self._offered = 0

    def add(self, key: Usage) -> None:
        name, path = key.name, self._open
        while not name.startswith(path[-1].name):
            self._close(path.pop())
        while len(path) <= self._depth and (end := self._next_end(name, len(path[-1].name))):
            path.append(Usage(Kind.PREFIX, name[:end]))
        if len(path) <= self._depth and len(name) < NAME_BYTES_MAX:
            self._close(key)
        else:
            path[-1].add(key)

    def rows(self) -> Rows:
        """Return the tree, once all keys are added."""
        while len(self._open) > 1:
            self._close(self._open.pop())
        root = self._open[0]
        parts: dict[Usage, list[Usage]] = {root: []}
        path = [root]
        for usage in sorted([kept[2] for kept in self._kept], key=_key_order):
            while not usage.name.startswith(path[-1].name):
                path.pop()
            if path[-1] is root or usage.total_bytes >= self._share_min * root.total_bytes:
                parts[path[-1]].append(usage)
            parts[usage] = []
            if usage.kind is Kind.PREFIX:
                path.append(usage)
        return _preorder(root, 0, parts)

    def _next_end(self, name: bytes, start: int) -> int:
        """Return the length of the next longer prefix of `name`; 0 if there is none."""
        # A leading separator belongs to the first level: "/a/b" is in "/a/".
        position = name.find(self._separator, max(start, 1), NAME_BYTES_MAX)
        if position >= 0:
            return position + len(self._separator)
        return NAME_BYTES_MAX if start < NAME_BYTES_MAX <= len(name) else 0

    def _close(self, usage: Usage) -> None:
        parent = self._open[-1]
        parent.add(usage)
        parent.parts += 1
        if usage.parts == 1:
            return
        self._offered += 1
        ranked = (usage.total_bytes, -self._offered, usage)
        if len(self._kept) < self._limit:
            heappush(self._kept, ranked)
        else:
            heappushpop(self._kept, ranked)


def usage_slices(txn: Reader, largest: Largest) -> Generator[None, None, Rows]:
    """Measure every stored version of the keys below `largest.prefix`, in slices."""
    work_bytes = 0
    start, end = KeyRange.of(largest.prefix, prefix_end(largest.prefix))
    for heads in scan_heads(txn, start, end):
        keys = [Usage(Kind.KEY, key_of(head, HEAD_BYTES)) for head in heads]
        for key, head in zip(keys, heads, strict=True):
            key.keys = int(head[0] != TOMBSTONE)
        # All chains advance together, so that versions in one page share its read.
        chains = {place_in(head): key for key, head in zip(keys, heads, strict=True)}
        while chains:
            places, later, position = sorted(chains), chains, 0
            chains = {}
            for records in txn.get_slices(REVISIONS, places):
                for record in records:
                    if record is not None:  # or compaction has removed the rest of the chain
                        _count(later[places[position]], record, chains)
                        work_bytes += len(record) + _LOOKUP_BYTES
                    position += 1
                if work_bytes >= SLICE_BYTES:
                    work_bytes = 0
                    yield
        for key in keys:
            largest.add(key)
    return largest.rows()


def _count(key: Usage, record: bytes, chains: dict[bytes, Usage]) -> None:
    """Add the newest version of `key` that is not counted yet, and note the one before it."""
    if key.keys and not key.current_bytes:
        key.current_bytes = _PLACE_BYTES + len(record)
    else:
        key.history_versions += 1
        key.history_bytes += _PLACE_BYTES + len(record)
    if (previous := place_in(record)) >= _FIRST_PLACE:
        chains[previous] = key


def _key_order(usage: Usage) -> tuple[bytes, int]:
    return usage.name, usage.kind


def _preorder(usage: Usage, level: int, parts: dict[Usage, list[Usage]]) -> Rows:
    rows = [(level, usage)]
    rest = Usage(Kind.REST, usage.name)
    rest.add(usage)
    for part in sorted(parts[usage], key=lambda part: -part.total_bytes):
        rows += _preorder(part, level + 1, parts)
        rest.add(part, -1)
    if parts[usage] and rest.total_bytes:
        rows.append((level + 1, rest))
    return rows
