"""Runs all workloads on both servers, in rounds of alternating order.

Each round covers all workloads of a cluster, so a minute of interference on the machine spoils one
round rather than one workload.

On a noisy machine, ratios can differ by a factor of two between rounds, and the median of a few is
unreliable. A cell whose rounds disagree about a goal therefore gets a fixed number of extra rounds,
whether or not its median meets the goal so far. All rounds count.
"""

import sys
import time
from collections import defaultdict
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

from kvstore.testing.program import Program
from kvstore_bench.measurement import Server
from kvstore_bench.members import Members
from kvstore_bench.report import Report
from kvstore_bench.results import load_results
from kvstore_bench.workload import Shape, Workload

QUOTA = ("--quota-backend-bytes", str(8 * 1024**3))
"""Large, because the puts of several rounds accumulate as history."""


@dataclass(frozen=True, slots=True)
class Profile:
    """The duration of each measurement, and the number of rounds."""

    name: str
    rounds: int
    seconds: float
    warm_up_s: float
    further_rounds: int = 0
    """Extra rounds for cells that are close to a goal."""


QUICK = Profile("quick", rounds=1, seconds=2, warm_up_s=0.5)
DEFAULT = Profile("default", rounds=4, seconds=1, warm_up_s=0.3, further_rounds=11)
FULL = Profile("full", rounds=7, seconds=5, warm_up_s=1, further_rounds=8)
CURVES = Profile("curves", rounds=3, seconds=2.2, warm_up_s=0.5)
PROFILES = {profile.name: profile for profile in (QUICK, DEFAULT, FULL, CURVES)}


class Progress:
    """Shows a one-line progress bar if standard error is a terminal."""

    def __init__(self, cells: int) -> None:
        self._cells = cells
        self._done = 0
        self._started = time.monotonic()

    def add(self, cells: int) -> None:
        """Add cells to the total."""
        self._cells += cells

    def step(self, what: str) -> None:
        """Show that the step `what` begins."""
        if sys.stderr.isatty():
            share = self._done / self._cells
            bar = "#" * round(30 * share)
            took = time.monotonic() - self._started
            print(f"\r\x1b[K[{bar:30}] {share:4.0%} {took:4.0f} s  {what}", end="", file=sys.stderr)
            sys.stderr.flush()
        self._done += 1

    @property
    def took_s(self) -> float:
        """The elapsed time."""
        return time.monotonic() - self._started

    def clear(self) -> None:
        """Clear the line for other output."""
        if sys.stderr.isatty():
            print("\r\x1b[K", end="", file=sys.stderr)


def run(
    report: Report,
    profile: Profile,
    workloads: list[Workload],
    programs: dict[str, Program],
    directory: Path,
) -> None:
    """Measure every cell of the workloads on both servers.

    Raises:
        MemberDidNotStart: a server exited, or was not ready in time.
        LoadFailed: a request failed.
    """
    cells = sum(len(load.levels) * min(profile.rounds, load.rounds_max) for load in workloads)
    progress = Progress(2 * cells)
    clusters = defaultdict(list)
    for workload in workloads:
        clusters[workload.members, workload.is_secured, workload.has_auth].append(workload)
    for size, is_secured, has_auth in sorted(clusters, key=lambda kind: (-kind[0], kind)):
        some = clusters[size, is_secured, has_auth]
        with ExitStack() as stack:
            servers = []
            for name, program in programs.items():
                cluster = Members(
                    program,
                    size,
                    flags=QUOTA,
                    directory=directory,
                    is_secured=is_secured,
                    has_auth=has_auth,
                )
                servers.append(Server(name, stack.enter_context(cluster)))
            print(f"clusters of {size}{', mTLS' * is_secured}{', authentication' * has_auth}:")
            for workload in some:
                print(f"{workload.name}: {workload.title}")
            for group in _groups(some):
                measure_in_rounds(report, profile, group, servers, progress)


def _groups(workloads: list[Workload]) -> list[list[Workload]]:
    """Group the workloads that can share rounds.

    Workloads that restart members get their own rounds. So do those that vary the number of keys:
    all rounds of one level come before the next level.
    """
    together, groups = [], []
    for workload in workloads:
        if workload.shape is Shape.RESTART or workload.against == "keys":
            groups += [[replace(workload, levels=(level,))] for level in workload.levels]
        else:
            together.append(workload)
    return [together, *groups] if together else groups


def measure_in_rounds(
    report: Report,
    profile: Profile,
    workloads: list[Workload],
    servers: list[Server],
    progress: Progress,
) -> None:
    """Measure all cells in the profile's rounds, then repeat those that are close to a goal."""

    def measure(cells: list[tuple[Workload, int]], round_index: int, total: int) -> None:
        for workload, level in cells:
            for server in servers if round_index % 2 == 0 else reversed(servers):
                progress.step(f"{workload.name} at {level}, {server.name}")
                measurement = server.measure(
                    workload.at(level), warm_up_s=profile.warm_up_s, seconds=profile.seconds
                )
                report.add(workload, level, server.name, measurement, round_index)
        for server in servers:
            server.compact_if_large()
        progress.clear()
        print(f"  round {round_index + 1} of {total}, {progress.took_s:.0f} s")

    for workload in workloads:
        for server in servers:
            server.prepare(workload.at(workload.levels[0]))
    cells = [(workload, level) for workload in workloads for level in workload.levels]
    for round_index in range(profile.rounds):
        measure(
            [(load, level) for load, level in cells if round_index < load.rounds_max],
            round_index,
            profile.rounds,
        )
    results = load_results(report.file)
    close = [(load, level) for load, level in cells if results.is_close((load.name, level))]
    if close and profile.further_rounds:
        print(f"  close to a goal: {', '.join(f'{load.name} at {level}' for load, level in close)}")
        progress.add(len(servers) * len(close) * profile.further_rounds)
        total = profile.rounds + profile.further_rounds
        for round_index in range(profile.rounds, total):
            measure(close, round_index, total)
