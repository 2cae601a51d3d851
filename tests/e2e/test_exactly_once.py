"""Our client's writes are applied exactly once, on real members.

`KVSTORE_KILLS=200` runs the first test in its full form.
"""

import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from random import Random

import pytest

from kvstore.base.errors import UnknownRequestId
from kvstore.client import Client, calls
from kvstore.client.request_ids import RequestIds
from kvstore.testing import Cluster
from tests.support.clusters.process import KVSTORED, ClusterProcess, wait_until
from tests.support.tools.commands import ctl

pytestmark = pytest.mark.slow

KILLS = int(os.environ.get("KVSTORE_KILLS", "3"))
THREADS = 16


def ticket_of(client: Client) -> bytes:
    wait_until(lambda: client.exchange(calls.ticket()).ticket, 60, "the version does not rise")
    return client.exchange(calls.ticket()).ticket


def put_with_id(client: Client) -> calls.Call:
    ids = RequestIds()
    ids.renewed(ticket_of(client), 0.0)
    return calls.with_id(calls.put("k", "v", lease=0, previous=False), ids.take(ids.ticket))


@pytest.mark.timeout(120 + 30 * KILLS)
def test_plain_puts_see_no_error_and_are_applied_once_while_members_are_killed() -> None:
    rng, stop, puts = Random(0), threading.Event(), [0] * THREADS
    with (
        Cluster(3) as cluster,
        Client(cluster.endpoints) as client,
        ThreadPoolExecutor(THREADS) as pool,
    ):

        def write(thread: int) -> None:
            while not stop.is_set():
                client.put(f"k{thread}", "v")
                puts[thread] += 1

        ticket_of(client)
        writers = [pool.submit(write, thread) for thread in range(THREADS)]
        try:
            wait_until(lambda: all(puts), 60, "no writes")
            # The client begins at the first member, so even a short run has writes in flight there.
            for member in [cluster.members[0], *rng.choices(cluster.members, k=KILLS - 1)]:
                member.kill()
                member.start()
                member.wait_until_healthy()
        finally:
            stop.set()
        for writer in writers:
            writer.result()
        assert [client.get(f"k{thread}").version for thread in range(THREADS)] == puts
        print(f"{sum(puts)} puts, {KILLS} kills")


def test_a_forked_child_has_slots_of_its_own() -> None:
    program = """if True:
        import os, sys
        from kvstore.client import Client
        client = Client(sys.argv[1])
        client.put("k", "v")
        child = os.fork()
        client.put("k", "v")
        os._exit(os.waitstatus_to_exitcode(os.wait()[1]) if child else 0)
    """
    with Cluster(1) as cluster, cluster.client() as client:
        ticket_of(client)
        subprocess.run([sys.executable, "-c", program, *cluster.endpoints], check=True)
        assert client.get("k").version == 3


def test_ids_and_elapsed_time_survive_a_crash_but_no_restore_or_forced_cluster(tmp_path) -> None:
    def check_discontinuity(endpoint: str) -> None:
        with Client(endpoint) as client:
            assert client.time_to_live(lease).ttl_s >= 597
            client.put("begins an epoch", "")
            with pytest.raises(UnknownRequestId):
                client.exchange(lost)

    with ClusterProcess(KVSTORED, 2) as cluster, Client(cluster.endpoints) as client:
        put, lost = put_with_id(client), put_with_id(client)
        revision, lease = client.exchange(put).header.revision, client.grant(600).lease_id
        wait_until(lambda: client.time_to_live(lease).ttl_s < 593, 60, "time stands still")
        for member in cluster.members:
            member.kill()
            member.start()
        survivor = cluster.members[0]
        wait_until(survivor.is_healthy, 60, "no leader")
        assert client.exchange(put).header.revision == revision
        assert client.time_to_live(lease).ttl_s < 597
        ctl(f"--endpoints={survivor.endpoint}", "snapshot", "save", str(tmp_path / "backup"))
        for member in cluster.members:
            member.kill()
        survivor.start_with("--force-new-cluster")
        wait_until(survivor.is_healthy, 60, "no leader")
        check_discontinuity(survivor.endpoint)
    ctl("snapshot", "restore", str(tmp_path / "backup"), f"--data-dir={tmp_path / 'data'}")
    with ClusterProcess(KVSTORED, data_dirs=[tmp_path / "data"]) as restored:
        check_discontinuity(restored.endpoints[0])
