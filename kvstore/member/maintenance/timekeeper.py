"""Maps wall-clock times to revisions, with a resolution of one second.

While there are writes, the leader records the current revision and time in the log once per second
(`revision_times`). So all members return the same results, whenever they joined, and backups
include the times.
"""

from collections.abc import Sequence
from typing import Final

from kvstore.apply import Outcome
from kvstore.apply.command import OperationKind
from kvstore.apply.stored_times import load_part, stored_key
from kvstore.base.cluster_version import VALUES_ONCE
from kvstore.member.maintenance.revision_times import (
    HOURS,
    MINUTES,
    SECONDS,
    Sample,
    Series,
)
from kvstore.member.member import Member

_INTERVAL_S: Final = 1.0


class Timekeeper:
    """Records samples on the leader, and looks them up on every member."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._series = [Series(layout, self._load) for layout in (SECONDS, MINUTES, HOURS)]
        """Ordered from the finest resolution to the longest retention."""
        self._recorded_revision = 0
        self._next_sample_at = 0.0
        self._is_recording = False

    def tick(self) -> None:
        """Record the current revision, if this member is the leader and a sample is due."""
        member = self._member
        now = member.clock.monotonic()
        if (
            now < self._next_sample_at
            or self._is_recording
            or not member.is_leader
            # Entries of the previous leader may still have to be applied.
            or member.machine.applied.term != member.consensus.term
            or member.machine.store.revision == self._recorded_revision
        ):
            return
        self._next_sample_at = now + _INTERVAL_S
        self._record(Sample(int(1000 * member.clock.unix()), member.keyspace.revision))

    def at(self, moments: Sequence[int]) -> list[Sample | None]:
        """Return the last sample at or before each time; None for times before the first."""
        self._catch_up()
        return [self._at(moment) for moment in moments]

    def created_at(self, revisions: Sequence[int]) -> list[Sample | None]:
        """Return the first sample that includes each revision; None where that is unknown."""
        self._catch_up()
        first = self._series[-1].oldest
        samples = map(self._since, revisions)
        # Revisions that existed at the very first sample may be much older than it.
        return [None if sample == first else sample for sample in samples]

    def oldest(self, revision: int) -> Sample | None:
        """Return the first sample with a revision of at least `revision`."""
        self._catch_up()
        first = self._series[-1].oldest
        return first if first is not None and first.revision >= revision else self._since(revision)

    def _at(self, moment: int) -> Sample | None:
        samples = (series.at(moment) for series in self._series)
        return next((sample for sample in samples if sample is not None), None)

    def _since(self, revision: int) -> Sample | None:
        samples = (series.since(revision) for series in self._series)
        return next((sample for sample in samples if sample is not None), None)

    def _record(self, sample: Sample) -> None:
        self._catch_up()
        newest = self._series[0].newest
        if newest is not None and newest.revision == sample.revision:
            self._recorded_revision = sample.revision
            return
        parts = [
            part for series in self._series if (part := series.with_sample(sample)) is not None
        ]
        if not parts:
            return
        self._is_recording = True

        def done(_: int, outcomes: Sequence[Outcome]) -> None:
            del outcomes  # no retry: the next sample is due in a second
            self._is_recording = False

        has_own_kind = self._member.machine.cluster_version >= VALUES_ONCE
        self._member.propose_each(
            OperationKind.REVISION_TIMES if has_own_kind else OperationKind.MEMBER_ATTRIBUTES,
            [stored_key(id_) + content for id_, content in parts],
            done,
            leader_only=True,
        )

    def _catch_up(self) -> None:
        for series in self._series:
            series.catch_up()

    def _load(self, id_: int) -> bytes | None:
        return load_part(self._member.keyspace.trees(), id_)
