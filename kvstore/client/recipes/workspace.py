"""What one attempt of a transaction has read and wants to write. No I/O."""

from collections.abc import Iterable
from dataclasses import replace

from kvstore.base.key_range import KeyRange
from kvstore.client.operations import Comparison, Delete, ModRevision, Put
from kvstore.client.values import KeyValue


class Workspace:
    """Reads at one revision, overlaid with buffered writes.

    The commit compares that every read would still return the same. The transaction then behaves
    as if it had run at the instant of its commit, whatever happened in between.
    """

    def __init__(self) -> None:
        self.revision = 0
        """The revision of the first read; 0 before it."""
        self.writes: dict[bytes, Put | Delete] = {}
        self._reads: dict[bytes, KeyValue | None] = {}
        self._ranges: set[KeyRange] = set()
        self._values: dict[bytes, bytes | None] = {}

    def knows(self, key: bytes) -> bool:
        """Whether `value` needs no further read."""
        return key in self._values

    def value(self, key: bytes) -> bytes | None:
        return self._values[key]

    def has_read(self, keys: KeyRange) -> bool:
        return keys in self._ranges

    def values(self, keys: KeyRange) -> dict[bytes, bytes]:
        """Return the contents of a range that has been read, in key order."""
        pairs = ((key, self._values[key]) for key in sorted(self._values) if key in keys)
        return {key: value for key, value in pairs if value is not None}

    def record(self, keys: KeyRange, found: Iterable[KeyValue]) -> None:
        """Add the result of a read at `revision`."""
        reads: dict[bytes, KeyValue | None] = {kv.key: kv for kv in found}
        if keys.is_single:
            reads.setdefault(keys.start, None)
        else:
            self._ranges.add(keys)
        self._reads |= reads
        for key, kv in reads.items():
            self._values.setdefault(key, None if kv is None else kv.value)

    def put(self, key: bytes, value: bytes, lease: int) -> None:
        self.writes[key] = Put(key, value, lease=lease)
        self._values[key] = value

    def put_keeping_lease(self, key: bytes, value: bytes) -> None:
        """Buffer a put with the lease of an earlier write, or else with that of the stored key."""
        earlier = self.writes.get(key, Put(key, value, keep_lease=True))
        self.writes[key] = (
            replace(earlier, value=value) if isinstance(earlier, Put) else Put(key, value)
        )
        self._values[key] = value

    def delete(self, key: bytes) -> None:
        self.writes[key] = Delete(key)
        self._values[key] = None

    def is_leased(self, key: bytes) -> bool:
        """Whether a key that has been read was attached to a lease."""
        kv = self._reads[key]
        return kv is not None and kv.lease != 0

    def unread_rewrites(self) -> list[bytes]:
        """Return the keys that keep their leases, and have to be read before `operations`."""
        return [
            key
            for key, write in self.writes.items()
            if isinstance(write, Put) and write.keep_lease and key not in self._reads
        ]

    def operations(self) -> list[Put | Delete]:
        """Return the writes. The server refuses to keep the lease of a key that does not exist."""
        return [
            Put(key, write.value)
            if isinstance(write, Put) and write.keep_lease and not self.is_leased(key)
            else write
            for key, write in self.writes.items()
        ]

    def comparisons(self) -> list[Comparison]:
        """Return the conditions under which the reads are still current.

        A comparison on a range sees new keys, but not deleted ones, so each key needs its own.
        """
        return [
            *(
                ModRevision(key) == (kv.mod_revision if kv else 0)
                for key, kv in self._reads.items()
            ),
            *(ModRevision(keys) < self.revision + 1 for keys in self._ranges),
        ]
