# Generated from async_barrier.py by tools/generate_sync_client.py; do not edit.
"""Two kinds of barrier: a gate that holders keep closed, and a meeting point for N parties."""

from collections.abc import Callable
from contextlib import suppress
from typing import Self

from kvstore.base.errors import Compacted, LeaseNotFound
from kvstore.client.keys import Text
from kvstore.client.recipes.lock_errors import WaitTimeout
from kvstore.client.recipes.queueing import (
    Deadline,
    GateHolder,
    Party,
    Verdict,
    Wait,
    checked_timeout,
    checked_ttl,
    shown,
)
from kvstore.client.recipes.sync_lock import Holder
from kvstore.client.recipes.sync_retries import TRANSIENT
from kvstore.client.recipes.sync_wait_queue import (
    RETRY_S,
    VIEW_GROWTH,
    QueueEntry,
    next_event,
    watch_for,
)
from kvstore.client.sync_keyspace import Keyspace
from kvstore.client.sync_runtime import finish, sleep
from kvstore.client.values import KeyValue, RangeResult


class Gate(Holder):
    """A barrier that is closed while anyone holds it. A holder that dies releases it.

    As a context manager, it holds the gate for the duration of the block.
    """

    def __init__(
        self, client: Keyspace, name: Text, *, ttl: int, on_lost: Callable[[], object] | None
    ) -> None:
        super().__init__(client, GateHolder(name), ttl=ttl, on_lost=on_lost)

    def __enter__(self) -> Self:
        """Hold the gate."""
        self.hold()
        return self

    def hold(self) -> None:
        """Close the gate. This does not wait for other holders."""
        self._acquire(self._role, None)

    def release(self) -> None:
        """Stop holding the gate. Raises as a lock's `release`."""
        self._release()

    def wait(self, timeout: float | None = None) -> None:
        """Wait for a moment at which nobody holds the gate. Needs only permission to read.

        Raises:
            WaitTimeout: it is still held after `timeout` seconds.
            Unavailable: no member responded at first, or by the end of the timeout.
        """
        deadline = Deadline(self._client.clock, timeout)
        holder, revision = self._newest_holder(0)
        while holder is not None:
            if deadline.has_passed:
                raise WaitTimeout(
                    f"{self._role} is still held by {shown(holder.key)} after {timeout} s"
                )
            wait = Wait(holder.key, frozenset([holder.key]))
            event = next_event(watch_for(self._client, wait, after=revision), wait, deadline)
            try:
                # Read at the revision of the release, since the gate may have closed again.
                holder, revision = self._newest_holder(event.kv.mod_revision if event else 0)
            except TRANSIENT:
                if deadline.has_passed:
                    raise
                sleep(RETRY_S)

    def _newest_holder(self, revision: int) -> tuple[KeyValue | None, int]:
        """Return the newest holder at `revision`, or now, and the revision that was read."""
        limit = self._role.view_size
        while True:
            try:
                result = self._client.txn(success=[self._role.newest(limit, revision=revision)])
            except Compacted:
                revision = 0
                continue
            (newest,) = result.results
            assert isinstance(newest, RangeResult)
            holder = next(filter(self._role.is_entry, newest.kvs), None)
            if holder is not None or not newest.more:
                return holder, revision or result.header.revision
            limit *= VIEW_GROWTH


class Barrier:
    """Lets callers of `wait` pass in groups of `parties`, again and again, in order of arrival.

    Threads and tasks can share this object. Unlike `threading.Barrier`, it never breaks: a party
    that times out, is canceled or dies leaves, and the others wait for a replacement.
    """

    def __init__(
        self, client: Keyspace, name: Text, parties: int, *, ttl: int, timeout: float | None
    ) -> None:
        self._client = client
        self._role = Party(name, parties)
        self._ttl = checked_ttl(ttl)
        self._timeout = checked_timeout(timeout)

    @property
    def parties(self) -> int:
        """The number of parties that pass together."""
        return self._role.parties

    def wait(self, timeout: float | None = None) -> int:
        """Wait for a complete group, and return the caller's index in it, from 0 to `parties - 1`.

        Args:
            timeout: replaces the barrier's own timeout.

        Raises:
            WaitTimeout: the group was incomplete after the timeout. The caller is in no group.
            LockLost: the lease ended, or the key was deleted, during the wait.
            RecipeConflict: the barrier is in use with another number of parties.
        """
        deadline = Deadline(self._client.clock, self._timeout if timeout is None else timeout)
        entry = QueueEntry(self._client, self._role, self._client.lease(self._ttl), deadline)
        try:
            index = self._role.index_of(self._pass_or_withdraw(entry, deadline))
        finally:
            finish(entry.leave)
        if index is None:
            raise WaitTimeout(
                f"{self._role} had fewer than {self.parties} parties after {deadline.timeout} s"
            )
        return index

    def _pass_or_withdraw(self, entry: QueueEntry, deadline: Deadline) -> KeyValue:
        """Join, and return the entry once it no longer waits."""
        view = entry.join()
        while view.own.value == self._role.waiting:
            step = self._role.decide(view)
            has_tripped = False
            if step is Verdict.GO:
                with suppress(LeaseNotFound):  # a party has left since the view was read
                    has_tripped = (entry.send(self._role.trip(view))).succeeded
            if deadline.has_passed and not has_tripped and step is not Verdict.READ_FURTHER:
                # Of this write and a trip that includes the entry, only the first has an effect.
                return entry.write(self._role.withdrawn)
            if isinstance(step, Wait):
                event = entry.wait(step, after=view.revision)
                if event is not None and not event.is_delete:
                    return event.kv
            view = entry.read_view(further=step is Verdict.READ_FURTHER)
        return view.own
