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
    for difference in findings.differences:
        request = difference.request
        kind = (request.method, request.is_json, difference.theirs, difference.ours)
        if not kinds[kind]:
            print(f"{difference.seed}: {request.path}, called by {request.caller!r}")
            print(f"  etcd {difference.theirs}")
            print(f"  ours {difference.ours}")
            print(f"  {request.body[:1000]!r}")
        kinds[kind] += 1


if __name__ == "__main__":
    raise SystemExit(main())
