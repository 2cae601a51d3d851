"""Runs all workloads on both servers, in rounds whose order alternates.

A round goes through all workloads of a cluster, so each is measured several times during the run.
If the machine is busy with something else for a minute, that spoils one round, not a workload.

On a noisy machine the ratios of two rounds can differ by a factor of two, and the median of a few
is then chance. So a cell whose rounds disagree about a goal gets a fixed number of further rounds,
whether it has reached the goal so far or not. All rounds count.
"""

import sys
import time
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

from kvstore.bench.measuring import Server
from kvstore.bench.members import Members
from kvstore.bench.report import Report
from kvstore.bench.results import load_results
from kvstore.bench.workload import Shape, Workload
from kvstore.testing.program import Program

QUOTA = ("--quota-backend-bytes", str(8 * 1024**3))
"""Large, since the puts of several rounds stay as history."""


@dataclass(frozen=True, slots=True)
class Form:
    """How long each measurement takes, and how many rounds there are."""

    name: str
    rounds: int
    seconds: float
    warm_up_s: float
    further_rounds: int = 0
    """For cells that are close to a goal."""


QUICK = Form("quick", rounds=1, seconds=2, warm_up_s=0.5)
DEFAULT = Form("default", rounds=4, seconds=1, warm_up_s=0.3, further_rounds=11)
FULL = Form("full", rounds=7, seconds=5, warm_up_s=1, further_rounds=8)
CURVES = Form("curves", rounds=3, seconds=2.2, warm_up_s=0.5)
FORMS = {form.name: form for form in (QUICK, DEFAULT, FULL, CURVES)}


class Progress:
    """Shows the progress in one line, if the output is a terminal."""

    def __init__(self, cells: int) -> None:
        self._cells = cells
        self._done = 0
        self._started = time.monotonic()

    def add(self, cells: int) -> None:
        """Note that so many more are to be measured."""
        self._cells += cells

    def step(self, what: str) -> None:
        """Say that `what` begins."""
        if sys.stderr.isatty():
            share = self._done / self._cells
            bar = "#" * round(30 * share)
            took = time.monotonic() - self._started
            print(f"\r\x1b[K[{bar:30}] {share:4.0%} {took:4.0f} s  {what}", end="", file=sys.stderr)
            sys.stderr.flush()
        self._done += 1

    @property
    def took_s(self) -> float:
        """Since the start."""
        return time.monotonic() - self._started

    def clear(self) -> None:
        """Clear the line for other output."""
        if sys.stderr.isatty():
            print("\r\x1b[K", end="", file=sys.stderr)


def run(
    report: Report,
    form: Form,
    workloads: list[Workload],
    programs: dict[str, Program],
    directory: Path,
) -> None:
    """Measure every cell of the workloads on both programs, in turns.

    Raises:
        MemberDidNotStart: a server ended, or was not ready in time.
        LoadFailed: an answer was no OK.
    """
    cells = sum(len(one.levels) * min(form.rounds, one.rounds_max) for one in workloads)
    progress = Progress(2 * cells)
    kinds = {(workload.members, workload.is_secured) for workload in workloads}
    for members, is_secured in sorted(kinds, key=lambda kind: (-kind[0], kind[1])):
        some = [one for one in workloads if (one.members, one.is_secured) == (members, is_secured)]
        with ExitStack() as stack:
            servers = []
            for name, program in programs.items():
                cluster = Members(
                    program, members, flags=QUOTA, directory=directory, is_secured=is_secured
                )
                servers.append(Server(name, stack.enter_context(cluster)))
            print(f"clusters of {members}{', mutual TLS' if is_secured else ''}:")
            for workload in some:
                print(f"{workload.name}: {workload.question}")
            for group in _groups(some):
                measure_in_rounds(report, form, group, servers, progress)


def _groups(workloads: list[Workload]) -> list[list[Workload]]:
    """Group the workloads that can be measured in the same rounds.

    Workloads that restart members get rounds of their own. So do those whose level is the number of
    keys in the store: all rounds of a level come before the next level.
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
    form: Form,
    workloads: list[Workload],
    servers: list[Server],
    progress: Progress,
) -> None:
    """Measure all cells of the workloads in the form's rounds, and then those close to a goal."""

    def measure(cells: list[tuple[Workload, int]], turn: int, turns: int) -> None:
        for workload, level in cells:
            for server in servers if turn % 2 == 0 else reversed(servers):
                progress.step(f"{workload.name} at {level}, {server.name}")
                measurement = server.measure(
                    workload.at(level), warm_up_s=form.warm_up_s, seconds=form.seconds
                )
                report.add(workload, level, server.name, measurement, turn)
        for server in servers:
            server.forget_history()
        progress.clear()
        print(f"  round {turn + 1} of {turns}, {progress.took_s:.0f} s")

    for workload in workloads:
        for server in servers:
            server.prepare(workload.at(workload.levels[0]))
    cells = [(workload, level) for workload in workloads for level in workload.levels]
    for turn in range(form.rounds):
        measure([(one, level) for one, level in cells if turn < one.rounds_max], turn, form.rounds)
    results = load_results(report.file)
    close = [(one, level) for one, level in cells if results.is_close((one.name, level))]
    if close and form.further_rounds:
        print(f"  close to a goal: {', '.join(f'{one.name} at {level}' for one, level in close)}")
        progress.add(len(servers) * len(close) * form.further_rounds)
        turns = form.rounds + form.further_rounds
        for turn in range(form.rounds, turns):
            measure(close, turn, turns)
