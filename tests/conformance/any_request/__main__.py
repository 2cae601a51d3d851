"""Compare any number of generated requests with a real etcd; see the package docstring."""

import argparse
import time
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from multiprocessing import get_context

from tests.conformance.any_request.comparison import Findings, run

PART = 2000
"""How many requests are sent to one pair of servers."""


def main() -> int:
    """Run the comparison and print the first difference of each kind."""
    parser = argparse.ArgumentParser(prog="python -m tests.conformance.any_request")
    parser.add_argument("--etcd", required=True, help="path to the etcd binary")
    parser.add_argument("--count", type=int, default=2000)
    parser.add_argument("--seed", default="1")
    parser.add_argument("--jobs", type=int, default=2, help="pairs of servers at a time")
    arguments = parser.parse_args()
    started = time.monotonic()
    total = Findings()
    kinds: Counter[tuple[object, ...]] = Counter()
    parts = -(-arguments.count // PART)
    with ProcessPoolExecutor(arguments.jobs, mp_context=get_context("spawn")) as pool:
        seeds = [f"{arguments.seed}.{part}" for part in range(parts)]
        for findings in pool.map(partial(run, arguments.etcd, count=PART), seeds):
            _report(findings, kinds)
            total.add(findings)
            print(f"{total.requests} requests in {time.monotonic() - started:.0f} s", flush=True)
    for why, count in total.explained.items():
        print(f"{count} times {why}")
    print(
        f"{total.granted} were granted; {kinds.total()} differences of {len(kinds)} kinds, "
        f"{total.faults} faults"
    )
    return int(bool(kinds) or total.faults > 0)


def _report(findings: Findings, kinds: Counter[tuple[object, ...]]) -> None:
    """Print the first difference of each kind."""
    for one in findings.differences:
        kind = (one.request.method, one.request.is_json, one.theirs, one.ours)
        if not kinds[kind]:
            print(f"{one.seed}: {one.request.path}, called by {one.request.caller!r}")
            print(f"  etcd {one.theirs}")
            print(f"  ours {one.ours}")
            print(f"  {one.request.body[:1000]!r}")
        kinds[kind] += 1


if __name__ == "__main__":
    raise SystemExit(main())
