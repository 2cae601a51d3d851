"""The command line of every simulation: run many seeds in parallel, or trace one."""

import argparse
import gc
import multiprocessing.pool
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import chain, count, islice

from tests.simulation.outcome import Outcome

_SEEDS_FOR_PROBES = 500
"""A run of at least this many seeds must hit every probe."""
_SEEDS_PER_PROCESS = 10
"""Whole servers leave objects behind, which would slow down every later garbage collection."""
_PROGRESS_EVERY_S = 60.0
_UNCOUNTED_SHARE_MAX = 0.001


@dataclass(frozen=True, slots=True)
class Simulation:
    """Describes one kind of simulation."""

    module: str
    """The module to run with `python -m`."""
    run_seed: Callable[[int], Outcome]
    trace_seed: Callable[[int], Outcome]
    probes: tuple[str, ...]
    """Faults and rare events, each of which must occur in a long run."""
    failed_before: tuple[int, ...] = ()
    """Seeds that once failed. Every run starts with them."""


@dataclass(slots=True)
class Totals:
    """The totals of all seeds run so far."""

    seeds: int = 0
    counted: int = 0
    operations: int = 0
    virtual_s: float = 0.0
    counts: Counter[str] = field(default_factory=Counter)
    failures: list[Outcome] = field(default_factory=list)

    def add(self, outcome: Outcome) -> None:
        self.seeds += 1
        self.counted += outcome.is_counted
        self.operations += outcome.operations
        self.virtual_s += outcome.virtual_s
        self.counts += outcome.counts
        if outcome.guarantee:
            self.failures.append(outcome)


def main(simulation: Simulation, arguments: list[str] | None = None) -> int:
    """Run the command line, and return the exit status."""
    parser = argparse.ArgumentParser(prog=f"python -m {simulation.module}")
    parser.add_argument(
        "--seeds", default="0:100", help="first:end; omit the end to run for --minutes"
    )
    parser.add_argument("--minutes", type=float, help="start no new seed after this many minutes")
    parser.add_argument("--jobs", type=int, default=1, help="number of worker processes")
    parser.add_argument("--stop", type=int, default=5, help="stop after this many failures")
    parser.add_argument("--trace", type=int, metavar="SEED", help="print the trace of one seed")
    chosen = parser.parse_args(arguments)
    if chosen.trace is not None:
        return _trace(simulation.trace_seed(chosen.trace))
    first, _, end = chosen.seeds.partition(":")
    began = time.monotonic()
    totals = Totals()
    seeds: Iterable[int] = range(int(first), int(end)) if end else count(int(first))
    if chosen.minutes is not None:
        until = began + 60 * chosen.minutes
        seeds = _while(lambda: time.monotonic() < until, seeds)
    with multiprocessing.Pool(chosen.jobs, _prepare, maxtasksperchild=_SEEDS_PER_PROCESS) as pool:

        def run(some: Iterable[int]) -> None:
            _add_all(totals, _run_all(pool, simulation, some, chosen.jobs), stop=chosen.stop)

        run(chain(simulation.failed_before, seeds))
        if isinstance(seeds, range):
            for others in replacements(totals, seeds):
                run(others)
    print(summary(simulation, totals, seconds=time.monotonic() - began), flush=True)
    missing = problems(simulation, totals)
    for problem in missing:
        print(problem)
    return bool(totals.failures or missing)


def _add_all(totals: Totals, outcomes: Iterable[Outcome], *, stop: int) -> None:
    """Add outcomes as they arrive, until `stop` seeds have failed."""
    report_at = time.monotonic() + _PROGRESS_EVERY_S
    for outcome in outcomes:
        totals.add(outcome)
        if outcome.guarantee or not outcome.is_counted:
            print(f"  ... seed {outcome.seed}: {outcome.detail or outcome}", flush=True)
        if len(totals.failures) == stop:
            break
        if time.monotonic() > report_at:
            report_at += _PROGRESS_EVERY_S
            print(f"  ... {totals.seeds} seeds", flush=True)


def replacements(totals: Totals, requested: range) -> Iterator[range]:
    """Yield seeds after the requested ones, to replace those that did not count.

    A few seeds draw the worst case of every fault, so that clients make almost no progress. If more
    than a few do, the members are at fault and nothing is replaced.
    """
    following = requested.stop
    while not totals.failures and totals.counted < len(requested) and _few_are_uncounted(totals):
        missing = len(requested) - totals.counted
        yield range(following, following + missing)
        following += missing


def _few_are_uncounted(totals: Totals) -> bool:
    return totals.seeds - totals.counted <= totals.seeds * _UNCOUNTED_SHARE_MAX


def _trace(outcome: Outcome) -> int:
    print("\n".join(outcome.trace))
    print(outcome.detail or "ok", dict(outcome.counts))
    return bool(outcome.guarantee)


def _prepare() -> None:
    # A run's objects form one reference cycle, so collect only once, at its end.
    gc.disable()
    gc.freeze()


class _Measured:
    """Runs a seed in a worker process, then collects garbage."""

    def __init__(self, run_seed: Callable[[int], Outcome]) -> None:
        self._run_seed = run_seed

    def __call__(self, seed: int) -> Outcome:
        outcome = self._run_seed(seed)
        gc.collect()
        return outcome


def _run_all(
    pool: "multiprocessing.pool.Pool", simulation: Simulation, seeds: Iterable[int], jobs: int
) -> Iterator[Outcome]:
    """Run `seeds` in small batches, so that the caller can stop early."""
    measured = _Measured(simulation.run_seed)
    remaining = iter(seeds)
    while batch := list(islice(remaining, 64 * jobs)):
        yield from pool.imap_unordered(measured, batch, chunksize=2)


def _while(is_time: Callable[[], bool], seeds: Iterable[int]) -> Iterator[int]:
    for seed in seeds:
        if not is_time():
            return
        yield seed


def summary(simulation: Simulation, totals: Totals, *, seconds: float) -> str:
    """Return the lines to print at the end."""
    lines = [f"  {what}: {totals.counts[what]}" for what in sorted(totals.counts)]
    for failure in sorted(totals.failures, key=lambda outcome: outcome.seed):
        lines += [
            f"seed {failure.seed} breaks {failure.guarantee}: {failure.detail}",
            f"  replay: python -m {simulation.module} --trace {failure.seed}",
        ]
    minutes = max(seconds, 0.001) / 60
    lines.append(
        f"speed: {totals.seeds / minutes:.0f} seeds, "
        f"{totals.virtual_s / 3600 / minutes:.1f} simulated hours and "
        f"{totals.operations / minutes:.0f} operations a minute"
    )
    failed = len(totals.failures)
    verdict = f"{failed} failed of {totals.seeds}" if failed else f"{totals.seeds} ok"
    lines.append(f"seeds: {verdict} ({totals.counted} counted, {seconds:.0f} s)")
    return "\n".join(lines)


def problems(simulation: Simulation, totals: Totals) -> list[str]:
    """Return the coverage gaps of a run: missed probes, and too many uncounted seeds."""
    if totals.failures:
        return []
    missing = []
    if not _few_are_uncounted(totals):
        missing.append(f"{totals.seeds - totals.counted} seeds saw too little to count")
    if totals.seeds >= _SEEDS_FOR_PROBES:
        unseen = [probe for probe in simulation.probes if not totals.counts[probe]]
        missing += [f"never happened: {probe}" for probe in unseen]
    return missing
