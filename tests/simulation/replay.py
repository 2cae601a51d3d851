"""Checks that runs of a simulated test replay identically in another process.

    python -m tests.simulation.replay MODULE:FUNCTION... --seeds 0:1000 --members 3

A scenario is an async function that takes the world. The scenarios take turns, and each seed gets
random faults. The two processes have different hash seeds, and run the seeds in opposite orders, so
that state which outlives a run shows too.
"""

import argparse
import json
import os
import pkgutil
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from kvstore.simulation import Run, simulate
from kvstore.simulation.planning import Durations, Planner


def compare(scenarios: Sequence[str], seeds: range, members: int = 3) -> list[tuple[dict, dict]]:
    """Return what the two processes report for each seed. The two halves must be equal."""
    command = [sys.executable, "-m", "tests.simulation.replay", *scenarios]
    command += [f"--seeds={seeds.start}:{seeds.stop}", f"--members={members}"]

    def reports(hash_seed: str, order: str) -> list[dict]:
        printed = subprocess.run(
            [*command, f"--order={order}"],
            env=os.environ | {"PYTHONHASHSEED": hash_seed},
            cwd=Path(__file__).parents[2],
            stdout=subprocess.PIPE,
            check=True,
        ).stdout
        return sorted(map(json.loads, printed.splitlines()), key=lambda result: result["seed"])

    with ThreadPoolExecutor() as pool:
        return list(zip(*pool.map(reports, ("1", "2"), ("forward", "backward")), strict=True))


def _report(scenarios: Sequence[str], seeds: Sequence[int], members: int) -> None:
    tests = {name: pkgutil.resolve_name(name) for name in scenarios}
    calm: dict[str, Run] = {}
    for seed in seeds:
        name = scenarios[seed % len(scenarios)]
        if name not in calm:
            calm[name] = simulate(tests[name], members=members)
        # Nodes without a kubelet stop being ready during a longer outage.
        planner = Planner(calm[name], durations=Durations(30))
        run = simulate(tests[name], planner.plan(seed), members=members)
        report = {
            "seed": seed,
            "scenario": name,
            "plan": str(run.plan),
            "digest": run.digest,
            "calm": calm[name].digest,
            "error": type(run.error).__name__ if run.error else "",
        }
        print(json.dumps(report), flush=True)
    print(f"{len(seeds)} seeds in {time.process_time():.1f} CPU-s", file=sys.stderr)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scenarios", nargs="+", metavar="MODULE:FUNCTION")
    parser.add_argument("--seeds", default="0:100", metavar="FIRST:END")
    parser.add_argument("--members", type=int, default=3)
    parser.add_argument("--order", choices=("forward", "backward"), help="be one of the processes")
    options = parser.parse_args()
    seeds = range(*map(int, options.seeds.split(":")))
    if options.order:
        ordered = seeds if options.order == "forward" else seeds[::-1]
        _report(options.scenarios, ordered, options.members)
        return 0
    pairs = compare(options.scenarios, seeds, options.members)
    for first, second in pairs:
        if first != second:
            print(f"differs: {first}\n         {second}")
        elif first["error"]:
            print(f"fails in both: {first['scenario']} '{first['plan']}': {first['error']}")
    same = Counter(first["scenario"] for first, second in pairs if first == second)
    print(f"{same.total()} of {len(pairs)} seeds replay identically: {dict(same)}")
    return int(same.total() < len(pairs))


if __name__ == "__main__":
    sys.exit(main())
