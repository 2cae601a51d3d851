"""Both clients under frozen and partitioned members, forks, interrupts and load.

How soon they fail over is checked on virtual time, in tests/unit/client/test_failover.py.
"""

import asyncio
import contextlib
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from kvstore.client import AsyncClient, Client, Put, Timing, prefix
from kvstore.testing import KVSTORED, Cluster, Member, Program, etcd, wait_until
from tests.support.clusters.etcd import etcd_tool
from tests.support.tools.commands import ctl

pytestmark = [pytest.mark.slow]
PATIENT = Timing(timeout_s=120, keepalive_time_s=600)
"""Neither a timeout nor a ping can make the client leave a member."""
MANY = 1000


@pytest.fixture(scope="module", params=["kvstore", pytest.param("etcd", marks=pytest.mark.etcd)])
def program(request: pytest.FixtureRequest) -> Program:
    return KVSTORED if request.param == "kvstore" else etcd(etcd_tool("etcd"))


@pytest.fixture(scope="module")
def endpoint(program: Program) -> Iterator[str]:
    """A single member, which no election can disturb."""
    with Cluster(1, program=program) as cluster:
        yield cluster.endpoints[0]


@pytest.fixture(scope="module")
def running(program: Program) -> Iterator[Cluster]:
    with Cluster(3, program=program) as cluster:
        yield cluster


@pytest.fixture
def cluster(running: Cluster) -> Iterator[Cluster]:
    yield running
    running.heal()


def follower_first(cluster: Cluster) -> tuple[Member, list[str]]:
    leader = cluster.leader()
    members = [*(member for member in cluster.members if member is not leader), leader]
    return members[0], [member.endpoint for member in members]


def write(client: Client, key: str) -> None:
    client.txn(success=[Put(key, "v")], idempotent=True)


both_transports = pytest.mark.parametrize("use_grpcio", [True, False], ids=["grpcio", "socket"])


@pytest.mark.parametrize("fault", ["pause", "partition"])
async def test_reads_renewals_and_watches_leave_a_faulty_member(
    cluster: Cluster, fault: str
) -> None:
    first, endpoints = follower_first(cluster)
    with Client(endpoints, timing=PATIENT) as client, client.watch(fault) as watch:
        async with AsyncClient(endpoints, timing=PATIENT) as other, other.watch(fault) as its_watch:
            lease = await other.grant(600)
            getattr(cluster, fault)(first)
            _, ttl_s = await asyncio.gather(
                asyncio.to_thread(client.get, fault), other.keep_alive_once(lease)
            )
            assert ttl_s == 600
            write(client, fault)
            assert await its_watch.next_batch(120) is not None
        assert watch.next_batch(120) is not None

    # By now a partitioned member knows that it has no leader, so even a write can move on.
    flags = (f"--endpoints={','.join(endpoints)}", "--command-timeout=120s")
    assert ctl(*flags, "put", fault, "v") == "OK\n"


def test_a_client_that_follows_the_member_list_outlives_its_only_endpoint(cluster: Cluster) -> None:
    first, endpoints = follower_first(cluster)
    timing = Timing(timeout_s=120, member_list_interval_s=600)
    with Client(first.endpoint, timing=timing) as client, Client(first.endpoint) as by_hand:
        assert len(by_hand.sync_endpoints()) == len(endpoints)
        write(client, "followed")
        wait_until(lambda: len(client.endpoints) == 3, what="the member list", timeout_s=60)
        first.kill()
        assert client.get("followed") is not None


def test_one_client_holds_many_leases_and_watches(endpoint: str) -> None:
    before = set(threading.enumerate())
    with Client(endpoint, timing=PATIENT) as client:
        with contextlib.ExitStack() as stack, ThreadPoolExecutor(32) as pool:
            watches = [stack.enter_context(client.watch(f"many/{n}")) for n in range(MANY)]
            leases = list(pool.map(lambda _: client.lease(120).__enter__(), range(MANY)))
            list(pool.map(lambda n: client.put(f"many/{n}", "", lease=leases[n]), range(MANY)))
            assert [next(watch).kv.lease for watch in watches] == [
                lease.lease_id for lease in leases
            ]
            list(pool.map(lambda lease: lease.__exit__(None, None, None), leases))
        assert not client.range(prefix("many/"), count_only=True)
    wait_until(
        lambda: set(threading.enumerate()) <= before, what="its threads to end", timeout_s=60
    )


@both_transports
def test_a_response_larger_than_the_flow_control_window_arrives(
    endpoint: str, use_grpcio: bool
) -> None:
    value = os.urandom(500_000)
    with Client(endpoint, timing=PATIENT, use_grpcio=use_grpcio) as client:
        with client.watch(prefix("large/")) as watch:
            for number in range(24):
                client.put(f"large/{number}", value)
            assert all(next(watch).kv.value == value for _ in range(24))
        assert [kv.value == value for kv in client.scan(prefix("large/"))] == [True] * 24


@both_transports
def test_a_watch_is_closed_from_another_thread(endpoint: str, use_grpcio: bool) -> None:
    async def read() -> None:
        async with AsyncClient(endpoint, timing=PATIENT) as client, client.watch("quiet") as watch:
            threading.Timer(0.05, watch.close).start()
            assert await watch.next_batch() is None

    asyncio.run(read())
    with (
        Client(endpoint, timing=PATIENT, use_grpcio=use_grpcio) as client,
        client.watch("quiet") as watch,
    ):
        threading.Timer(0.05, watch.close).start()
        assert list(watch) == []


def test_the_socket_transport_stays_usable_whenever_it_is_interrupted(endpoint: str) -> None:
    script = """
import signal, sys
from kvstore.client import Client, Timing

def interrupt(*_):
    raise KeyboardInterrupt

signal.signal(signal.SIGALRM, interrupt)
with Client(sys.argv[1], timing=Timing(timeout_s=60), use_grpcio=False) as client:
    client.put("interrupted", "v")
    for step in range(1, 200):
        try:
            signal.setitimer(signal.ITIMER_REAL, step * 2e-6)
            for _ in range(10_000):
                client.get("interrupted", serializable=True)
        except KeyboardInterrupt:
            assert client.get("interrupted").value == b"v"
print("usable")
"""
    assert python(script, endpoint) == "usable\n"


@both_transports
def test_a_forked_child_has_its_own_connections_and_leaves_the_lease_alone(
    endpoint: str, use_grpcio: bool
) -> None:
    script = f"""
import os, sys
from kvstore.client import Client, Timing

with (
    Client(sys.argv[1], timing=Timing(timeout_s=60), use_grpcio={use_grpcio}) as client,
    client.lease(600) as lease,
    client.watch("forked") as watch,
):
    client.put("parent", "alive", lease=lease)
    if os.fork() == 0:
        client.put("forked", "by the child")
        assert next(watch).kv.value == b"by the child"
        sys.exit(0)  # leaves all three blocks
    assert os.wait()[1] == 0
    assert watch.is_connected
    print(next(watch).kv.value.decode(), client.get("parent").value.decode())
"""
    assert python(script, endpoint) == "by the child alive\n"


def python(script: str, endpoint: str) -> str:
    command = [sys.executable, "-c", script, endpoint]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=200, check=False)
    assert ended.returncode == 0, ended.stderr
    return ended.stdout
