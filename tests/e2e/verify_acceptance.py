"""Does `kvstore verify`, with its defaults, catch every wrong store and accuse no right one?

`make verify-acceptance` runs this. The defects strike at random, so it is no part of CI.
"""

import argparse
import subprocess
import sys
import tempfile
import time

from kvstore.testing import KVSTORED, Cluster, Program, etcd
from tests.support.clients.wrong_stores import DEFECTS, wrong_store

_CAUGHT_MIN = 4 / 5


def _verify(name: str, expected: str, *options: str) -> bool:
    """Run the command, print a line, and return whether the verdict was the expected one."""
    began = time.monotonic()
    done = subprocess.run(
        [sys.executable, "-m", "kvstore.cli.umbrella", "verify", *options],
        capture_output=True,
        text=True,
        check=False,
    )
    lines = done.stdout.splitlines()
    verdict = next((line for line in lines if line.startswith("verdict: ")), "no verdict")
    rows = [line.partition("  ")[0] for line in lines if "  VIOLATED" in line]
    print(f"{name:<35}{time.monotonic() - began:3.0f} s  {verdict} {', '.join(rows)}", flush=True)
    is_expected = verdict.startswith(f"verdict: {expected}")
    if not is_expected:
        print(done.stdout + done.stderr, flush=True)
    return is_expected


def _is_caught(name: str) -> bool:
    with (
        Cluster(1) as cluster,
        wrong_store(cluster.endpoints[0], DEFECTS[name]) as proxy,
        tempfile.TemporaryDirectory() as out,
    ):
        # Shrinking begins after the verdict.
        options = (f"--endpoints={proxy.endpoint}", "--shrink-seconds=0", f"--out={out}")
        return _verify(name, "VIOLATED", *options) and proxy.strikes > 0


def _passes(program: Program, *, faults: bool) -> bool:
    if faults:
        server = [] if program is KVSTORED else [f"--etcd={program.command[0]}"]
        return _verify(f"{program.name} with faults", "holds", "--faults", *server)
    with Cluster(3, program=program, flags=()) as cluster:
        return _verify(program.name, "holds", f"--endpoints={','.join(cluster.endpoints)}")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--wrong", type=int, default=5, help="runs on each wrong store")
    parser.add_argument("--right", type=int, default=20, help="runs on kvstore, and on etcd")
    parser.add_argument("--only", nargs="+", choices=DEFECTS, default=DEFECTS, metavar="DEFECT")
    options = parser.parse_args()
    programs = [KVSTORED, etcd()] if options.right else []
    failures = []
    for name in options.only:
        caught = sum(_is_caught(name) for _ in range(options.wrong))
        if caught < _CAUGHT_MIN * options.wrong:
            failures.append(f"{name} was caught in {caught} of {options.wrong} runs")
    for program in programs:
        passed = sum(_passes(program, faults=run % 2 == 1) for run in range(options.right))
        if passed < options.right:
            failures.append(f"{program.name} passed {passed} of {options.right} runs")
    print("\n".join(failures) or "accepted")
    return bool(failures)


if __name__ == "__main__":
    sys.exit(main())
