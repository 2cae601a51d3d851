"""Stress test: three members on small disks serve random requests, and are killed in between.

`python -m tests.e2e.small_disks [--requests 100000] [--seed 0]`, or `make small-disks`.

It fails if a member exits or rejects a request, an election happens without a kill, an acknowledged
write is lost, or a keyspace grows beyond five times its live keys and values.
"""

import argparse
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from random import Random

from kvstore.base.errors import Compacted, LeaseExists, LeaseNotFound, RequestRefused, RpcError
from kvstore.base.limits import MIB
from kvstore.client import Client, Delete, Get, Put, Txn, prefix
from kvstore.testing import Cluster

WORKERS = 8
FOLDER_KEYS = 100
VALUE_BYTES = (0, 10, 100, 400, 1000, 1500, 5000)
LEASED_KEYS = 20_000
REQUESTS_PER_COMPACTION = 2000
DISK_FACTOR_MAX = 5
RETRY_S = 60


class Worker:
    """Writes the keys under one prefix, and tracks their expected values."""

    def __init__(self, client: Client, number: int, seed: int, live_bytes: int) -> None:
        self.client = client
        self.root = b"w%d/" % number
        self.rng = Random(seed * WORKERS + number)
        self.folders = live_bytes * len(VALUE_BYTES) // sum(VALUE_BYTES) // FOLDER_KEYS + 1
        self.model: dict[bytes, bytes] = {}
        self.requests = self.retries = 0
        self.next_lease = (number + 1) << 32
        self.is_stopped = False

    def fill(self) -> None:
        for folder in range(self.folders):
            self.put_folder(folder)

    def run(self, requests: int) -> None:
        shapes: list[tuple[Callable[[], None], float]] = [
            (self.put, 60),
            (self.delete_and_put_again, 10),
            (self.nested_txn, 10),
            (self.list_in_txn, 5),
            (self.delete_of_nothing, 2),
            (lambda: self.put_folder(self.rng.randrange(self.folders)), 2),
            (lambda: self.lease(self.rng.randint(1, 100)), 2),
            (self.delete_many_folders, 0.02),
            (lambda: self.lease(LEASED_KEYS), 0.02),
        ]
        steps, weights = zip(*shapes, strict=True)
        self.requests = 0
        while self.requests < requests and not self.is_stopped:
            self.rng.choices(steps, weights)[0]()

    def send(self, request: Callable[[], object]) -> None:
        """Retry a request until it is acknowledged; all of them are idempotent."""
        self.requests += 1
        deadline = time.monotonic() + RETRY_S
        while True:
            try:
                request()
            except RequestRefused:
                raise
            except RpcError:
                self.retries += 1
                if time.monotonic() > deadline:
                    raise
            else:
                return

    def folder(self, number: int) -> bytes:
        return self.root + b"%05d/" % number

    def key(self) -> bytes:
        folder = self.folder(self.rng.randrange(self.folders))
        return folder + b"%03d" % self.rng.randrange(FOLDER_KEYS)

    def puts(self, keys: list[bytes]) -> list[Put]:
        values = {key: self.rng.randbytes(self.rng.choice(VALUE_BYTES)) for key in keys}
        self.model.update(values)
        return [Put(key, value) for key, value in values.items()]

    def put(self) -> None:
        [put] = self.puts([self.key()])
        self.send(partial(self.client.put, put.key, put.value))

    def put_folder(self, folder: int) -> None:
        keys = [self.folder(folder) + b"%03d" % number for number in range(FOLDER_KEYS)]
        self.send(partial(self.client.txn, success=self.puts(keys)))

    def delete_and_put_again(self) -> None:
        stem = self.key()[:-1]
        self.send(partial(self.client.delete, prefix(stem)))
        keys = [stem + b"%d" % digit for digit in range(10)]
        self.send(partial(self.client.txn, success=self.puts(keys)))

    def delete_many_folders(self) -> None:
        self.send(partial(self.client.delete, prefix(self.root)))
        self.model.clear()
        self.fill()

    def nested_txn(self) -> None:
        inner = Txn(success=[Delete(prefix(self.root + b"none/"))])
        for put in self.puts(list({self.key(): None for _ in range(self.rng.randint(1, 8))})):
            inner = Txn(success=[put, inner])
        self.send(partial(self.client.txn, success=[inner]))

    def list_in_txn(self) -> None:
        listed = Get(prefix(self.folder(self.rng.randrange(self.folders))))
        self.send(partial(self.client.txn, success=[*self.puts([self.key()]), listed]))

    def delete_of_nothing(self) -> None:
        deletes = [Delete(prefix(self.root + b"none/%d/" % number)) for number in range(128)]
        self.send(partial(self.client.txn, success=deletes))

    def lease(self, keys: int) -> None:
        self.next_lease = lease = self.next_lease + 1
        with suppress(LeaseExists):  # a retry
            self.send(partial(self.client.grant, 3600, lease_id=lease))
        puts = [Put(self.root + b"leased/%d" % number, b"v", lease=lease) for number in range(keys)]
        for start in range(0, keys, 128):
            self.send(partial(self.client.txn, success=puts[start : start + 128]))
        with suppress(LeaseNotFound):  # a retry
            self.send(partial(self.client.revoke, lease))

    def check(self) -> None:
        found = {}
        for folder in range(self.folders):
            listed = self.client.range(prefix(self.folder(folder)))
            found |= {kv.key: kv.value for kv in listed.kvs}
        assert found == self.model, f"{self.root!r} differs from what was acknowledged"
        assert self.client.range(prefix(self.root), count_only=True).count == len(found)


