"""Works out who holds what from the changes to leased keys. No I/O.

The keys `name/<lease ID in hex>` form the queue of a lock, an election or another recipe, whose
front holds `name`. Any other leased key is held by its lease.
"""

import re
from dataclasses import dataclass

_READER = b"kvstore:lock:read"
_GATE = b"kvstore:gate:held"
_BARRIER = b"kvstore:barrier:"
_SEMAPHORE = re.compile(rb"kvstore:semaphore:(\d{1,9}):")
_INTERNAL = b".kvstore/"


@dataclass(frozen=True, slots=True)
class Leased:
    """A key that has a lease."""

    key: bytes
    value: bytes
    lease: int

    @property
    def name(self) -> bytes:
        """What the key holds, or waits for."""
        return self.key.removesuffix(b"/%x" % self.lease)


class Holders:
    """The leased keys, by name and in the order of their creation."""

    def __init__(self) -> None:
        self.keys: dict[bytes, Leased] = {}
        self._queues: dict[bytes, dict[bytes, Leased]] = {}

    def change(self, key: bytes, value: bytes, lease: int) -> list[bytes]:
        """Record a put, or a deletion with the lease 0. Return the names that it may affect."""
        before, now = self.keys.pop(key, None), Leased(key, value, lease) if lease else None
        if before and not (now and now.name == before.name):
            del self._queues[before.name][key]
        if now:
            self.keys[key] = now
            self._queues.setdefault(now.name, {})[key] = now
        return [each.name for each in (before, now) if each and _INTERNAL not in key]

    def of(self, name: bytes) -> list[Leased]:
        """Return the keys that hold `name`."""
        queue = list(self._queues[name].values())
        mark = queue[0].value if queue else b""
        if mark.startswith(_BARRIER):
            return []
        if limit := _SEMAPHORE.match(mark):
            return queue[: int(limit[1])]
        if mark in {_READER, _GATE}:
            return queue[: next((n for n, each in enumerate(queue) if each.value != mark), None)]
        return queue[:1]
