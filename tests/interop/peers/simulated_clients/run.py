"""Installs the clients, and has each program's plans run in two processes: see the script."""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.interop.peers.environments import MISSING, Environment, NoPackages
from tests.interop.peers.simulated_clients.bugs import BUGS, OLDER_PACKAGES

PACKAGES = (
    "patroni[etcd3]==4.1.6",
    "psycopg2-binary",
    "tooz==9.2.0",
    "etcd3gw==2.8.0",
    "aetcd==1.0.0",
    "apscheduler==3.11.4",
    "httpx==0.29.0",
    "kopf==1.45.2",
    "kubernetes==37.0.3",
    "lightkube==1.0.2",
)
PROGRAMS = {
    "patroni": ("programs", 50),
    "tooz_lock": ("programs", 50),
    "aetcd_lock": ("programs", 50),
    "async_httpx": ("programs", 15),
    "kopf_operator": ("kube_programs", 15),
    "kubernetes_election": ("kube_programs", 15),
    "async_lightkube": ("kube_programs", 15),
}
"""The module of each, and its number of plans."""
NAMES = (*PROGRAMS, *BUGS, "pinned_bugs")


def in_new_process(python, *arguments, plans=None, older=None):
    # Patroni keeps its endpoints in a set of strings.
    environment = {"KVSTORE_SEARCH": "1", **os.environ, "PYTHONHASHSEED": "1"}
    if older is not None:
        environment["PYTHONPATH"] = os.pathsep.join([older, os.environ.get("PYTHONPATH", ".")])
        # python-etcd3's stubs are too old for the other implementations.
        environment["PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION"] = "python"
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
    module, plans = PROGRAMS[program]
    runs = in_new_process(python, "explore", f"{module}:{program}", str(plans))
    # Backwards, so that a run cannot depend on the ones before it.
    again = in_new_process(python, "replay", f"{module}:{program}", plans=list(runs)[::-1])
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


def check_search(python, name, older):
    bug = BUGS[name]
    found = in_new_process(
        python, "search", name, older=older if bug.needs_older_packages else None
    )
    if bug.symptom not in found["error"]:
        print(f"{name}: NOT FOUND: {found}")
        return False
    print(f"{name}: found and shrunk to '{found['plan']}' in {found['cpu_s']:.0f} CPU-s")
    if not bug.is_fixed:
        return True
    fixed = in_new_process(python, "search", name, found["plan"])
    print(
        f"  the fixed version {f'FAILS: {fixed}' if fixed['plan'] else 'passes it, and a search'}"
    )
    return fixed["plan"] is None


def check_pinned(python):
    bugs = in_new_process(python, "pinned_bugs")
    for bug, is_shown in bugs.items():
        print(f"{'still fails' if is_shown else 'NO LONGER FAILS'}: {bug}")
    return all(bugs.values())


def check_all(python, names, older):
    results = [check(python, name) for name in names if name in PROGRAMS]
    results += [check_search(python, name, older) for name in names if name in BUGS]
    if "pinned_bugs" in names:
        results.append(check_pinned(python))
    return int(not all(results))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", nargs="*", default=NAMES, help=", ".join(NAMES))
    parser.add_argument("--installed", action="store_true")
    parser.add_argument("--older", help=f"with --installed: a directory with {OLDER_PACKAGES}")
    arguments = parser.parse_args()
    if unknown := set(arguments.programs) - set(NAMES):
        parser.error(f"unknown programs: {', '.join(sorted(unknown))}")
    if arguments.installed:
        return check_all(sys.executable, arguments.programs, arguments.older)
    with tempfile.TemporaryDirectory() as directory:
        try:
            environment = Environment(Path(directory))
            environment.install("--editable", ".[test,kube]", *PACKAGES)
            older = f"{directory}/older"
            environment.install("--no-deps", "--target", older, *OLDER_PACKAGES)
        except NoPackages:
            print("missing: a Python with venv, or PyPI")
            return MISSING
        return check_all(environment.python, arguments.programs, older)


if __name__ == "__main__":
    sys.exit(main())
