"""Marker keys, which record whether a commit was applied after its response was lost. No I/O.

A commit compares the revision of a marker, and writes a stamp of its own to it. So of all requests
that compare the same revision, at most one is ever applied, however late it arrives. To learn the
outcome of a commit, the client sends a *fence*: another request that compares that revision, and
writes no stamp. Afterwards the marker either has the stamp, or the commit can never be applied.

A marker exists before its first commit, so a missing one fences everything, and proves nothing. It
serves one commit at a time, and is then reused. Markers are attached to a lease that is never
renewed: the client moves on to a new one, and the old markers expire.
"""

import itertools
from collections import defaultdict
from enum import Enum
from typing import Final

from kvstore.client.operations import Comparison, Get, ModRevision, Put, Txn
from kvstore.client.values import KeyValue, RangeResult, TxnResult

DEFAULT_PREFIX: Final = ".kvstore/markers/"
LEASE_TTL_S: Final = 120
LEASE_USE_S: Final = 60
"""The rest of the TTL is the longest outage after which every outcome can still be learned."""


def is_marker(key: bytes) -> bool:
    """Whether a key is under the default prefix, in any namespace. Recipes do not show it."""
    return DEFAULT_PREFIX.encode() in key


class Finding(Enum):
    """What a marker says about the latest commit."""

    APPLIED = 1
    FENCED = 2
    """Another request has changed the marker, so the commit was not applied, and never will be."""
    UNCHANGED = 3
    GONE = 4


class MarkerLease:
    """A lease, and its markers that are not in use. It is thread-safe."""

    def __init__(self, lease_id: int, *, granted_at: float) -> None:
        self.lease_id = lease_id
        self.is_gone = False
        self._granted_at = granted_at
        self._numbers = itertools.count()
        self._idle: defaultdict[tuple[bytes, bytes], list[Marker]] = defaultdict(list)

    def is_usable(self, now: float) -> bool:
        return not self.is_gone and now < self._granted_at + LEASE_USE_S

    def take(self, namespace: bytes, prefix: bytes) -> "Marker":
        """Return an idle marker under `prefix`, or a new one. The caller has to release it."""
        idle = self._idle[namespace, prefix]
        try:
            return idle.pop()
        except IndexError:
            return Marker(b"%s%x/%d" % (prefix, self.lease_id, next(self._numbers)), self, idle)


class Marker:
    """One marker key, as the client last saw it."""

    def __init__(self, key: bytes, lease: MarkerLease, idle: list["Marker"]) -> None:
        self.key = key
        self.lease = lease
        self.revision = 0
        """The key's mod revision; 0 until it has been created."""
        self._create_revision = 0
        self._stamp = 0
        self._idle = idle

    def release(self) -> None:
        """Allow the next commit to use the marker, even if a request is still in flight."""
        self._idle.append(self)

    def creation(self) -> Txn:
        """Return the idempotent transaction that creates the key. Pass its result to `created`."""
        return Txn([self._is_unchanged], [self._put(b""), Get(self.key)], [Get(self.key)])

    def created(self, result: TxnResult) -> None:
        marker = _last_read(result)
        assert marker is not None, "either branch finds the key"
        self.revision, self._create_revision = marker.mod_revision, marker.create_revision

    def commit(self, txn: Txn) -> Txn:
        """Return `txn`, which has no failure branch, as the marker's next commit."""
        self._stamp += 1
        success = [*txn.success, self._put(b"%d" % self._stamp)]
        return Txn([*txn.compare, self._is_unchanged], success, [Get(self.key)])

    def committed(self, result: TxnResult) -> Finding:
        """Interpret the response to a commit."""
        if not result.succeeded:
            return self.read(_last_read(result))
        self.revision = result.header.revision
        return Finding.APPLIED

    def fence(self) -> Txn:
        """Return the idempotent transaction that settles the outcome of the latest commit."""
        return self.creation()

    def fenced(self, result: TxnResult) -> Finding:
        """Interpret the response to a fence."""
        return self.read(_last_read(result))

    def read(self, found: KeyValue | None) -> Finding:
        """Interpret the current state of the key."""
        if found is None or found.create_revision != self._create_revision:
            self.lease.is_gone = True
            return Finding.GONE
        if found.mod_revision == self.revision:
            return Finding.UNCHANGED
        self.revision = found.mod_revision
        return Finding.APPLIED if found.value == b"%d" % self._stamp else Finding.FENCED

    @property
    def _is_unchanged(self) -> Comparison:
        return ModRevision(self.key) == self.revision

    def _put(self, value: bytes) -> Put:
        return Put(self.key, value, lease=self.lease.lease_id)


def _last_read(result: TxnResult) -> KeyValue | None:
    read = result.results[-1]
    assert isinstance(read, RangeResult)
    return read.kvs[0] if read.kvs else None
