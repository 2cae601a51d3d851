"""Search for each mistake from scratch, and run its corrected code: `make sim-mistakes`."""

import argparse
import multiprocessing
import os
import sys
from functools import partial

import hypothesis

from kvstore.simulation import SimulationFailed, World, simulated
from tests.simulation.mistakes import MISTAKES

FAULTS_MAX = 3
RUNS_MAX = 500
"""About a minute."""


def cpu_s() -> float:
    return sum(os.times()[:2])  # a simulation would report `time.process_time` as a real clock


def search(name: str) -> tuple[bool, str]:
    """Search for a mistake; return whether it was found and shrunk, and a line to print."""
    mistake, began, runs, found = MISTAKES[name], cpu_s(), 0, ""

    async def test(world: World) -> None:
        nonlocal runs, found
        runs += 1
        try:
            await mistake.test(world, mistake.wrong)
        except AssertionError:
            found = found or f"found in run {runs} after {cpu_s() - began:.1f} CPU-s"
            raise

    try:
        simulated(seeds=RUNS_MAX)(test)()
    except SimulationFailed as failure:
        if mistake.symptom not in str(failure.__cause__):
            return False, f"another failure: {failure}"
        shrunk = f"shrunk after {cpu_s() - began:.1f} CPU-s to '{failure.plan}'"
        return len(failure.plan.faults) <= FAULTS_MAX, f"{found}, {shrunk}"
    return False, f"not found in {runs} runs"


def verify(name: str, seeds: int) -> tuple[bool, str]:
    """Run the corrected code; return whether it passed, and a line to print."""
    mistake, began = MISTAKES[name], cpu_s()

    async def test(world: World) -> None:
        await mistake.test(world, mistake.right)

    try:
        simulated(seeds=seeds)(test)()
    except SimulationFailed as failure:
        return False, f"the corrected code fails: {failure}"
    return True, f"the corrected code passes {seeds} seeds in {cpu_s() - began:.0f} CPU-s"


def run(job: "partial[tuple[bool, str]]") -> bool:
    hypothesis.settings.register_profile("fresh", database=None, derandomize=False)
    hypothesis.settings.load_profile("fresh")
    is_ok, text = job()
    print(f"{'ok    ' if is_ok else 'FAILED'} {job.args[0]}: {text}", flush=True)
    return is_ok


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.mistakes")
    parser.add_argument("names", nargs="*", help=f"some of {', '.join(MISTAKES)}")
    parser.add_argument("--searches", type=int, default=3, help="searches for each mistake")
    parser.add_argument("--seeds", type=int, default=1000, help="runs of each corrected version")
    parser.add_argument("--jobs", type=int, default=1, help="number of worker processes")
    chosen = parser.parse_args()
    if unknown := set(chosen.names) - MISTAKES.keys():
        parser.error(f"no such mistake: {', '.join(sorted(unknown))}; see --help")
    names = chosen.names or list(MISTAKES)
    jobs = [partial(search, name) for name in names for _ in range(chosen.searches)]
    if chosen.seeds:
        distinct = {MISTAKES[name].right: name for name in names}
        jobs += [partial(verify, name, chosen.seeds) for name in distinct.values()]
    with multiprocessing.Pool(chosen.jobs) as pool:
        return not all(pool.map(run, jobs, chunksize=1))


if __name__ == "__main__":
    sys.exit(main())
