"""Runs clients and watches while faults are injected, then checks the recorded history."""

import random
import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from kvstore.base.clock import SystemClock
from kvstore.base.errors import RpcError
from kvstore.check import (
    Budget,
    History,
    Outcome,
    Recorder,
    Report,
    Verdict,
    check,
    timeline,
    write_history,
)
from kvstore.check.recorder import OpenBand
from kvstore.client import EVERYTHING, KeyspaceHash, Timing
from kvstore.testing.chaos.clients import ChaosClient, KeyClient, LeaseClient, LockClient
from kvstore.testing.cluster import Cluster
from kvstore.testing.errors import MemberDidNotStart
from kvstore.testing.recorded_watch import RecordedWatch
from kvstore.testing.recording import RecordingClient, SharedRecorder
from kvstore.testing.waiting import wait_until

HISTORY_FILE = "history.jsonl"
TIMELINE_FILE = "timeline.html"
HEAL_S = 90.0
"""The time after healing within which the cluster must be healthy and watches must catch up."""
_LEADER_POLL_S = 0.2
_TIMEOUT_S = 3.0
"""The request timeout, after which a client records an unknown outcome."""
_AWAY_S = (0.0, 1.0, 3.0)
_BACK = (0, 0, 30, 300, 3000)
"""The numbers of revisions by which a watch may rewind when it moves to another member."""
_OK_PER_SECOND_MIN = 1.0
"""A run with fewer successful operations per second proves nothing."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ChaosResult:
    """The result of a run."""

    report: Report
    problems: tuple[str, ...]
    """Problems outside the history, such as a member that stays down or unequal hashes."""
    counts: Mapping[str, int] = field(default_factory=dict)
    """The number of faults of each kind, and of terms observed."""
    history_file: Path
    timeline_file: Path

    @property
    def verdict(self) -> Verdict:
        """The checker's verdict, or `violated` if there are problems."""
        return Verdict.VIOLATED if self.problems else self.report.verdict


class LeaderTracker:
    """A thread that polls for the leader, and records each term as a band of the history."""

    def __init__(self, cluster: Cluster, recorder: Recorder) -> None:
        self._cluster = cluster
        self._recorder = recorder
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._seen: tuple[str, int] | None = None
        self._band: OpenBand | None = None
        self.terms = 0
        """The number of terms observed."""

    def start(self) -> None:
        """Start polling."""
        self._thread.start()

    def stop(self) -> None:
        """Stop polling, and end the last band."""
        self._stopping.set()
        self._thread.join()
        self._now_is(None)

    def _run(self) -> None:
        while not self._stopping.wait(_LEADER_POLL_S):
            leader = self._cluster.leader_now()
            status = leader.status() if leader is not None else None
            if leader is None or status is None:
                self._now_is(None)
            else:
                self._now_is((leader.name, status.raft_term))

    def _now_is(self, seen: tuple[str, int] | None) -> None:
        if seen == self._seen:
            return
        self._seen = seen
        band, self._band = self._band, None
        if band is not None:
            self._recorder.end(band)
        if seen is not None:
            name, term = seen
            self.terms += 1
            self._band = self._recorder.begin("term", f"term {term}", name)


