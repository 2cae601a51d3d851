"""Replays the source's revisions and compactions on the standby, and reads each revision back."""

import contextlib
from collections import deque
from itertools import groupby
from operator import attrgetter

from kvstore.base.errors import Compacted, FutureRevision
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import MIB
from kvstore.client import EVERYTHING, AsyncClient, Event, Txn, WatchBatch, calls
from kvstore.migration.destination import (
    ANY_KEY,
    START_OVER,
    Destination,
    MigrationFailed,
    revision_of,
    together,
)
from kvstore.migration.leases import LeaseCopier
from kvstore.migration.replay import is_simple, ranged_txn, simple_txn

_WINDOW_REVISIONS = 256
_WINDOW_BYTES = 4 * MIB


class Follower:
    """Follows from the standby's `revision`. After a transient error, any method can be retried."""

    def __init__(
        self, source: AsyncClient, destination: Destination, leases: LeaseCopier, revision: int
    ) -> None:
        self._source = source
        self._destination = destination
        self._leases = leases
        self.revision = revision
        """Both clusters have had the same events up to here."""
        self._originals = source.watch(EVERYTHING, start_revision=revision + 1)
        self._copies = destination.watch(EVERYTHING, start_revision=revision + 1)
        self._pending: deque[list[Event]] = deque()
        """The source's revisions after `revision`: at most one watch response."""
        self._unchecked: deque[list[Event]] = deque()
        """The standby's revisions after `revision`."""
        self._compacted = 1
        self._read_whole = revision
        """No compaction that is still unknown can have changed the events read up to here."""

    def close(self) -> None:
        """Cancel both watches."""
        self._originals.close()
        self._copies.close()

    async def step(self, wait_s: float) -> None:
        """Replay some revisions, waiting up to `wait_s` for the first.

        Raises:
            MigrationFailed: the clusters have diverged, or the source has compacted too much.
        """
        await self._read_back()
        await self._fetch(wait_s)
        if not self._pending:
            return
        before = self.revision
        with contextlib.suppress(FutureRevision):  # sent out of order; the next step resends it
            await self._send()
        await self._read_back()
        if self.revision == before:
            raise _diverged(before + 1)

    async def copy_compaction(self) -> bool:
        """Compact the standby as far as the source, if it has reached that revision.

        Return whether the source has compacted only to a revision that was read before. Otherwise
        its watch may have lacked some events of that revision: etcd up to 3.5.15 drops deletions.
        """
        compacted = await self._source_compaction()
        was_read = compacted <= self._read_whole
        await self.compact(compacted)
        if compacted <= self.revision:
            self._read_whole = self.revision
        return was_read

    async def _source_compaction(self) -> int:
        """Return the source's compact revision, or -1 if the standby has compacted as far."""
        try:
            await self._source.range(ANY_KEY, revision=self._compacted, count_only=True)
        except Compacted:  # only a watch's error has the compact revision
            try:
                async with self._source.watch(ANY_KEY, start_revision=self._compacted) as watch:
                    await watch.next_batch(self._source.timeout_s)
            except Compacted as compacted:
                return compacted.compact_revision
        return -1

    async def compact(self, revision: int) -> None:
        """Compact the standby, unless it has done so or has not reached `revision`."""
        if 0 <= revision <= self.revision:
            with contextlib.suppress(Compacted):
                await self._destination.compact(revision)
            self._compacted = max(self._compacted, revision)

    async def _fetch(self, wait_s: float) -> None:
        while len(self._pending) < _WINDOW_REVISIONS and _size(self._pending) < _WINDOW_BYTES:
            try:
                batch = await self._originals.next_batch(0 if self._pending else wait_s)
            except Compacted as compacted:
                raise MigrationFailed(
                    f"the source has compacted its history up to {compacted.compact_revision},"
                    f" and the standby is only at revision {self.revision}. {START_OVER}"
                    " If that takes too long, make the source keep more history."
                ) from compacted
            if batch is None:
                return
            for events in _revisions(batch):
                expected = self.revision + len(self._pending) + 1
                if events[0].kv.mod_revision != expected:
                    raise MigrationFailed(f"the source has lost revision {expected}. {START_OVER}")
                self._pending.append(events)

    async def _send(self) -> None:
        window: list[list[Event]] = []
        for events in self._pending:
            if len(window) == _WINDOW_REVISIONS or not is_simple(events):
                break
            window.append(events)
        first = self._pending[0]
        leases = {event.kv.lease for events in window or [first] for event in events} - {0}
        if await self._leases.provide(leases):
            del window[1:]  # a TTL can be corrected only between two uses of its lease's ID
        if window:
            await together([self._txn(simple_txn(events)) for events in window])
        elif lease_id := await self._lease_of_exactly(first):
            await self._destination.revoke(lease_id)  # its keys may be too scattered for ranges
        else:
            await self._txn(await ranged_txn(first, self._count))

    async def _txn(self, txn: Txn) -> None:
        # Only `exchange` adds the session, and the client's `txn` bypasses it.
        await self._destination.exchange(calls.txn(txn.compare, txn.success, ()))

    async def _count(self, keys: KeyRange) -> int:
        return (await self._destination.range(keys, count_only=True)).count

    async def _lease_of_exactly(self, events: list[Event]) -> int:
        """Return the lease whose revocation produces `events`, or 0."""
        if not all(event.is_delete for event in events):
            return 0
        kv = await self._destination.get(events[0].kv.key)
        if kv is None or not kv.lease:
            return 0
        attached = (await self._destination.time_to_live(kv.lease, keys=True)).keys
        return kv.lease if sorted(attached) == [event.kv.key for event in events] else 0

    async def _read_back(self) -> None:
        """Advance to the standby's revision. This also settles writes of unknown outcome."""
        reached = await revision_of(self._destination)
        if reached < self.revision:
            raise MigrationFailed(
                f"the destination has gone back from revision {self.revision} to {reached}."
                " If it was restored again, run this command again."
            )
        while self.revision < reached:
            if not self._unchecked:
                batch = await self._copies.next_batch(self._destination.timeout_s)
                if batch is None:
                    await revision_of(self._destination)  # raises during an outage
                else:
                    self._unchecked += _revisions(batch)
            elif not self._pending:
                if await revision_of(self._source) <= self.revision:
                    raise _diverged(self.revision + 1)
                await self._fetch(self._source.timeout_s)
            elif self._unchecked.popleft() == self._pending.popleft():
                self.revision += 1
            else:
                raise _diverged(self.revision + 1)


def _revisions(batch: WatchBatch) -> list[list[Event]]:
    return [[*events] for _, events in groupby(batch.events, attrgetter("kv.mod_revision"))]


def _size(revisions: deque[list[Event]]) -> int:
    return sum(len(event.kv.key) + len(event.kv.value) for events in revisions for event in events)


def _diverged(revision: int) -> MigrationFailed:
    return MigrationFailed(f"the two clusters differ at revision {revision}. {START_OVER}")
