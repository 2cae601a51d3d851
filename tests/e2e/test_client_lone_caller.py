"""A blocking call that is alone needs no other thread, and stays right when it gets company."""

import os
import signal
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import patch

import pytest

from kvstore.client import (
    Client,
    ClientClosed,
    LockLost,
    Timing,
    Unavailable,
    prefix,
    request_ids,
    socket_channel,
)
from kvstore.client.http2_calls import Http2Calls
from kvstore.client.recipes import sync_lease_pool, sync_quick_entry
from kvstore.testing import KVSTORED, Cluster, Member, etcd, wait_until
from tests.e2e.test_client_faults import python
from tests.support.clusters.etcd import etcd_tool

pytestmark = [pytest.mark.slow]
NEVER_S = 600


@pytest.fixture(scope="module", params=["kvstore", pytest.param("etcd", marks=pytest.mark.etcd)])
def member(request: pytest.FixtureRequest) -> Iterator[Member]:
    program = KVSTORED if request.param == "kvstore" else etcd(etcd_tool("etcd"))
    with Cluster(1, program=program) as cluster:
        yield cluster.members[0]


@pytest.fixture
def client(member: Member, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    """A client whose timers neither hide a missed wakeup, nor depend on the machine's speed."""
    monkeypatch.setattr(socket_channel, "_STANDBY_S", NEVER_S)
    monkeypatch.setattr(sync_lease_pool, "IDLE_S", NEVER_S)
    monkeypatch.setattr(sync_quick_entry, "_SHORT_S", NEVER_S)
    timing = Timing(timeout_s=60, keepalive_time_s=NEVER_S)
    with Client(member.endpoint, timing=timing, use_grpcio=False) as client:
        wait_until(
            lambda: client.put("k", "v") and connection_of(client).is_standing_by, what="standby"
        )
        yield client


def connection_of(client: Client):
    connection = client.__kvstore__.connection
    return connection.channel(connection.rotation.current)._connections[-1]


def hold(client: Client, times: int) -> None:
    for _ in range(times):
        with client.reusing_leases().lock("lock", ttl=NEVER_S):
            pass


def test_a_lone_caller_receives_its_own_responses(client, monkeypatch) -> None:
    receivers, receive = set(), Http2Calls.receive_data

    def noting(calls: Http2Calls, data: bytes) -> None:
        if calls is connection_of(client).calls:
            receivers.add(threading.current_thread())
        receive(calls, data)

    with monkeypatch.context() as patches:
        patches.setattr(Http2Calls, "receive_data", noting)
        assert [client.get("k").value for _ in range(20)] == [b"v"] * 20
    assert receivers == {threading.current_thread()}
    client.put("large", bytes(1_000_000))
    assert client.get("large").value == bytes(1_000_000)


@pytest.mark.parametrize("company", ["call", "close"])
def test_a_receiving_caller_notices_other_threads(client, member, company: str) -> None:
    connection = connection_of(client)
    with ThreadPoolExecutor() as pool:
        member.pause()
        os.waitpid(member.pid, os.WUNTRACED)  # until then, one of its threads may still respond
        try:
            first = pool.submit(client.get, "k")
            wait_until(lambda: connection._is_receiver_waiting, what="the first call")
            if company == "close":
                client.close()
                assert isinstance(first.exception(30), ClientClosed | Unavailable)
                return
            second = pool.submit(client.get, "k")
            wait_until(lambda: not connection._receiver, what="the thread to take over")
        finally:
            member.resume()
        assert first.result(30) == second.result(30) is not None


def test_no_write_is_sent_to_a_server_that_has_hung_up(client, member, monkeypatch) -> None:
    monkeypatch.setattr(request_ids, "are_used", lambda: False)
    member.kill()
    member.start()
    member.wait_until_healthy()
    assert client.put("k", "w", previous=True).previous.value == b"v"


def test_a_signal_handler_calls_the_client_that_it_has_interrupted(client, monkeypatch) -> None:
    calls, results = connection_of(client).calls, []

    def interrupted(data: bytes) -> None:
        signal.raise_signal(signal.SIGUSR2)
        Http2Calls.receive_data(calls, data)

    before = signal.signal(signal.SIGUSR2, lambda *_: results.append(client.get("k")))
    try:
        monkeypatch.setattr(calls, "receive_data", interrupted)
        assert client.get("k") == results[0]
    finally:
        signal.signal(signal.SIGUSR2, before)


def test_short_locks_take_two_requests_and_no_thread(client, monkeypatch) -> None:
    monkeypatch.setattr(sync_lease_pool, "GUARD_DELAY_S", NEVER_S)
    hold(client, 2)
    calls = connection_of(client).calls
    with (
        patch.object(threading.Thread, "start") as start,
        patch.object(calls, "start", wraps=calls.start) as request,
    ):
        hold(client, 10)
    assert (start.call_count, request.call_count) == (0, 20)


def test_a_lock_with_a_spare_lease_is_told_of_its_loss(client) -> None:
    hold(client, 2)
    lock = client.reusing_leases().lock("lock", ttl=NEVER_S)
    lock.acquire()
    client.delete(prefix("lock/"))
    assert lock.wait_lost(30)
    with pytest.raises(LockLost):
        lock.release()


def test_a_forked_child_leaves_the_spare_lease_to_its_parent(member) -> None:
    script = """
import os, sys
from kvstore.client import Client, prefix

def lease_of_a_lock():
    with client.reusing_leases().lock("forked"):
        return client.range(prefix("forked/")).kvs[0].lease

with Client(sys.argv[1], use_grpcio=False) as client:
    while (spare := lease_of_a_lock()) != lease_of_a_lock():
        pass
    if os.fork() == 0:
        sys.exit(lease_of_a_lock() == spare)
    print(os.wait()[1])
"""
    assert python(script, member.endpoint) == "0\n"
