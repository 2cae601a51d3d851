"""Real members stop, lose data and return, and their cluster keeps one history."""

import shutil
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from click.testing import CliRunner

from kvstore.base import member_http
from kvstore.base.phase import Phase
from kvstore.cli.doctor import doctor
from kvstore.cli.doctor_findings import label_in
from kvstore.client import Client
from kvstore.wire.pb import rpc_pb2, rpc_pb2_grpc
from tests.support.clusters.process import KVSTORED, ClusterProcess, wait_until
from tests.support.ports import free_ports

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


def test_the_metrics_port_is_served_during_a_repair_and_after_it():
    (port,) = free_ports(1)

    def probe(path):
        return member_http.get(f"http://127.0.0.1:{port}{path}", timeout_s=30)

    with ClusterProcess(KVSTORED, 3) as cluster:
        member, absent, _ = cluster.members
        absent.kill()
        member.kill()
        shutil.rmtree(member.data_dir / "member" / "wal")
        member.start_with(f"--listen-metrics-urls=http://127.0.0.1:{port}", "--log-level=error")
        member.wait_for(lambda: Phase.REPAIRING in member.phases(), "repairing", 60)
        assert probe("/livez").text == "ok\n"
        assert label_in(probe("/metrics").text, "kvstore_member_phase") == "repairing"
        with pytest.raises(OSError, match="503"):
            probe("/readyz")
        absent.start()
        member.wait_for(member.has_served, "ready", 60)
        assert "etcd_server_has_leader 1" in probe("/metrics").text
        assert member.stop() == 0
        assert member.phases()[-2:] == [Phase.STOPPING, Phase.STOPPED]


def test_a_member_without_its_vote_is_shown_as_joining():
    with ClusterProcess(KVSTORED) as cluster, Client(cluster.endpoints) as client:
        client.member_add(cluster.newcomer("second").peer_url)
        endpoints = f"--endpoints={cluster.endpoints[0]}"
        command = [sys.executable, "-m", "kvstore.cli.control", endpoints, "member", "list"]
        listed = subprocess.run(command, capture_output=True, text=True, check=True)
        assert (len(listed.stdout.splitlines()), "is joining" in listed.stderr) == (2, True)
        assert "is joining" in CliRunner().invoke(doctor, [endpoints]).stdout
