"""Runs the rounds of one event on one cluster, under the load of both clients."""

import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import asdict
from pathlib import Path
from typing import NamedTuple

from kvstore.client import prefix
from kvstore_bench.drivers import LoadFailed
from kvstore_bench.drivers.go_client import Access
from kvstore_bench.failover.cluster import FaultyMembers
from kvstore_bench.failover.events import SETTLE_S, Event
from kvstore_bench.failover.history import History, Plan, Stored
from kvstore_bench.failover.table import Round

_FINISH_S = 60.0
_ERRORS_SHOWN = 2000


class Generator(NamedTuple):
    """A load generator's command line and plan."""

    command: Sequence[str]
    plan: Plan


def generators(go_driver: Path) -> dict[str, Generator]:
    """Return the load generators, by the client's name in the table."""
    return {
        "Go": Generator(
            [str(go_driver)], Plan(prefix="/go/", requests_per_s=150, timeout_s=5.0, holders=6)
        ),
        "Python": Generator(
            [sys.executable, "-P", "-m", "kvstore_bench.failover.python_load"],
            Plan(prefix="/python/", requests_per_s=60, timeout_s=10.0, holders=3),
        ),
    }


def measure(
    cluster: FaultyMembers, event: Event, rounds: int, loads: Mapping[str, Generator]
) -> tuple[list[Round], dict[str, History]]:
    """Return the rounds, and the checked history of each client.

    Raises:
        LoadFailed: a generator or a check failed.
    """
    with ExitStack() as stack:
        running = {
            name: stack.enter_context(_running(load, cluster.access()))
            for name, load in loads.items()
        }
        time.sleep(SETTLE_S)
        spans = [_round(cluster, event) for _ in range(rounds)]
        histories = {name: finish() for name, finish in running.items()}
    for endpoint in cluster.endpoints:
        with cluster.client(endpoint) as client:
            for name, history in histories.items():
                kvs = client.scan(prefix(loads[name].plan.prefix))
                history.check({kv.key.decode(): Stored(kv.mod_revision, kv.version) for kv in kvs})
    return spans, histories


def _round(cluster: FaultyMembers, event: Event) -> Round:
    leader, term = cluster.leader(), cluster.term()
    began_at = time.time()
    event.inject(cluster, leader)
    time.sleep(event.seconds)
    healed_at = time.time()
    cluster.heal()
    time.sleep(SETTLE_S)
    terms = cluster.term() - term
    return Round(began_at, healed_at, time.time(), terms)


@contextmanager
def _running(load: Generator, access: Access) -> Iterator[Callable[[], History]]:
    """Start a generator, and yield the function that ends it."""
    pipe = subprocess.PIPE
    with (
        tempfile.TemporaryFile("w+") as errors,
        subprocess.Popen(load.command, stdin=pipe, stdout=pipe, stderr=errors, text=True) as run,
    ):

        def failure(what: str) -> LoadFailed:
            errors.seek(0)
            why = errors.read()[-_ERRORS_SHOWN:]
            return LoadFailed(f"the load on {load.plan.prefix} {what}\n{why}")

        def finish() -> History:
            try:
                report, _ = run.communicate(timeout=_FINISH_S)
            except subprocess.TimeoutExpired:
                raise failure("has a watch that did not reach the last write") from None
            if run.returncode:
                raise failure(f"exited with {run.returncode}")
            return History.parse(report)

        assert run.stdout is not None
        try:
            plan = vars(access) | {"failover": asdict(load.plan)}
            print(json.dumps(plan), file=run.stdin, flush=True)
            if not run.stdout.readline():
                raise failure("did not start")
            yield finish
        finally:
            run.kill()
