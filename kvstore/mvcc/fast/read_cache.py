"""A bounded cache of the latest KeyValue of recently read keys."""

from itertools import islice
from typing import Final

from kvstore.backend.backend import Reader
from kvstore.base.limits import KIB, MIB
from kvstore.mvcc.layout import HISTORY_BYTES, LIVE
from kvstore.mvcc.long_values import live_key_values

CACHE_BYTES_MAX: Final = 128 * MIB
_KEY_VALUE_BYTES_MAX: Final = 64 * KIB
"""Larger KeyValues are not cached: sending one costs far more than reading it."""
_SHORT_BYTES_MAX: Final = 512
_LONG_DIVISOR: Final = 16
"""Longer KeyValues get only this part of the cache.

An entry saves one lookup whatever its size, and the page cache holds the value anyway.
"""
_ENTRY_OVERHEAD_BYTES: Final = 200
"""Memory that an entry takes in addition to its key and KeyValue."""
_EVICTION_DIVISOR: Final = 256
"""Entries are evicted in groups, because finding the oldest entry of a dict can be slow."""


class _Pool:
    """Entries within a size limit, with FIFO eviction."""

    __slots__ = ("_free_bytes", "entries")

    def __init__(self, bytes_max: int) -> None:
        self.entries: dict[bytes, bytes] = {}
        self._free_bytes = bytes_max

    def put(self, key: bytes, key_value: bytes) -> None:
        before = self.entries.get(key)
        self.entries[key] = key_value
        if before is None:
            self._free_bytes -= _entry_bytes(key, key_value)
        else:
            self._free_bytes += len(before) - len(key_value)

    def remove(self, key: bytes) -> None:
        self._free_bytes += _entry_bytes(key, self.entries.pop(key))

    def evict(self) -> None:
        while self._free_bytes < 0:
            for key in list(islice(self.entries, len(self.entries) // _EVICTION_DIVISOR + 1)):
                self.remove(key)


class ReadCache:
    """KeyValues of live keys at the current revision. Long ones never evict short ones.

    Only a view at `revision` may use the cache.
    """

    __slots__ = ("_long", "_short", "revision")

    def __init__(self, revision: int, bytes_max: int = CACHE_BYTES_MAX) -> None:
        self.revision = revision
        self._long = _Pool(bytes_max // _LONG_DIVISOR)
        self._short = _Pool(bytes_max - bytes_max // _LONG_DIVISOR)

    def __len__(self) -> int:
        """Return the number of cached keys."""
        return len(self._short.entries) + len(self._long.entries)

    def key_values(self, txn: Reader, keys: list[bytes]) -> list[bytes | None]:
        """Return the same as `live_key_values`, reading only the cache misses from `txn`."""
        short, long = self._short.entries, self._long.entries
        kvs = [short.get(key) or long.get(key) for key in keys]
        misses = [index for index, key_value in enumerate(kvs) if key_value is None]
        if not misses:
            return kvs
        stored = live_key_values(txn, [keys[index] for index in misses])
        for index, key_value in zip(misses, stored, strict=True):
            kvs[index] = key_value
            if key_value is not None and (pool := self._pool_for(len(key_value))) is not None:
                pool.put(keys[index], key_value)
        self._evict()
        return kvs

    def advance(self, revision: int, changed: list[tuple[bytes, bytes]]) -> None:
        """Move to `revision`; `changed` has the (key, record) pairs written since the last call.

        A write updates or removes a cached key, but never adds one.
        """
        self.revision = revision
        short, long = self._short, self._long
        if not short.entries and not long.entries:
            return
        for key, record in changed:
            old = short if key in short.entries else long if key in long.entries else None
            if old is None:
                continue
            new = self._pool_for(len(record) - HISTORY_BYTES) if record[0] == LIVE else None
            if new is not old:
                old.remove(key)
            if new is not None:
                new.put(key, record[HISTORY_BYTES:])
        self._evict()

    def _pool_for(self, key_value_bytes: int) -> _Pool | None:
        if key_value_bytes <= _SHORT_BYTES_MAX:
            return self._short
        return self._long if key_value_bytes <= _KEY_VALUE_BYTES_MAX else None

    def _evict(self) -> None:
        self._short.evict()
        self._long.evict()


def _entry_bytes(key: bytes, key_value: bytes) -> int:
    return len(key) + len(key_value) + _ENTRY_OVERHEAD_BYTES
