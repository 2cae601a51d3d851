"""The key ranges that a user may read or write, merged so that a check is one binary search."""

from bisect import bisect_right
from collections.abc import Iterable
from enum import Enum

from kvstore.base.key_range import KeyRange
from kvstore.wire.pb import auth_pb2


class Access(Enum):
    """The two kinds of access to keys."""

    READ = "read"
    WRITE = "write"


_GRANTS = {
    Access.READ: frozenset((auth_pb2.Permission.READ, auth_pb2.Permission.READWRITE)),
    Access.WRITE: frozenset((auth_pb2.Permission.WRITE, auth_pb2.Permission.READWRITE)),
}


class Intervals:
    """A union of key ranges, stored sorted, disjoint and non-adjacent."""

    __slots__ = ("_ends", "_starts")

    def __init__(self, ranges: Iterable[KeyRange]) -> None:
        merged: list[KeyRange] = []
        for keys in sorted((keys for keys in ranges if not keys.is_empty), key=_start):
            last = merged[-1] if merged else None
            if last is None or (last.end is not None and last.end < keys.start):
                merged.append(keys)
            elif last.end is not None and (keys.end is None or keys.end > last.end):
                merged[-1] = KeyRange(last.start, keys.end)
        self._starts = [keys.start for keys in merged]
        self._ends = [keys.end for keys in merged]

    def covers(self, keys: KeyRange) -> bool:
        """Whether all of `keys` lies in the union.

        A reversed range is covered if the keys between its ends are, as in etcd.
        """
        at = bisect_right(self._starts, keys.start) - 1
        if at < 0:
            return False
        start, end = self._starts[at], self._ends[at]
        if end is None:
            return keys.end is None or start < keys.end
        return keys.start < end and keys.end is not None and start < keys.end <= end

    def holds(self, key: bytes) -> bool:
        """Whether `key` lies in the union."""
        return self.gap_from(key) != key

    def gap_from(self, key: bytes) -> bytes | None:
        """Return the first key from `key` on that is outside the union; None if there is none."""
        at = bisect_right(self._starts, key) - 1
        if at < 0:
            return key
        end = self._ends[at]
        return end if end is None or key < end else key


class UserPermissions:
    """All permissions that one user's roles grant."""

    __slots__ = ("readable", "writable")

    def __init__(self, permissions: Iterable[auth_pb2.Permission]) -> None:
        granted = list(permissions)
        self.readable = _granted_keys(granted, Access.READ)
        self.writable = _granted_keys(granted, Access.WRITE)

    def keys(self, access: Access) -> Intervals:
        """Return the keys that may be read, or those that may be written."""
        return self.readable if access is Access.READ else self.writable

    def allow(self, access: Access, keys: KeyRange) -> bool:
        """Whether all of `keys` may be read or written."""
        return self.keys(access).covers(keys)


def _granted_keys(permissions: list[auth_pb2.Permission], access: Access) -> Intervals:
    granted = [grant for grant in permissions if grant.permType in _GRANTS[access]]
    return Intervals([KeyRange.of(grant.key, grant.range_end) for grant in granted])


def is_valid_range(key: bytes, range_end: bytes) -> bool:
    """Whether a permission may be granted on this range, given as in RangeRequest."""
    return bool(key) and not KeyRange.of(key, range_end).is_empty


def _start(keys: KeyRange) -> bytes:
    return keys.start
