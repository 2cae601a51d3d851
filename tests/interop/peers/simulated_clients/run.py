"""Installs the clients, and has each program's plans run in two processes: see the script."""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.interop.peers.environments import MISSING, Environment, NoPackages

PACKAGES = (
    "patroni[etcd3]==4.1.6",
    "psycopg2-binary",
    "tooz==9.2.0",
    "etcd3gw==2.8.0",
    "aetcd==1.0.0",
)
PROGRAMS = ("patroni", "tooz_lock", "aetcd_lock")


def in_new_process(python, *arguments, plans=None):
    # Patroni keeps its endpoints in a set of strings.
    environment = {**os.environ, "PYTHONHASHSEED": "1"}
    command = [python, "-m", "tests.interop.peers.simulated_clients.runs", *arguments]
    done = subprocess.run(
        command,
        env=environment,
        input=json.dumps(plans).encode(),
        stdout=subprocess.PIPE,
        check=True,
    )
    return json.loads(done.stdout)


def check(python, program):
    runs = in_new_process(python, "explore", program)
    # Backwards, so that a run cannot depend on the ones before it.
    again = in_new_process(python, "replay", program, plans=list(runs)[::-1])
    problems = {plan: run["error"] for plan, run in runs.items() if run["error"]}
    differing = [plan for plan in runs if runs[plan] != again[plan]]
    faults = sum(run["faults"] for run in runs.values())
    print(
        f"{program}: {len(runs) - len(differing)} of {len(runs)} plans replay;"
        f" {faults} faults occurred, {len(problems)} runs failed"
    )
    for plan, problem in {**problems, **dict.fromkeys(differing, "does not replay")}.items():
        print(f"  '{plan}': {problem}")
    return not problems and not differing and faults > 0


def check_all(python, programs):
    results = [check(python, program) for program in programs]
    for bug, is_shown in in_new_process(python, "bugs").items():
        print(f"{'still fails' if is_shown else 'NO LONGER FAILS'}: {bug}")
        results.append(is_shown)
    return int(not all(results))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", nargs="*", default=PROGRAMS, help=", ".join(PROGRAMS))
    parser.add_argument("--installed", action="store_true")
    arguments = parser.parse_args()
    if unknown := set(arguments.programs) - set(PROGRAMS):
        parser.error(f"unknown programs: {', '.join(sorted(unknown))}")
    if arguments.installed:
        return check_all(sys.executable, arguments.programs)
    with tempfile.TemporaryDirectory() as directory:
        try:
            environment = Environment(Path(directory))
            environment.install("--editable", ".[test]", *PACKAGES)
        except NoPackages:
            print("missing: a Python with venv, or PyPI")
            return MISSING
        return check_all(environment.python, arguments.programs)


if __name__ == "__main__":
    sys.exit(main())
