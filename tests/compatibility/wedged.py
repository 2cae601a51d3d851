"""Data directories that version 0.1.1 wedged on a full disk recover with all acknowledged writes.

`make upgrade` runs this, as `python -m tests.compatibility.wedged`. Each case makes the release
fill a small disk, kills it, and starts the current version on the same disk.
"""

import asyncio
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from random import Random

from kvstore.base.errors import RpcError
from kvstore.client import AsyncClient, Client, Delete, Put, prefix
from kvstore.testing import KVSTORED, Cluster
from kvstore.testing.waiting import wait_until
from tests.compatibility.released import UNVERSIONED, released

Acknowledged = dict[bytes, bytes]
Load = Callable[[Cluster, Client, Acknowledged], None]


def deletes_of_nothing(_: Cluster, client: Client, __: Acknowledged) -> None:
    client.txn(success=[Delete(prefix(f"none/{number}/")) for number in range(128)])


def revoke_of_a_large_lease(_: Cluster, client: Client, __: Acknowledged) -> None:
    lease = client.grant(3600, lease_id=1).lease_id
    for start in range(0, 20_000, 100):
        client.txn(success=[Put(f"leased/{start + at}", "v", lease=lease) for at in range(100)])
    client.revoke(lease)


def compaction(_: Cluster, client: Client, acknowledged: Acknowledged) -> None:
    rng, keys = Random(1), [b"kept/%05d" % number for number in range(10_000)]
    for _round in range(4000):
        values = {key: rng.randbytes(100) for key in rng.sample(keys, 100)}
        client.txn(success=[Put(key, value) for key, value in values.items()])
        acknowledged.update(values)
    client.compact(client.status().header.revision, physical=True)


def many_small_transactions(cluster: Cluster, _: Client, acknowledged: Acknowledged) -> None:
    async def send(client: AsyncClient, start: int) -> None:
        values = {b"kept/%d" % (start + at): b"v" for at in range(128)}
        await client.txn(success=[Put(key, value) for key, value in values.items()])
        acknowledged.update(values)

    async def send_together() -> None:
        async with cluster.async_client() as client:
            await client.put("probe", "v")  # or the burst would queue up for a ticket
            await asyncio.gather(*(send(client, start) for start in range(0, 200 * 128, 128)))

    asyncio.run(send_together())


CASES: list[tuple[Load, int, int]] = [
    (deletes_of_nothing, 3, 500),
    (revoke_of_a_large_lease, 1, 500),
    (compaction, 1, 1000),
    (many_small_transactions, 1, 400),
]
"""The load, the number of members, and the size of each disk in MiB."""


def takes_a_put(client: Client) -> bool:
    try:
        client.within(5).put("probe", "v")
    except RpcError:
        return False
    return True


def check(load: Load, size: int, disk_mib: int) -> str:
    acknowledged = {b"kept/first": b"v"}
    program = released(UNVERSIONED).program
    with Cluster(size, program=program, flags=(), disk_mib=disk_mib) as cluster:
        with cluster.client() as client:
            client.put("kept/first", "v")
            with suppress(RpcError):  # the release is expected to fail
                load(cluster, client, acknowledged)
            was_wedged = not takes_a_put(client) or not takes_a_put(client)
        cluster.kill(*(member for member in cluster.members if member.is_running))
        started = time.monotonic()
        for member in cluster.members:
            member.program = KVSTORED
            member.start()
        for member in cluster.members:
            with member.client() as client:
                wait_until(partial(takes_a_put, client), timeout_s=120, what="a put")
                found = {kv.key: kv.value for kv in client.range(prefix("kept/")).kvs}
                assert acknowledged.items() <= found.items(), "an acknowledged write is lost"
        seconds = time.monotonic() - started
    assert was_wedged, f"{load.__name__} has not wedged the release, and so shows nothing"
    return f"{load.__name__}: serves after {seconds:.1f} s, with {len(acknowledged)} keys"


def main() -> int:
    for case in CASES:
        print(check(*case), flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
