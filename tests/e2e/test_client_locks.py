"""The blocking locks, elections and barriers: with threads, signals, forks and etcdctl."""

import itertools
import signal
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

import pytest

from kvstore.client import (
    EVERYTHING,
    Client,
    ClientClosed,
    LockLost,
    PermissionDenied,
    Put,
    WaitCanceled,
    WaitTimeout,
    prefix,
)
from tests.support.clusters.etcd import etcd_tool, real_etcd
from tests.support.clusters.process import KVSTORED, ClusterProcess, wait_until
from tests.support.readme import ROOT, blocks

pytestmark = [pytest.mark.slow]
TIMEOUT_S = 60
KVSTORECTL = (sys.executable, "-m", "kvstore.cli.control")
GUIDE = "\n".join(
    block.text
    for block in blocks(ROOT / "docs/guides/coordination.md")
    if block.language == "python"
)


@pytest.fixture(scope="module")
def ours() -> Iterator[str]:
    with ClusterProcess(KVSTORED) as cluster:
        yield cluster.endpoints[0]


@pytest.fixture(scope="module")
def etcd() -> Iterator[str]:
    with real_etcd() as cluster:
        yield cluster.endpoints[0]


@pytest.fixture
def endpoint(request: pytest.FixtureRequest) -> str:
    found: str = request.getfixturevalue(getattr(request, "param", "ours"))
    return found


on_both = pytest.mark.parametrize(
    "endpoint", ["ours", pytest.param("etcd", marks=pytest.mark.etcd)], indirect=True
)


@pytest.fixture
def client(endpoint: str) -> Iterator[Client]:
    with Client(endpoint).within(TIMEOUT_S) as client:
        client.delete(EVERYTHING)
        yield client


def wait_for_queue(client: Client, length: int) -> None:
    wait_until(lambda: client.range(prefix("q/")).count == length, TIMEOUT_S, f"{length} entries")


@contextmanager
def running(*command: str) -> Iterator["subprocess.Popen[str]"]:
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def program(endpoint: str, source: str) -> tuple[str, ...]:
    head = f"from kvstore.client import *\nclient = Client({endpoint!r})\n"
    return sys.executable, "-u", "-c", head + source


def line_of(process: "subprocess.Popen[str]") -> str:
    assert process.stdout is not None
    return process.stdout.readline().strip()


@on_both
def test_the_guide_runs(client: Client, endpoint: str) -> None:
    assert GUIDE.count("Client(") == GUIDE.count('Client("127.0.0.1:2379")')
    with running(sys.executable, "-c", GUIDE.replace("127.0.0.1:2379", endpoint)) as guide:
        assert guide.communicate(timeout=TIMEOUT_S) == (
            "busy\nlost\ntwo readers\ntwo permits\nleader: node1:8080\nmigrating\n[0, 1, 2]\n",
            "",
        )
    assert [kv.key for kv in client.range(EVERYTHING)] == [b"catalog", b"report", b"schedule"]


@on_both
def test_threads_lose_no_update_inside_a_namespace(client: Client) -> None:
    inner = client.namespace("app/")
    inner.put("n", "0")

    def add(_: int) -> None:
        with inner.lock("q") as lock:
            count = inner.get("n")
            assert count is not None
            assert inner.txn([lock.held], [Put("n", str(int(count.value) + 1))])

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(add, range(20)))
    assert [(kv.key, kv.value) for kv in client.range(EVERYTHING)] == [(b"app/n", b"20")]


@on_both
def test_a_barrier_passes_more_parties_than_a_transaction_has_operations(client: Client) -> None:
    barrier = client.barrier("q", 130, ttl=TIMEOUT_S, timeout=TIMEOUT_S)
    with ThreadPoolExecutor(130) as pool:
        assert sorted(pool.map(lambda _: barrier.wait(), range(130))) == list(range(130))


