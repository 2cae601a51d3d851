"""Key ranges, with etcd's `range_end` conventions decoded once, at the API boundary."""

from typing import NamedTuple

ALL_KEYS_FROM = b"\x00"
"""The `range_end` that means "no upper bound"."""


class KeyRange(NamedTuple):
    """The half-open interval [`start`, `end`) of keys; `end` is None if there is no upper bound."""

    start: bytes
    end: bytes | None

    @classmethod
    def of(cls, key: bytes, range_end: bytes) -> "KeyRange":
        """Decode a request's `key` and `range_end`, as rpc.proto defines them for RangeRequest.

        An empty `range_end` selects one key, and a zero byte all keys from `key` on.
        """
        if not range_end:
            return cls(key, key + b"\x00")
        if range_end == ALL_KEYS_FROM:
            return cls(key, None)
        return cls(key, range_end)

    @classmethod
    def single(cls, key: bytes) -> "KeyRange":
        """Return the range that holds exactly `key`."""
        return cls(key, key + b"\x00")

    @property
    def is_single(self) -> bool:
        """Whether the range can hold one key only."""
        return self.end is not None and self.end == self.start + b"\x00"

    @property
    def is_empty(self) -> bool:
        """Whether no key can be in the range."""
        return self.end is not None and self.end <= self.start

    def __contains__(self, key: object) -> bool:
        """Whether `key` lies in the range."""
        return isinstance(key, bytes) and self.start <= key and (self.end is None or key < self.end)


def prefix_end(prefix: bytes) -> bytes:
    """Return the `range_end` that selects exactly the keys that start with `prefix`."""
    stem = prefix.rstrip(b"\xff")
    if not stem:
        return ALL_KEYS_FROM
    return stem[:-1] + bytes([stem[-1] + 1])
