"""The measurements of the page. Each part starts its own members, and yields its rounds.

On two cores, all of them together must fit into 24 minutes. The production load takes 14 of those.
"""

import itertools
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.library import embedding
from bench.page import crash
from bench.page.run import Sample
from bench.store import read_replicas
from kvstore.testing.program import KVSTORED, Program
from kvstore_bench import runner
from kvstore_bench.cli import OBJECTS
from kvstore_bench.drivers import LoadFailed
from kvstore_bench.failover import run as failover
from kvstore_bench.failover.cluster import FaultyMembers
from kvstore_bench.failover.events import EVENTS
from kvstore_bench.failover.table import row_of
from kvstore_bench.floods import command as floods_command
from kvstore_bench.floods import run as floods
from kvstore_bench.machine import Machine, version
from kvstore_bench.members import Members
from kvstore_bench.production import rounds
from kvstore_bench.production.cluster import KVSTORE, Setup, etcd_store
from kvstore_bench.report import Report
from kvstore_bench.results import OURS, REFERENCE, Cell, load_results
from kvstore_bench.shapes import run as shapes
from kvstore_bench.shapes.dataset import KEYS, Dataset
from kvstore_bench.workload import load_workloads

SHAPES = (
    *("last-key", "kube-pages", "list", "kube-update"),
    *("snapshot", "compact", "delete-prefix", "idle"),
)
PYSYNCOBJ = "pysyncobj"


@dataclass(frozen=True, slots=True, kw_only=True)
class Sizes:
    """How much is measured. The text of the page states the defaults."""

    long_rounds: int = 2
    short_rounds: int = 3
    load_s: float = rounds.SECONDS_MIN
    flood_s: float = floods_command.SECONDS
    puts_s: int = 5
    """One checkpoint interval."""
    read_s: float = 0.3
    objects: int = OBJECTS
    shape_keys: int = KEYS
    restart_keys: int = 1_000_000
    watchers: int = 5000


