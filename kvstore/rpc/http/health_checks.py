"""The checks behind `/livez` and `/readyz`, and counters of their results."""

from collections import Counter
from collections.abc import Callable, Sequence
from typing import Protocol

from kvstore.apply.alarms import CORRUPT
from kvstore.base.errors import RpcError
from kvstore.member import Member

_NAMES = {
    "livez": ("serializable_read",),
    "readyz": ("data_corruption", "serializable_read", "linearizable_read", "non_learner"),
}
_ELECTIONS_MAX = 3
"""A probe waits for an election, but fails at once after this many timeouts without a leader."""


class Done(Protocol):
    """Receives one result line per check, in order, and whether any check failed."""

    def __call__(self, lines: list[str], *, has_failed: bool) -> None: ...


class HealthChecks:
    """The health checks of one member; the checks of an endpoint run sequentially."""

    names = _NAMES
    """The check names of each kind (`livez` or `readyz`)."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._leaderless_max_s = _ELECTIONS_MAX * member.config.election_timeout_s
        self.health_counts: Counter[bool] = Counter()
        """Counts of healthy and unhealthy `/health` responses."""
        self.counts: Counter[tuple[str, str, str]] = Counter()
        """Results by kind, check and status."""
        self.last: dict[tuple[str, str], bool] = {}
        """Whether each check of a kind passed when it was last run."""
        self._checks: dict[str, Callable[[Callable[[str], None]], None]] = {
            "data_corruption": self._data_corruption,
            "serializable_read": self._serializable_read,
            "linearizable_read": self._linearizable_read,
            "non_learner": self._non_learner,
        }

    def count_health(self, *, is_healthy: bool) -> None:
        """Count one `/health` response."""
        self.health_counts[is_healthy] += 1

    def run(self, kind: str, names: Sequence[str], done: Done) -> None:
        """Run the checks of a kind, then call `done` with their results."""
        lines: list[str] = []
        has_failed = False
        waiting = list(names)

        def next_check() -> None:
            if waiting:
                self._checks[waiting[0]](finished)
            else:
                done(lines, has_failed=has_failed)

        def finished(problem: str) -> None:
            nonlocal has_failed
            name = waiting.pop(0)
            has_failed = has_failed or bool(problem)
            lines.append(f"[-]{name} failed: {problem}\n" if problem else f"[+]{name} ok\n")
            self.last[kind, name] = not problem
            self.counts[kind, name, "error" if problem else "success"] += 1
            next_check()

        next_check()

    # Each check calls `report`, now or later, with an error message or an empty string.

    def _data_corruption(self, report: Callable[[str], None]) -> None:
        raised = self._member.keyspace.tables.alarms.is_raised(CORRUPT)
        report("alarm activated: CORRUPT" if raised else "")

    def _serializable_read(self, report: Callable[[str], None]) -> None:
        failure = self._member.failure
        report("" if failure is None else str(failure))

    def _linearizable_read(self, report: Callable[[str], None]) -> None:
        def confirmed(error: RpcError | None) -> None:
            report("" if error is None else error.message)

        if problem := self._member.stalls.problem:
            report(problem)
        elif self._member.is_recovering:
            report("the member is recovering: it started without data, and has not caught up")
        elif self._member.seconds_without_leader() > self._leaderless_max_s:
            report("etcdserver: no leader")
        else:
            self._member.read(confirmed)

    def _non_learner(self, report: Callable[[str], None]) -> None:
        report("not supported for learner" if self._member.is_learner else "")
