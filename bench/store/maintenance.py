"""`python -m bench maintenance`: the effect of a backup and a defragmentation on clients.

One connection continuously puts random keys into a filled cluster. Throughput and maximum latency
are reported before and during each operation: `kvstorectl snapshot save`, and, on a second cluster
in which 90% of the keys were deleted and compacted, `kvstorectl defrag`.
"""

import argparse
import asyncio
import sys
import time
from collections.abc import Awaitable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory, gettempdir

import uvloop

from bench.store.servers import BENCH_KVSTORED
from kvstore.client import Client, Timing, between
from kvstore_bench.drivers import Endpoint
from kvstore_bench.drivers.connection import Connection, connected
from kvstore_bench.machine import machine
from kvstore_bench.measurement import fill
from kvstore_bench.runner import QUOTA
from kvstore_bench.workload import Shape, Workload
from tests.support.clients.target import Target
from tests.support.clusters.etcd import NO_ETCD, etcd_program
from tests.support.clusters.process import ClusterProcess, Program

BEFORE_S = 10.0
"""Two checkpoint intervals; over a single one, throughput varies too much."""
CONTROL = (sys.executable, "-m", "kvstore.cli.control")


@dataclass(frozen=True, slots=True)
class Puts:
    """Client-side statistics of one interval."""

    count: int
    seconds: float
    longest_ms: float

    @property
    def rate(self) -> float:
        """Puts per second."""
        return self.count / self.seconds


async def put_during(
    workload: Workload, endpoint: str, in_flight: int, work: Awaitable[None]
) -> tuple[Puts, Puts]:
    """Put continuously; return the statistics before and during `work`."""
    connection, ended = await connected(Endpoint(endpoint), workload.calls(seed=1), in_flight)
    try:
        await asyncio.sleep(1.0)
        before = await _observed(connection, asyncio.sleep(BEFORE_S))
        meanwhile = await _observed(connection, work)
        if ended.done():
            ended.result()
    finally:
        connection.close()
    return before, meanwhile


async def _observed(connection: Connection, work: Awaitable[None]) -> Puts:
    connection.took_s.clear()
    started = time.perf_counter()
    await work
    took = time.perf_counter() - started
    # Puts still in flight began during the work, so their latency so far counts.
    slowest_ms = 1000 * max(connection.took_s)
    return Puts(len(connection.took_s), took, max(slowest_ms, connection.oldest_ms))


async def control(*arguments: str) -> None:
    """Run kvstorectl.

    Raises:
        RuntimeError: the command failed.
    """
    process = await asyncio.create_subprocess_exec(
        *CONTROL, *arguments, stdout=asyncio.subprocess.DEVNULL
    )
    if await process.wait():
        raise RuntimeError(f"kvstorectl {' '.join(arguments)} failed")


@dataclass(frozen=True, slots=True)
class Load:
    """The load that runs during a maintenance operation."""

    workload: Workload
    in_flight: int

    def during(self, what: str, endpoint: str, *command: str) -> None:
        """Run a kvstorectl command under load, and print the effect."""
        work = control("--endpoints", endpoint, "--command-timeout", "10m", *command)
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            report(what, *runner.run(put_during(self.workload, endpoint, self.in_flight, work)))


def report(what: str, before: Puts, meanwhile: Puts) -> None:
    """Print the results of one operation."""
    print(
        f"{what}: {meanwhile.seconds:.2f} s\n"
        f"  puts/s:        {before.rate:,.0f} before, {meanwhile.rate:,.0f} during: "
        f"{meanwhile.rate / before.rate:.2f}\n"
        f"  max latency:   {before.longest_ms:.0f} ms before, "
        f"{meanwhile.longest_ms:.0f} ms during"
    )


def _arguments(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench maintenance", description=__doc__)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--value-bytes", type=int, default=256)
    parser.add_argument("--directory", type=Path, default=Path(gettempdir()))
    parser.add_argument("--members", type=int, default=1)
    parser.add_argument("--in-flight", type=int, default=64)
    parser.add_argument("--etcd", action="store_true", help="measure a real etcd instead")
    return parser.parse_args(arguments)


def main(arguments: Sequence[str] | None = None) -> int:
    """Measure both operations."""
    given = _arguments(arguments)
    program: Program | None = etcd_program() if given.etcd else BENCH_KVSTORED
    if program is None:
        print(NO_ETCD, file=sys.stderr)
        return 2
    host = machine(given.directory)
    workload = Workload(
        name="keyspace",
        shape=Shape.PUT,
        keys=given.keys,
        value_bytes=given.value_bytes,
    )
    print(
        f"{program.name}, {host.commit}, {given.members} member(s), {given.keys:,} keys of "
        f"{given.value_bytes} bytes, {given.in_flight} puts in flight, on {host.file_system}"
    )
    load = Load(workload, given.in_flight)
    with (
        _filled(given, program, workload) as endpoint,
        TemporaryDirectory(dir=given.directory) as backups,
    ):
        load.during("backup", endpoint, "snapshot", "save", str(Path(backups) / "backup"))
    # Use a fresh cluster: pages that are freed during a backup stay in the file.
    with _filled(given, program, workload) as endpoint:
        size = _delete_most(endpoint, workload)
        load.during(f"defragmentation of {size / 2**20:.0f} MiB", endpoint, "defrag")
        with Client(endpoint) as client:
            print(f"  size after:    {client.status().db_size / 2**20:.0f} MiB")
    return 0


@contextmanager
def _filled(given: argparse.Namespace, program: Program, workload: Workload) -> Iterator[str]:
    """Run a filled cluster; yield the address of its leader."""
    with (
        ClusterProcess(program, given.members, flags=QUOTA, directory=given.directory) as cluster,
        closing(Target(program.name, cluster.endpoints)) as target,
    ):
        endpoint = cluster.endpoints[target.leader()]
        fill(Endpoint(endpoint), workload)
        yield endpoint


def _delete_most(endpoint: str, workload: Workload) -> int:
    """Delete 90% of the keys and compact; return the size of the database file."""
    with Client(endpoint, timing=Timing(timeout_s=600)) as client:
        end = workload.key(workload.keys * 9 // 10)
        client.delete(between(workload.key(0), end))
        # A tombstone at exactly the compact revision is kept until the next compaction.
        later = client.put(end, "")
        client.compact(later.header.revision, physical=True)
        return client.status().db_size


if __name__ == "__main__":
    sys.exit(main())