@dataclass
class Report:
    requests: int = 0
    retries: int = 0
    kills: int = 0
    compactions: int = 0
    live_mib: float = 0.0
    keyspace_mib_max: float = 0.0
    log_mib_max: float = 0.0


def allocated_mib(files: Iterator[Path]) -> float:
    blocks = 0
    for path in files:
        with suppress(FileNotFoundError):  # the member has removed it meanwhile
            blocks += path.stat().st_blocks
    return blocks * 512 / MIB


def highest_term(cluster: Cluster) -> int:
    return max(status.raft_term for member in cluster.members if (status := member.status()))


def watch_over(cluster: Cluster, report: Report, term: int) -> None:
    for member in cluster.members:
        assert member.is_running, f"{member.name} ended with {member.exit_code}"
        keyspace = allocated_mib(member.data_dir.glob("member/keyspace*/*"))
        report.keyspace_mib_max = max(report.keyspace_mib_max, keyspace)
        log = allocated_mib(member.data_dir.glob("member/wal/*"))
        report.log_mib_max = max(report.log_mib_max, log)
    assert highest_term(cluster) == term, "an election without a kill"


def run(*, requests: int, kills: int, live_mib: int, disk_mib: int, seed: int) -> Report:
    report, rng = Report(), Random(seed)
    with Cluster(3, flags=(), disk_mib=disk_mib) as cluster, ThreadPoolExecutor(WORKERS) as pool:
        clients = [cluster.members[number % 3].client() for number in range(WORKERS)]
        share = live_mib * MIB // WORKERS
        workers = [Worker(client, number, seed, share) for number, client in enumerate(clients)]
        own = Worker(cluster.client(), WORKERS, seed, 0)
        try:
            list(pool.map(Worker.fill, workers))
            term = highest_term(cluster)
            running = [pool.submit(worker.run, requests // WORKERS) for worker in workers]
            while wait(running, timeout=0.25).not_done:
                for ended in filter(lambda future: future.done(), running):
                    ended.result()
                watch_over(cluster, report, term)
                report.requests = sum(worker.requests for worker in workers)
                if report.requests > (report.compactions + 1) * REQUESTS_PER_COMPACTION:
                    report.compactions += 1
                    with suppress(Compacted):  # a retry
                        own.send(lambda: own.client.compact(own.client.status().header.revision))
                if report.requests > (report.kills + 1) * requests / (kills + 1):
                    report.kills += 1
                    cluster.kill(*rng.sample(cluster.members, rng.choice((1, 1, 1, 3))))
                    cluster.heal(RETRY_S)
                    term = highest_term(cluster)
            for worker, ended in zip(workers, running, strict=True):
                ended.result()
                worker.check()
        finally:
            for worker in (*workers, own):
                worker.is_stopped = True
                worker.client.close()
    report.requests = sum(worker.requests for worker in workers)
    report.retries = sum(worker.retries for worker in workers)
    live = sum(len(key) + len(value) for worker in workers for key, value in worker.model.items())
    report.live_mib = live / MIB
    return report


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--requests", type=int, default=100_000)
    parser.add_argument("--kills", type=int, default=10)
    parser.add_argument("--seed", type=int, default=0)
    report = run(**vars(parser.parse_args()), live_mib=50, disk_mib=500)
    print(report)
    return 0 if report.keyspace_mib_max < DISK_FACTOR_MAX * report.live_mib else 1


if __name__ == "__main__":
    sys.exit(main())
