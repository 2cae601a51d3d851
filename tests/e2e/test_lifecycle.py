"""Real members stop, lose data and return, and their cluster keeps one history."""

import socket
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from kvstore.client import Client
from kvstore.wire.pb import rpc_pb2, rpc_pb2_grpc
from tests.support.clusters.process import KVSTORED, ClusterProcess, wait_until

pytestmark = [pytest.mark.slow]


def lose_last_write(cluster, damaged):
    """Kill all members after a put, which the logs of `damaged` then lose."""
    for member in damaged:
        member.failpoint("checkpoint_before_save").arm("hold")
    with Client(cluster.endpoints) as client:
        client.put("acknowledged", "v")
    for member in cluster.members:
        assert has_key(member, "acknowledged")
    for member in cluster.members:
        member.kill()
    for member in damaged:
        member.failpoint("checkpoint_before_save").release()
        log = max(member.data_dir.rglob("*.wal"))
        with log.open("r+b") as file:
            file.seek(log.read_bytes().index(b"acknowledged"))
            file.write(bytes(65536))


def has_key(member, key):
    with Client(member.endpoint) as client:
        return client.within(60).get(key) is not None


def test_two_logs_without_their_ends_wait_for_the_intact_one():
    with ClusterProcess(KVSTORED, 3) as cluster:
        intact, *damaged = cluster.members
        lose_last_write(cluster, damaged)
        for member in damaged:
            member.start()
        for member in damaged:
            member.wait_for_log("the log has lost its end")
        assert not any(member.is_healthy() for member in damaged)
        intact.start()
        assert all(has_key(member, "acknowledged") for member in cluster.members)


def test_an_only_voter_without_the_end_of_its_log_stops_until_it_is_forced():
    with ClusterProcess(KVSTORED) as cluster:
        (member,) = cluster.members
        lose_last_write(cluster, [member])
        member.start()
        assert member.wait_for_exit(60) == 1
        assert "starting once with --force-new-cluster" in member.log()
        member.start_with("--force-new-cluster")
        assert not has_key(member, "acknowledged")
        member.kill()
        cluster.start()


def test_a_follower_that_stops_finishes_the_writes_that_it_has_accepted():
    with ClusterProcess(KVSTORED, 3, flags=["--election-timeout=5000"]) as cluster:
        follower = next(m for m in cluster.members if not m.metric("etcd_server_is_leader"))
        with grpc.insecure_channel(follower.endpoint) as channel, ThreadPoolExecutor() as pool:
            others = [member for member in cluster.members if member is not follower]
            kv = rpc_pb2_grpc.KVStub(channel)
            kv.Put(rpc_pb2.PutRequest(key=b"first"))
            for member in others:
                member.pause()
            put = kv.Put.future(rpc_pb2.PutRequest(key=b"k"))
            wait_until(lambda: follower.metric("etcd_server_proposals_pending"), 30, "no put")
            stopped = pool.submit(follower.stop)
            wait_until(lambda: not is_listening(follower), 30, "the port stays open")
            for member in others:
                member.resume()
            assert put.result().header.revision == 3
            assert stopped.result() == 0


def is_listening(member):
    host, port = member.endpoint.split(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0
