"""Defines the loads, and measures each on a fresh cluster of one store at a time."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from kvstore_bench import records
from kvstore_bench.drivers.go_client import Mix, Plan
from kvstore_bench.measurement import Measurement
from kvstore_bench.production.cluster import KVSTORE, Cluster, Setup, Store, fresh
from kvstore_bench.report import Report
from kvstore_bench.results import OURS, Cell

SECONDS_MIN = 30
"""A shorter round has too few compactions and checkpoints."""
COMPACT_EVERY_S = 10.0
AT_A_RATE = "mix-at-a-rate"
"""The cells of this name have their arrivals per second as level; all others, their concurrency."""

MIX, MIX_200, MIX_1000 = ("mix", 128), (AT_A_RATE, 200), (AT_A_RATE, 1000)
MIX_WITHOUT_USERS = ("mix-no-users", 128)
LARGE_PUTS = ("put-4k", 64)
WITH_USERS, WITHOUT_USERS = ("put-100-users", 256), ("put-100", 256)
GET = ("get-command", 1)
UNTIL_FULL = ("put-100-until-full", 16)
_CLUSTERS: tuple[tuple[Cell, ...], ...] = (
    (MIX_WITHOUT_USERS,),
    (MIX,),
    (MIX_200,),
    (MIX_1000,),
    (LARGE_PUTS,),
    (GET, WITH_USERS, WITHOUT_USERS),
    (UNTIL_FULL,),
)
"""The cells that are measured on one cluster."""

_WARM_UP_S = 2.0
_USERS_KEYS = 2000
"""Checking a permission costs the same with more keys, which take longer to store."""
_SMALL_BYTES = 100
_SMALL_QUOTA_BYTES = 4 * 1024**2
"""Both stores notice a full quota late, the more so with many members and requests in flight. One
member and a few requests keep that error small."""


def plan_of(cell: Cell, *, objects: int, seconds: float, seed: int) -> Plan:
    """Return the load of a cell, for a round of this duration."""
    if cell == UNTIL_FULL:
        keys = _keys(_SMALL_QUOTA_BYTES // _SMALL_BYTES)  # the values alone would fill it
        values = records.documents(_SMALL_BYTES, _SMALL_BYTES)
        return Plan(keys=keys, values=values, is_until_full=True, in_flight=cell[1], seed=seed)
    plan = Plan(
        keys=_keys(objects),
        values=records.documents(_SMALL_BYTES, _SMALL_BYTES),
        in_flight=cell[1],
        warm_up_s=_WARM_UP_S,
        seconds=seconds,
        seed=seed,
    )
    if cell in (WITH_USERS, WITHOUT_USERS):
        # They share a round. Without compactions, neither pays for the history of the other.
        return replace(plan, keys=plan.keys[:_USERS_KEYS], seconds=seconds / 2, warm_up_s=0.0)
    plan = replace(plan, compact_every_s=COMPACT_EVERY_S)
    if cell == LARGE_PUTS:
        return replace(plan, values=records.documents(4096, 4096))
    return replace(
        plan,
        values=records.documents(1024, 8192),
        mix=Mix(updates=55, deletes=5, events=10, reads=30),
        is_watched=True,
        arrivals_per_s=cell[1] if cell[0] == AT_A_RATE else 0,
    )


def schedule(
    stores: Sequence[Store], cells: Collection[Cell], rounds: int
) -> Iterator[tuple[int, Store, list[Cell]]]:
    """Yield the round, the store and the cells of each cluster to start.

    The two sides of a ratio are adjacent in time, and swap places from round to round, so that a
    drift of the machine favors neither.
    """
    for round_index in range(rounds):
        order = -1 if round_index % 2 else 1
        for shared in _CLUSTERS:
            if wanted := [cell for cell in shared[::order] if cell in cells]:
                yield from ((round_index, store, wanted) for store in stores[::order])


def run(  # noqa: PLR0913  # keyword options
    report: Report,
    setup: Setup,
    stores: Sequence[Store],
    cells: Collection[Cell],
    *,
    rounds: int,
    seconds: float,
) -> None:
    """Measure the cells, and print each measurement as it ends.

    Raises:
        LoadFailed: a store failed a request or a check.
        MemberDidNotStart: a server exited at its start.
    """
    for round_index, store, shared in schedule(stores, cells, rounds):
        options = {"size": 1, "quota_bytes": _SMALL_QUOTA_BYTES} if UNTIL_FULL in shared else {}
        with fresh(setup, store, **options) as cluster:
            for cell in shared:
                label = f"round {round_index + 1} of {rounds}, {cell[0]} at {cell[1]}, {store.name}"
                print(f"{label} (leader's PID {cluster.pids[0]})", flush=True)
                measured = _measure(cluster, cell, setup.objects, seconds, round_index)
                print(f"  {summary(measured)}", flush=True)
                report.write(
                    cell,
                    store.name,
                    measured,
                    round_index,
                    objects=setup.objects,
                    is_profiled=setup.profiler is not None,
                    is_stand_in=store.name == OURS and store != KVSTORE,
                )


def summary(measured: Measurement) -> str:
    """Format a measurement on one line."""
    load = measured.load
    return (
        f"{load.rate:,.0f}/s, p50 {load.p50_ms:.1f} ms, p99 {load.p99_ms:.1f} ms, "
        f"p99.9 {load.p999_ms:.1f} ms, CPU {measured.server_cpu_us:,.0f} µs "
        f"(client {load.driver_cpu_us:,.0f}), memory {measured.anonymous_mib:,.0f} MiB, "
        f"data {measured.data_mib:,.0f} MiB"
    )


def _measure(
    cluster: Cluster, cell: Cell, objects: int, seconds: float, round_index: int
) -> Measurement:
    cluster.use_users(is_enabled=cell not in (WITHOUT_USERS, MIX_WITHOUT_USERS))
    if cell == GET:
        return cluster.measure_get()
    plan = plan_of(cell, objects=objects, seconds=seconds, seed=round_index)
    measured = cluster.measure(plan, f"{cell[0]}-{cell[1]}-round-{round_index + 1}")
    if cell == UNTIL_FULL:
        return replace(measured, quota_bytes=_SMALL_QUOTA_BYTES / measured.load.operations)
    return measured


def _keys(count: int) -> list[bytes]:
    return [records.key(number) for number in range(count)]
