# Generated from async_election.py by tools/generate_sync_client.py; do not edit.
"""Leader election, compatible with `etcdctl elect` and Go's `concurrency.Election`."""

from collections.abc import Callable, Generator
from contextlib import closing
from itertools import groupby
from typing import Self

from kvstore.base.errors import Compacted
from kvstore.client.keys import Text, encoded
from kvstore.client.recipes.lock_errors import LockLost, WaitCanceled
from kvstore.client.recipes.queueing import Candidate, Deadline, Leaders
from kvstore.client.recipes.sync_lock import Holder
from kvstore.client.recipes.sync_wait_queue import VIEW_GROWTH
from kvstore.client.sync_keyspace import Keyspace
from kvstore.client.values import Header, KeyValue


class Election(Holder):
    """One candidate in an election, or an observer of it. The oldest candidate leads.

    As a context manager, it resigns at the end of the block if it has been elected.
    """

    def __init__(
        self, client: Keyspace, name: Text, *, ttl: int, on_lost: Callable[[], object] | None
    ) -> None:
        super().__init__(client, Candidate(name), ttl=ttl, on_lost=on_lost)

    def __enter__(self) -> Self:
        """Return the election, without campaigning."""
        return self

    @property
    def is_leader(self) -> bool:
        """Whether this candidate leads, as far as this process knows."""
        return self.is_held

    def campaign(self, value: Text, *, timeout: float | None = None) -> None:
        """Wait to become the leader, with `value` for observers. Raises as a lock's `acquire`."""
        self._acquire(Candidate(self._role.name, value), timeout)

    def proclaim(self, value: Text) -> None:
        """Change the leader's value, without a new election.

        Raises:
            LockLost: this candidate no longer leads.
            RuntimeError: it has not been elected, or has resigned.
            OutcomeUnknown: the value may have changed, or may until the next proclamation.
        """
        wanted, entry = encoded(value), self._latest()
        if entry is not self._current or entry.is_inherited:
            raise RuntimeError(f"cannot proclaim in {self._role}: campaign first")
        entry.deadline = Deadline(self._client.clock, self._client.timeout_s)
        try:
            # Each write is conditional on the last, so a delayed one cannot undo a later one.
            while (entry.write(wanted)).value != wanted:
                pass
        except WaitCanceled:
            raise LockLost(f"{self._role} was lost: the leader has resigned") from None

    def resign(self) -> None:
        """Give up the leadership. Raises as a lock's `release`."""
        self._release()

    def leader(self) -> KeyValue | None:
        """Return the leader's key and value, or None if there is no candidate."""
        limit = self._role.view_size
        while True:
            oldest = self._client.range(self._role.keys, limit=limit, sort_by="create")
            leader = next(filter(self._role.is_entry, oldest.kvs), None)
            if leader is not None or not oldest.more:
                return leader
            limit *= VIEW_GROWTH

    def observe(self) -> Generator[KeyValue, None]:
        """Yield the leader's key and value, and again for each new leader or proclamation.

        Nothing is yielded while there is no leader. After a compaction, it skips to the present.
        """
        with closing(leaders(self._client, self._role.name)) as changes:
            for _, leader in changes:
                yield leader


def leaders(client: Keyspace, name: bytes) -> Generator[tuple[Header, KeyValue], None]:
    """Yield what `observe` yields, with the header of the response that reported it."""
    role = Candidate(name)
    seen = Leaders(role)
    while True:
        now = client.range(role.keys)
        if leader := seen.start(now.kvs):
            yield now.header, leader
        try:
            with client.watch(role.keys, start_revision=now.header.revision + 1) as watch:
                while (batch := watch.next_batch(None)) is not None:
                    for _, events in groupby(batch.events, lambda event: event.kv.mod_revision):
                        if leader := seen.change(events):
                            yield batch.header, leader
        except Compacted:
            continue  # while disconnected: list again
