"""`python -m bench read-replicas`: the leader's CPU with watchers on itself, and on read replicas.

Three voters get puts of one key at a fixed rate, which every watcher watches on a connection of its
own. The first two rows have no replicas. Each row is the median of its rounds, and counts CPU time
until every watcher has received the last put.
"""

import argparse
import statistics
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from tempfile import gettempdir
from typing import NamedTuple

from bench.store.servers import BENCH_KVSTORED
from kvstore.base import system_calls
from kvstore.client import Client
from kvstore_bench.drivers.watchers import Watchers
from kvstore_bench.machine import machine
from kvstore_bench.usage import exact_cpu_time_s
from tests.support.clusters.process import ClusterProcess, MemberProcess, wait_until

KEY = b"configuration"
FLAGS = ("--election-timeout=10000",)
"""A leader that is busy with its watchers must stay the leader."""
CREATION_S = 120.0
NOWHERE, ON_THE_LEADER, ON_REPLICAS = "none", "on the leader", "on replicas"
ROW = "{:<16}{:>14}{:>18}{:>11}{:>17}"


class Cost(NamedTuple):
    """CPU time per put, in milliseconds."""

    leader_ms: float
    replicas_ms: float


def leader_of(cluster: ClusterProcess) -> MemberProcess:
    """Return the member that leads."""
    for member in cluster.members:
        with Client(member.endpoint) as client:
            if (status := client.status()).leader == status.header.member_id:
                return member
    raise RuntimeError("the cluster has no leader")


def watch(member: MemberProcess, count: int, per_stream: int) -> Watchers:
    """Create `count` watchers on a member, and wait until it has them all."""
    watchers = Watchers(member.endpoint, [KEY] * count, -(-count // per_stream))
    wait_until(
        lambda: member.metric("etcd_debugging_mvcc_watcher_total") == count,
        CREATION_S,
        f"{member.name} does not have {count} watchers",
        poll_s=0.2,
    )
    return watchers


def measure(
    given: argparse.Namespace,
    leader: MemberProcess,
    replicas: Sequence[MemberProcess],
    watched: Sequence[MemberProcess],
) -> Cost:
    """Run one round, with the watchers spread over the `watched` members."""
    groups = [watch(member, given.watchers // len(watched), given.per_stream) for member in watched]
    measured = [leader, *replicas]
    with Client(leader.endpoint) as client:
        client.status()  # connects
        before = [exact_cpu_time_s(member.pid) for member in measured]
        started, revision = time.perf_counter(), 0
        for number in range(given.puts):
            time.sleep(max(started + number / given.rate - time.perf_counter(), 0.0))
            revision = client.put(KEY, bytes(given.value_bytes)).header.revision
        for group in groups:
            group.wait_for(revision)
        after = [exact_cpu_time_s(member.pid) for member in measured]
    for group in groups:
        group.end(revision)
    own, *others = (
        1e3 * (end - start) / given.puts for start, end in zip(before, after, strict=True)
    )
    return Cost(own, sum(others))


def parsed(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench read-replicas", description=__doc__)
    parser.add_argument("--watchers", type=int, default=5000)
    parser.add_argument("--per-stream", type=int, default=1, help="watchers on one connection")
    parser.add_argument("--replicas", type=int, default=2)
    parser.add_argument("--puts", type=int, default=50, help="in each round")
    parser.add_argument("--rate", type=float, default=5.0, help="puts per second")
    parser.add_argument("--value-bytes", type=int, default=256)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--directory", type=Path, default=Path(gettempdir()))
    return parser.parse_args(arguments)


def costs(given: argparse.Namespace, places: Sequence[str]) -> Iterator[tuple[str, list[Cost]]]:
    """Yield each place of the watchers with its rounds. `ON_REPLICAS` must be the last."""
    system_calls.raise_open_files_limit()
    with ClusterProcess(BENCH_KVSTORED, 3, flags=FLAGS, directory=given.directory) as cluster:
        leader = leader_of(cluster)
        for place in places:
            replicas = _added(cluster, leader, given.replicas) if place == ON_REPLICAS else []
            watched = [leader] if place == ON_THE_LEADER else replicas
            rounds = [measure(given, leader, replicas, watched) for _ in range(given.rounds)]
            if leader_of(cluster) is not leader:
                raise RuntimeError("the leader has changed: run this on a quieter machine")
            yield place, rounds


def _added(cluster: ClusterProcess, leader: MemberProcess, count: int) -> list[MemberProcess]:
    replicas = []
    with Client(leader.endpoint) as client:
        for number in range(count):
            replicas.append(cluster.outsider(f"replica{number}"))
            client.member_add(replicas[-1].peer_url, read_replica=True)
    cluster.wait_until_healthy()  # every voter has applied the additions
    cluster.start()
    return replicas


def main(arguments: Sequence[str] | None = None) -> int:
    """Print a row for each place of the watchers."""
    given = parsed(arguments)
    print(f"{machine(given.directory).commit}, {given.watchers} watchers, {given.rate:g} puts/s")
    print(ROW.format("watchers", "leader ms/put", "range", "of a core", "replicas ms/put"))
    for place, rounds in costs(given, (NOWHERE, ON_THE_LEADER, ON_REPLICAS)):
        own = [cost.leader_ms for cost in rounds]
        median, spread = statistics.median(own), f"{min(own):.2f} to {max(own):.2f}"
        others = statistics.median(cost.replicas_ms for cost in rounds)
        share = median * given.rate / 1e3
        print(ROW.format(place, f"{median:.2f}", spread, f"{share:.1%}", f"{others:.2f}"))
    return 0


if __name__ == "__main__":
    sys.exit(main())