TRIAL = Sizes(
    long_rounds=1,
    short_rounds=1,
    load_s=2,
    flood_s=1,
    puts_s=1,
    read_s=0.05,
    objects=1000,
    shape_keys=1000,
    restart_keys=10_000,
    watchers=100,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Bench:
    """What all parts share."""

    sizes: Sizes
    host: Machine
    etcd: Program
    driver: Path
    directory: Path
    """For the members' data."""
    details: Path
    """For result files in the format of `kvstore bench`, which have the latency histograms."""

    @property
    def programs(self) -> dict[str, Program]:
        return {REFERENCE: self.etcd, OURS: KVSTORED}

    def report(self) -> Report:
        return Report(self.host, version(self.etcd), "page", self.details)


def _samples_in(report: Report) -> Iterator[Sample]:
    for (_, side), measured in load_results(report.file).rounds.items():
        yield from (Sample(side, figures) for figures in measured)


def _production(cell: Cell, bench: Bench) -> Iterator[Sample]:
    sizes, report, stores = bench.sizes, bench.report(), [etcd_store(bench.etcd), KVSTORE]
    setup = Setup(driver=bench.driver, directory=bench.directory, objects=sizes.objects)
    rounds.run(report, setup, stores, [cell], rounds=sizes.long_rounds, seconds=sizes.load_s)
    return _samples_in(report)


def _shapes(bench: Bench) -> Iterator[Sample]:
    dataset = Dataset(value_bytes=1024, keys=bench.sizes.shape_keys, is_random=True)
    for _ in range(bench.sizes.short_rounds):
        for cost in shapes.measure(
            SHAPES, [dataset], bench.programs, directory=bench.directory, seconds=bench.sizes.read_s
        ):
            yield Sample(cost.server, {cost.shape: cost.cpu_ms})


def _floods(bench: Bench) -> Iterator[Sample]:
    """The figures are named like `pages get`, `pages get p99` and `limited pages get`."""
    clusters = [(REFERENCE, False), (OURS, False), (OURS, True)]
    for round_index in range(bench.sizes.long_rounds):
        for side, is_limited in clusters[:: -1 if round_index % 2 else 1]:
            names = ["pages"] if is_limited else ["lists", "pages"]
            with Members(
                bench.programs[side],
                floods_command.MEMBERS,
                flags=runner.QUOTA,
                directory=bench.directory,
                has_auth=is_limited,
            ) as members:
                for row in floods.measure(
                    side, members, names, seconds=bench.sizes.flood_s, is_limited=is_limited
                ):
                    for request, took in row.latencies.items():
                        name = f"{'limited ' * is_limited}{row.flood} {request}"
                        if took.failures:
                            raise LoadFailed(f"{side} failed polite requests: {name}")
                        yield Sample(side, {name: took.median_ms, f"{name} p99": took.p99_ms})


def _failover(bench: Bench) -> Iterator[Sample]:
    event, client = "kill-leader", "Go"
    loads = {client: failover.generators(bench.driver)[client]}
    for side, program in bench.programs.items():
        with FaultyMembers(program, bench.directory, has_proxy=False) as members:
            spans, histories = failover.measure(
                members, EVENTS[event], bench.sizes.short_rounds, loads
            )
        for span in spans:
            row = row_of(histories[client], span, event=event, client=client, server=side)
            totals = {"pause_ms": row.pause_ms, "errors": sum(row.errors.values())}
            yield Sample(side, totals | crash.timeline(histories[client].requests, span.began_at))


def _restart(bench: Bench) -> Iterator[Sample]:
    sizes, report = bench.sizes, bench.report()
    workload = replace(
        load_workloads()["restart"], keys=sizes.restart_keys, rounds_max=sizes.short_rounds
    )
    profile = replace(runner.QUICK, rounds=sizes.short_rounds)
    runner.run(report, profile, [workload], bench.programs, bench.directory)
    return _samples_in(report)


def _embedding(bench: Bench) -> Iterator[Sample]:
    sizes = bench.sizes
    with TemporaryDirectory(dir=bench.directory) as name:
        directory = Path(name)
        embedding.lone_start_s(directory / "warm-up")  # writes the bytecode
        for number in range(sizes.short_rounds):
            with embedding.lone(directory / f"lone{number}") as application:
                added_mib = sum(application.added_mib("Anonymous").values())
                yield Sample(OURS, {"start_s": application.start_s, "anonymous_mib": added_mib})
        kinds = {PYSYNCOBJ: embedding.TunedPysyncobjNode, OURS: embedding.KvstoreNode}
        for side, kind in kinds.items():
            with embedding.cluster(kind, directory) as nodes:
                for _ in range(sizes.short_rounds):
                    yield Sample(side, {"failover_s": embedding.failover_s(nodes)})
                levels = (1, embedding.IN_FLIGHT)
                for in_flight, _ in itertools.product(levels, range(sizes.long_rounds)):
                    rate = embedding.puts_per_s(nodes, in_flight, sizes.puts_s)
                    yield Sample(side, {f"puts {in_flight}": rate})


def _replicas(bench: Bench) -> Iterator[Sample]:
    sizes, given = bench.sizes, read_replicas.parsed([])
    given.watchers, given.rounds = sizes.watchers, sizes.long_rounds
    given.puts, given.directory = round(given.rate * sizes.puts_s), bench.directory
    places = (read_replicas.ON_THE_LEADER, read_replicas.ON_REPLICAS)
    for place, costs in read_replicas.costs(given, places):
        yield from (Sample(place, cost._asdict()) for cost in costs)


PARTS: dict[str, Callable[[Bench], Iterator[Sample]]] = {
    "shapes": _shapes,
    "floods": _floods,
    "failover": _failover,
    "restart": _restart,
    "embedding": _embedding,
    "replicas": _replicas,
    "get": partial(_production, rounds.GET),
    "no-users": partial(_production, rounds.MIX_WITHOUT_USERS),
    "users": partial(_production, rounds.MIX),
    "rate-200": partial(_production, rounds.MIX_200),
    "rate-1000": partial(_production, rounds.MIX_1000),
    "puts": partial(_production, rounds.LARGE_PUTS),
}
"""In the order of measurement: the short ones first, so that a broken setup shows early."""
