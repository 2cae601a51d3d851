"""Hashes a member's keyspace in time slices, at a revision or at an applied index."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from kvstore.base.errors import RpcError
from kvstore.base.ids import LogIndex
from kvstore.member.member import Member
from kvstore.mvcc import Handoff, HashResult, HashSlices, ReadView


@dataclass(frozen=True, slots=True)
class HashResponse:
    """A member's response to a hash request."""

    hash: HashResult | None
    """None if the member could not hash the requested state."""
    current: int
    """The member's revision when it began to hash."""
    compacted: int


class Job(NamedTuple):
    """The receiver of a hash. Hashing ends silently once `is_wanted` returns False."""

    hashed: Callable[[HashResponse], None]
    is_wanted: Callable[[], bool]


class Hasher:
    """Runs a member's hash jobs."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._waiting: tuple[LogIndex, Job] | None = None
        member.register(on_applied=self.poll)

    def at_revision(self, revision: int, job: Job) -> None:
        """Hash the keyspace as it was at `revision`; 0 is the current one."""
        keyspace = self._member.keyspace
        view = keyspace.open_view(is_for_client=False)
        handoff = Handoff()
        try:
            slices = view.hash_kv(revision, handoff)
        except RpcError:
            job.hashed(HashResponse(None, view.revision, view.compact_revision))
            keyspace.close(view)
            return
        self._continue(view, slices, handoff, job)

    def at_index(self, index: LogIndex, job: Job) -> None:
        """Hash the keyspace when exactly `index` is applied; too late if a later entry has been.

        Only leaders ask for this, so a job replaces an earlier one that still waits.
        """
        self._give_up()
        self._waiting = (index, job)
        self._member.consensus.batch_end = index
        self.poll()

    def poll(self) -> None:
        """Start or fail the waiting job, if its index has been reached."""
        if self._waiting is None:
            return
        index, job = self._waiting
        applied = self._member.machine.applied.index
        if applied > index:
            self._give_up()
        elif applied == index:
            self._waiting = None
            view = self._member.keyspace.open_applied_view()
            handoff = Handoff()
            self._continue(view, view.hash_kv(0, handoff), handoff, job)

    def _give_up(self) -> None:
        if self._waiting is not None:
            (_, job), self._waiting = self._waiting, None
            if job.is_wanted():
                store = self._member.machine.store
                job.hashed(HashResponse(None, store.revision, store.compact_revision))

    def _continue(self, view: ReadView, slices: HashSlices, handoff: Handoff, job: Job) -> None:
        step = partial(self._slice, view, slices, handoff, job)
        self._member.scans.then(handoff, partial(self._member.scheduler.soon, step))

    def _slice(self, view: ReadView, slices: HashSlices, handoff: Handoff, job: Job) -> None:
        keyspace = self._member.keyspace
        if not job.is_wanted():
            keyspace.close(view)
            return
        try:
            next(slices)
        except StopIteration as end:
            job.hashed(HashResponse(end.value, view.revision, view.compact_revision))
            keyspace.close(view)
        else:
            self._continue(view, slices, handoff, job)