class Load:
    """The clients and watches of one cluster, and the history that they record."""

    def __init__(
        self,
        cluster: Cluster,
        *,
        seed: int,
        key_clients: int = 5,
        pause_s: float = 0.1,
        asks_progress: bool = True,
    ) -> None:
        """Prepare the clients for a running cluster."""
        self.recorder = SharedRecorder()
        self.problems: list[str] = []
        """Problems outside the history."""
        self._cluster = cluster
        self._requests_progress = asks_progress
        self._began = self.recorder.now()
        self._lasted_s = 0.0
        self._members = {
            member.endpoint: member.client(timing=Timing(timeout_s=_TIMEOUT_S))
            for member in cluster.members
        }
        common = (seed, self._members, self.recorder)
        self._clients: Sequence[ChaosClient] = [
            *(KeyClient(f"k{n}", *common, pause_s=pause_s) for n in range(1, key_clients + 1)),
            *(LeaseClient(f"lease{n}", *common, pause_s=5 * pause_s) for n in (1, 2)),
            *(LockClient(f"lock{n}", *common, pause_s=3 * pause_s) for n in (1, 2, 3)),
        ]
        self._watches = [
            RecordedWatch(
                [*cluster.endpoints[number:], *cluster.endpoints[:number]],
                self.recorder,
                f"watch{number + 1}",
                start_revision=1,
                previous=number % 2 == 0,
                asks_progress=asks_progress,
                user=cluster.user,
            )
            for number in range(max(len(cluster.members), 2))
        ]
        self._rng = random.Random(f"watches {seed}")
        self._moves = 0
        self._leader_tracker = LeaderTracker(cluster, self.recorder)

    @property
    def elapsed_s(self) -> float:
        """Seconds since the clients were created."""
        return self.recorder.now() - self._began

    def run(self, happens: Callable[[], None]) -> None:
        """Run the clients during `happens`; then heal the cluster and verify its final state."""
        self._leader_tracker.start()
        for watch in self._watches:
            watch.start()
        for client in self._clients:
            client.start()
        try:
            happens()
        except (MemberDidNotStart, TimeoutError) as problem:
            self.problems.append(f"the cluster did not recover: {problem}")
        finally:
            self._lasted_s = self.elapsed_s
            self._stop_clients()
        if not self.problems:
            self._verify_final_state()
        for watch in self._watches:
            watch.close()
        self._leader_tracker.stop()
        for member in self._members.values():
            member.close()

    def move_a_watch(self) -> None:
        """Move the next watch to another member, and send a progress request on all watches."""
        self._watches[self._moves % len(self._watches)].move(
            away_s=self._rng.choice(_AWAY_S), back=self._rng.choice(_BACK)
        )
        self._moves += 1
        for watch in self._watches if self._requests_progress else ():
            watch.request_progress()

    def _stop_clients(self) -> None:
        for client in self._clients:
            client.stop()
        for client in self._clients:
            client.join()
            if client.failure is not None:
                self.problems.append(f"client {client.name} failed: {client.failure!r}")

    # --- final state

    def _verify_final_state(self) -> None:
        try:
            self._cluster.heal(HEAL_S)
            revisions = [
                wait_for_read(RecordingClient(client, self.recorder, "end", endpoint=endpoint))
                for endpoint, client in self._members.items()
            ]
            last = max(revisions)
            self._compare_hashes(last)
            for watch in self._watches:
                wait_until(
                    lambda watch=watch: watch.next_revision > last,  # type: ignore[misc]
                    timeout_s=HEAL_S,
                    what=f"{watch.name} to see revision {last}",
                )
        except (MemberDidNotStart, TimeoutError) as problem:
            self.problems.append(f"after healing: {problem}")

    def _compare_hashes(self, revision: int) -> None:
        """Check that all members have the same hash at `revision`, like etcd's corruption check."""
        hashes: dict[str, KeyspaceHash] = {}

        def are_comparable() -> bool:
            # A member hashes its applied state, which may lag behind the commit index.
            for endpoint, client in self._members.items():
                try:
                    hashes[endpoint] = client.hash_kv(revision)
                except RpcError:
                    return False
            return len({hashed.compact_revision for hashed in hashes.values()}) == 1

        wait_until(are_comparable, timeout_s=HEAL_S, what=f"hashes at revision {revision}")
        if len({hashed.hash for hashed in hashes.values()}) > 1:
            self.problems.append(f"members differ at revision {revision}: {hashes}")

    # --- the verdict

    def judged(
        self, directory: Path, *, check_s: float = 600.0, counts: Mapping[str, int] | None = None
    ) -> ChaosResult:
        """Check the history, and write it and its timeline to `directory`."""
        history = self.recorder.history()
        budget = Budget(1 << 62, seconds=check_s, clock=SystemClock())
        done = sum(operation.outcome is Outcome.OK for operation in history.operations)
        if done < _OK_PER_SECOND_MIN * self._lasted_s:
            self.problems.append(f"only {done} operations succeeded in {self._lasted_s:g} s")
        return check_and_save(
            history,
            lambda recorded: check(recorded, budget=budget),
            directory,
            problems=self.problems,
            counts={**(counts or {}), "terms": self._leader_tracker.terms},
        )


def check_and_save(
    history: History,
    checker: Callable[[History], Report],
    directory: Path,
    *,
    problems: Sequence[str],
    counts: Mapping[str, int],
) -> ChaosResult:
    """Check a history, and write it and its timeline to `directory`."""
    directory.mkdir(parents=True, exist_ok=True)
    history_file, timeline_file = directory / HISTORY_FILE, directory / TIMELINE_FILE
    # Written first, so that the history survives a crash of the checker.
    history_file.write_text("".join(write_history(history)), encoding="utf-8")
    report = checker(history)
    timeline_file.write_text(timeline(report), encoding="utf-8")
    return ChaosResult(
        report=report,
        problems=tuple(problems),
        counts=counts,
        history_file=history_file,
        timeline_file=timeline_file,
    )


def wait_for_read(client: RecordingClient) -> int:
    """Retry a linearizable read of all keys until it succeeds; return its revision."""
    revisions: list[int] = []

    def is_read() -> bool:
        try:
            revisions[:] = [client.range(EVERYTHING).header.revision]
        except RpcError:
            return False
        return True

    wait_until(is_read, timeout_s=HEAL_S, what="a read of all keys")
    return revisions[0]
