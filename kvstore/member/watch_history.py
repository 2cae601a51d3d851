"""The watch hub's `History`: the applied state, without deferred entries."""

from collections.abc import Callable
from functools import partial
from typing import Final

from kvstore.member.bulk_reader import BulkReader
from kvstore.member.member import Member
from kvstore.mvcc import Changes, ReadView
from kvstore.watch import Wanted
from kvstore.watch.interfaces import SliceRead

_RECENT_S: Final = 5.0


class KeyspaceHistory:
    """Reads old history on the scan worker, and recent history on the event loop.

    Recent pages are in memory. And under steady writes, only a read that takes no time lets a
    watcher reach the latest revision.
    """

    def __init__(
        self,
        member: Member,
        run_step: Callable[[Callable[[], None]], None],
        failed: Callable[[Exception], None],
    ) -> None:
        """`run_step` runs a step of the hub, and `failed` gets an error of the worker."""
        self._member = member
        self._keyspace = member.keyspace
        self._run_step = run_step
        self._failed = failed
        self._old_revision = self._aging_revision = self.revision
        self._ages_at = 0.0

    @property
    def revision(self) -> int:
        """The current revision."""
        return self._keyspace.machine.store.revision

    @property
    def compact_revision(self) -> int:
        """The oldest revision that can be replayed."""
        return self._keyspace.machine.store.compact_revision

    def tick(self) -> None:
        """Note which revisions are no longer recent."""
        now = self._member.clock.monotonic()
        if now >= self._ages_at:
            self._ages_at = now + _RECENT_S
            self._old_revision, self._aging_revision = self._aging_revision, self.revision

    def read(
        self, wanted: Wanted, since: int, until: int, revisions_max: int, done: SliceRead
    ) -> None:
        """Implement `History.read`."""
        read = partial(_changes, wanted, since, until, revisions_max)
        if since > self._old_revision or not self._read_on_worker(since, read, done):
            done(*read(self._keyspace.applied_view()))

    def _read_on_worker(
        self, since: int, read: Callable[[ReadView], tuple[list[Changes], int]], done: SliceRead
    ) -> bool:
        reader = BulkReader.of_last_commit(self._member)
        view = self._keyspace.machine.store.history_in(reader.txn)
        if view.revision < since:
            reader.close()
            return False
        reader.run(partial(read, view), partial(self._deliver, reader, done), self._failed)
        return True

    def _deliver(
        self, reader: BulkReader, done: SliceRead, read: tuple[list[Changes], int]
    ) -> None:
        if self._member.failure is None:
            self._run_step(partial(done, *read))
        reader.close()  # only now, since events may load their previous versions


def _changes(
    wanted: Wanted, since: int, until: int, revisions_max: int, view: ReadView
) -> tuple[list[Changes], int]:
    return view.changes(
        wanted.keys,
        since,
        until,
        revisions_max,
        with_previous=wanted.with_previous,
        is_wanted=wanted.has_key,
    )