@on_both
def test_etcdctl_lock_excludes_readers_and_writers(client: Client, endpoint: str) -> None:
    shared = client.read_write_lock("q")
    command = (etcd_tool("etcdctl"), "--endpoints", endpoint, "lock", "q")
    with ThreadPoolExecutor() as pool, shared.read() as reader, running(*command) as etcdctl:
        wait_for_queue(client, 2)
        for lock in (shared.read(), shared.write()):
            with pytest.raises(WaitTimeout):
                lock.acquire(timeout=0)
        writer = client.lock("q", timeout=TIMEOUT_S)
        waiting = pool.submit(writer.acquire)
        wait_for_queue(client, 3)
        reader.release()
        assert line_of(etcdctl).startswith("q/")
        assert not waiting.done()
        etcdctl.terminate()
        waiting.result()
        writer.release()


@on_both
def test_etcdctl_elect_takes_part_in_an_election(client: Client, endpoint: str) -> None:
    command = (etcd_tool("etcdctl"), "--endpoints", endpoint, "elect", "q")
    with client.election("q") as election:
        election.campaign("python")
        with running(*command, "--listen") as listener, running(*command, "go") as rival:
            assert [line_of(listener), line_of(listener)] == [election.key.decode(), "python"]
            wait_for_queue(client, 2)
            election.proclaim("still python")
            assert [line_of(listener), line_of(listener)][1] == "still python"
            election.resign()
            assert line_of(rival).encode() == next(election.observe()).key
            with pytest.raises(WaitTimeout):
                election.campaign("python", timeout=0)
            rival.terminate()
            election.campaign("python", timeout=TIMEOUT_S)


@pytest.mark.parametrize("server", ["ours", pytest.param("etcd", marks=pytest.mark.etcd)])
def test_permission_on_the_name_is_enough(server: str, request: pytest.FixtureRequest) -> None:
    binary = KVSTORED if server == "ours" else request.getfixturevalue("reference_etcd")
    with (
        ClusterProcess(binary, flags=["--bcrypt-cost=4"]) as cluster,
        Client(cluster.endpoints) as admin,
        Client(cluster.endpoints, user="ann", password="pw") as client,
    ):
        for name in ("root", "ann"):
            admin.user_add(name, "pw")
            admin.role_add(name)
            admin.user_grant_role(name, name)
        admin.role_grant_permission("ann", prefix("q/"), "readwrite")
        admin.role_grant_permission("ann", prefix("seen/"), "read")
        admin.auth_enable()
        with ThreadPoolExecutor() as pool:
            barrier = client.barrier("q", 2, timeout=TIMEOUT_S)
            assert sorted(pool.map(lambda _: barrier.wait(), range(2))) == [0, 1]
            lock = client.lock("q", timeout=TIMEOUT_S)
            with client.lock("q") as first:
                waiting = pool.submit(lock.acquire)
                assert not first.wait_lost(0.2)
            waiting.result()
            lock.release()
        client.gate("seen").wait(0)
        assert client.election("seen").leader() is None
        with pytest.raises(PermissionDenied):
            client.lock("seen").acquire()
        with Client(cluster.endpoints, user="root", password="pw") as root:
            assert root.leases() == ()


def test_a_paused_holder_is_fenced_and_told(client: Client, endpoint: str) -> None:
    source = """
with client.lock("q", ttl=3, on_lost=lambda: print("told")) as lock:
    print("held")
    input()
    assert not lock.is_held and not client.txn([lock.held], [Put("k", "stale")])
"""
    with running(*program(endpoint, source)) as holder:
        assert line_of(holder) == "held"
        holder.send_signal(signal.SIGSTOP)
        with client.lock("q", timeout=TIMEOUT_S):
            holder.send_signal(signal.SIGCONT)
            output, errors = holder.communicate("\n", TIMEOUT_S)
    assert output == "told\n"
    assert "LockLost: lock 'q' was lost" in errors.splitlines()[-1]
    assert "AssertionError" not in errors


