"""Run rounds of etcd's robustness checker, each on a new cluster, and print a row for each."""

import argparse
import shutil
import sys
from collections import Counter
from typing import Any

from tests.interop.peers.hosts import command_line
from tests.interop.peers.hosts.isolation import RunFailed, isolated
from tests.interop.peers.hosts.robustness_round import FAULTS, Round, run_round

TRAFFIC = ("etcd", "kubernetes", "etcd", "kubernetes", "put", "delete")
"""The traffic profiles that rounds cycle through."""
COUNTS = ("succeeded", "failed", "watches", "events", "snapshots")
SUCCEEDED_MIN = 200
"""A history with fewer successful requests proves nothing."""


def problems(result: dict[str, Any]) -> list[str]:
    """Return why a round failed. A validation that was skipped or timed out counts as a failure."""
    verdicts = result["verdicts"].items()
    found = [f"{name}: {text or 'not validated'}" for name, text in verdicts if text != "Success"]
    found += [f"{member} ended by itself" for member in result["ended"]]
    controls = result["controls"].items()
    found += [f"an injected {name} was missed" for name, is_reported in controls if not is_reported]
    if result["succeeded"] < SUCCEEDED_MIN:
        found.append("too few requests succeeded")
    return found


def _options() -> argparse.Namespace:
    parser = command_line.parser("robustness.sh", __doc__)
    parser.add_argument("--rounds", type=int, default=15, help="default: %(default)s")
    parser.add_argument("--seconds", type=float, default=30, help="of faults in each round")
    parser.add_argument("--seed", type=int, default=1, help="of the first round; then counts up")
    parser.add_argument("--members", type=int, choices=(3, 5), default=3)
    parser.add_argument("--faults", nargs="+", choices=FAULTS, default=FAULTS)
    parser.add_argument(
        "--store", choices=("kvstore", "etcd"), default="kvstore", help="etcd tests the test"
    )
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    return options


def main() -> int:
    """Return 1 if a round did not pass."""
    options = _options()
    programs = command_line.stores(options)[options.store]
    print(f"{command_line.version(programs)}; {options.members} members.")
    command_line.print_header("seed", "traffic", "faults", *COUNTS, "verdict")
    totals: Counter[str] = Counter()
    with command_line.log_directory() as logs:
        for seed in range(options.seed, options.seed + options.rounds):
            traffic = TRAFFIC[(seed - 1) % len(TRAFFIC)]
            is_first = seed == options.seed
            plan = Round(seed, traffic, options.members, options.seconds, options.faults, is_first)
            try:
                with isolated(run_round, programs, plan, f"{logs}/{seed}") as wait:
                    result = wait()
            except RunFailed as error:
                command_line.print_row(seed, traffic, "", *[""] * len(COUNTS), f"**{error}**")
                continue
            counts = {name: result[name] for name in COUNTS}
            totals.update(counts, faults=len(result["faults"]))
            if found := problems(result):
                verdict = f"**{'; '.join(found)}**"
            else:
                reported = [f"an injected {name} was reported" for name in result["controls"]]
                verdict = "; ".join(["passed", *reported])
                totals["passed"] += 1
                shutil.rmtree(logs / str(seed))
            faults = ", ".join(result["faults"])
            command_line.print_row(seed, traffic, faults, *counts.values(), verdict)
        verdict = f"{totals['passed']} of {options.rounds} passed"
        command_line.print_row("all", "", *(totals[name] for name in ("faults", *COUNTS)), verdict)
    return int(totals["passed"] < options.rounds)


if __name__ == "__main__":
    sys.exit(main())
