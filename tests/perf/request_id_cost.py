"""Measure the CPU time of our client's writes with and without request IDs, in paired runs.

python -m tests.perf.request_id_cost
"""

import time
from concurrent.futures import ThreadPoolExecutor
from statistics import median
from unittest.mock import patch

from kvstore.client import Client, Put, Version, request_ids
from tests.e2e.test_exactly_once import ticket_of
from tests.support.clusters.process import KVSTORED, ClusterProcess

PAIRS = 21
"""Many short ones, so that both halves of a pair meet the same load from other processes."""
VALUE = bytes(256)


def put(client: Client, key: str) -> None:
    client.put(key, VALUE)


def txn(client: Client, key: str) -> None:
    client.txn([Version(key) > -1], [Put(key, VALUE)])


def cost_us(cluster, client, write, threads: int, *, with_ids: bool) -> tuple[float, float, float]:
    """Return the CPU time of one write in the client, in all members, and in both."""
    count = 50 if threads == 1 else 12
    # Linux's CPU clock of another process, which is finer than the ticks in /proc.
    clocks = [~member.pid << 3 | 2 for member in cluster.members]

    def run(thread: int) -> None:
        for number in range(count):
            write(client, f"key/{thread}/{number}")

    def spent_s() -> tuple[float, float]:
        return time.process_time(), sum(map(time.clock_gettime, clocks))

    before = spent_s()
    with (
        patch.object(request_ids, "are_used", lambda: with_ids),
        ThreadPoolExecutor(threads) as pool,
    ):
        list(pool.map(run, range(threads)))
    own, members = (
        1e6 * (b - a) / (count * threads) for a, b in zip(before, spent_s(), strict=True)
    )
    return own, members, own + members


def main() -> None:
    with ClusterProcess(KVSTORED, 3) as cluster, Client(cluster.endpoints) as client:
        ticket_of(client)
        for write, threads in ((put, 1), (put, 16), (txn, 16)):
            pairs = [
                {
                    with_ids: cost_us(cluster, client, write, threads, with_ids=with_ids)
                    for with_ids in ((False, True) if pair % 2 else (True, False))
                }
                for pair in range(PAIRS)
            ]
            for column, name in enumerate(("client", "members", "total")):
                ratios = [pair[True][column] / pair[False][column] for pair in pairs]
                print(
                    f"{write.__name__}, {threads} threads, {name}: "
                    f"{median(pair[False][column] for pair in pairs):.0f} µs without IDs, "
                    f"times {median(ratios):.2f} with them ({min(ratios):.2f} to {max(ratios):.2f})"
                )


if __name__ == "__main__":
    main()