def test_a_forked_child_neither_holds_nor_releases_the_lock(client: Client, endpoint: str) -> None:
    source = """
import os, sys
with client.lock("q", ttl=60) as lock:
    lock.wait_lost(0.2)  # until its watch is open
    if os.fork() == 0:
        try:
            client.lock("q").acquire(timeout=0)
        except WaitTimeout:
            sys.exit(7 + lock.is_held)
    print(os.waitstatus_to_exitcode(os.wait()[1]), client.txn([lock.held]).succeeded)
    client.delete(lock.key)
    print(lock.wait_lost(60))
"""
    with running(*program(endpoint, source)) as parent:
        assert parent.communicate(timeout=2 * TIMEOUT_S)[0] == "7 True\nTrue\n"


@pytest.mark.parametrize("length", [1, 2], ids=["holding", "waiting"])
def test_ctrl_c_leaves_the_queue(client: Client, endpoint: str, length: int) -> None:
    if length == 2:
        lease = client.grant(3600).lease_id
        client.put(f"q/{lease:x}", "", lease=lease)
    source = 'with client.lock("q", ttl=3600) as lock:\n    lock.wait_lost()'
    with running(*program(endpoint, source)) as process:
        wait_for_queue(client, length)
        process.send_signal(signal.SIGINT)
        assert process.communicate(timeout=TIMEOUT_S)[1].endswith("KeyboardInterrupt\n")
    assert client.range(prefix("q/")).count == length - 1


@pytest.mark.parametrize("is_sent", [False, True])
@pytest.mark.parametrize("request_number", [1, 2, 3], ids=["join", "mark", "check"])
def test_ctrl_c_in_any_request_leaves_the_queue(
    client: Client, endpoint: str, request_number: int, is_sent: bool
) -> None:
    numbers = itertools.count(1)

    other = Client(endpoint)
    exchange = other.__kvstore__.connection.exchange

    def interrupted(call: Any, timeout_s: float) -> Any:
        if ".KV/" not in call.method or next(numbers) != request_number:
            return exchange(call, timeout_s)
        if is_sent:
            exchange(call, timeout_s)
        raise KeyboardInterrupt

    other.__kvstore__.connection.exchange = interrupted
    client.put("q/data", "so that the join does not mark the key")
    with other, pytest.raises(KeyboardInterrupt), other.lock("q", 3600):
        pass
    assert client.range(prefix("q/")).count == 1


@pytest.mark.parametrize("error", [WaitCanceled, LockLost, ClientClosed])
def test_a_waiting_thread_is_woken(client: Client, endpoint: str, error: type[Exception]) -> None:
    with ThreadPoolExecutor() as pool, Client(endpoint) as other, client.lock("q"):
        lock = other.lock("q", ttl=3600)
        waiting = pool.submit(lock.acquire)
        wait_for_queue(client, 2)
        if error is WaitCanceled:
            lock.cancel()
        elif error is LockLost:
            client.revoke(client.range(prefix("q/"), sort_by="create").kvs[1].lease)
        else:
            other.close()
        with pytest.raises(error):
            waiting.result(TIMEOUT_S)
        assert client.range(prefix("q/")).count == 1


def test_kvstorectl_fails_if_its_lock_was_lost(client: Client, endpoint: str) -> None:
    command = (*KVSTORECTL, "--endpoints", endpoint, "lock", "--ttl", "3600", "q")
    for child in ((), ("sh", "-c", "echo $ETCD_LOCK_KEY; read line")):
        with running(*command, *child) as holder:
            assert client.delete(line_of(holder)).deleted == 1
            assert holder.communicate("\n", TIMEOUT_S)[1].startswith("Error: session expired\n")
            assert holder.returncode == 1


def test_a_forked_child_cannot_wait_for_the_loss_of_its_parents_lock(endpoint: str) -> None:
    source = """
import os
with client.lock("inherited", ttl=60) as lock:
    if os.fork() == 0:
        try:
            lock.wait_lost(60)
        except RuntimeError as error:
            print(error, flush=True)
        os._exit(0)
    os.wait()
"""
    with running(*program(endpoint, source)) as parent:
        assert "forked from" in parent.communicate(timeout=2 * TIMEOUT_S)[0]
