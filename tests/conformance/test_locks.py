"""Runs the same Lock and Election scenarios on etcd and on our server."""

import queue
import threading
from collections.abc import Callable

import pytest
from google.protobuf.message import Message

from kvstore.wire.pb import rpc_pb2, v3election_pb2, v3lock_pb2
from tests.support.clients.any_rpc import AnyRpc, CallResult
from tests.support.clusters.process import ClusterProcess, Program

pytestmark = [pytest.mark.etcd, pytest.mark.slow]

LOCK, ELECTION = "/v3lockpb.Lock/", "/v3electionpb.Election/"
LONG, SHORT = 0x101, 0x102
Seen = list[tuple[str, object]]


class Recorder:
    """Makes calls to one server and records their outcomes in order."""

    def __init__(self, endpoint: str) -> None:
        self.rpc = AnyRpc(endpoint)
        self.seen: Seen = []

    def call(self, path: str, request: Message) -> CallResult:
        response = self.rpc.call(path, request)
        self.record(path, response)
        return response

    def record(self, what: str, response: CallResult) -> None:
        shown: object = response.decision
        if response.message is not None:
            message = type(response.message)()
            message.CopyFrom(response.message)
            header = message.header  # type: ignore[attr-defined]
            for field in ("cluster_id", "member_id", "raft_term"):
                header.ClearField(field)
            shown = str(message)
        self.seen.append((what, shown))

    def in_background(self, path: str, request: Message) -> "queue.SimpleQueue[CallResult]":
        responses: queue.SimpleQueue[CallResult] = queue.SimpleQueue()
        threading.Thread(
            target=lambda: responses.put(self.rpc.call(path, request)), daemon=True
        ).start()
        return responses

    def keys(self, prefix: bytes) -> int:
        request = rpc_pb2.RangeRequest(key=prefix, range_end=prefix + b"\xff", count_only=True)
        response = self.rpc.call("/etcdserverpb.KV/Range", request)
        assert isinstance(response.message, rpc_pb2.RangeResponse)
        return response.message.count

    def wait_for_keys(self, prefix: bytes, count: int) -> None:
        while self.keys(prefix) != count:
            pass


def locks(recorder: Recorder) -> None:
    for lease in (LONG, SHORT):
        recorder.call(
            "/etcdserverpb.Lease/LeaseGrant", rpc_pb2.LeaseGrantRequest(ID=lease, TTL=600)
        )
    mine = v3lock_pb2.LockRequest(name=b"l", lease=LONG)
    recorder.call(LOCK + "Lock", mine)
    recorder.call(LOCK + "Lock", mine)  # the lease holds it already
    waiting = recorder.in_background(LOCK + "Lock", v3lock_pb2.LockRequest(name=b"l", lease=SHORT))
    recorder.wait_for_keys(b"l/", 2)
    recorder.call(LOCK + "Unlock", v3lock_pb2.UnlockRequest(key=b"l/101"))
    recorder.record("waited", waiting.get(timeout=20))
    recorder.call(LOCK + "Unlock", v3lock_pb2.UnlockRequest(key=b"not there"))
    recorder.call(LOCK + "Unlock", v3lock_pb2.UnlockRequest())
    recorder.call(LOCK + "Lock", v3lock_pb2.LockRequest(name=b"l", lease=999))
    recorder.call(LOCK + "Lock", v3lock_pb2.LockRequest(lease=LONG))  # no name


def lost_leases(recorder: Recorder) -> None:
    """A waiter whose lease is gone does not get the lock when it reaches the front."""
    waiting = recorder.in_background(LOCK + "Lock", v3lock_pb2.LockRequest(name=b"l", lease=LONG))
    recorder.wait_for_keys(b"l/", 2)
    recorder.call("/etcdserverpb.Lease/LeaseRevoke", rpc_pb2.LeaseRevokeRequest(ID=LONG))
    recorder.call(LOCK + "Unlock", v3lock_pb2.UnlockRequest(key=b"l/102"))
    recorder.record("lost", waiting.get(timeout=20))


def elections(recorder: Recorder) -> None:
    for lease in (0x201, 0x202):
        recorder.call(
            "/etcdserverpb.Lease/LeaseGrant", rpc_pb2.LeaseGrantRequest(ID=lease, TTL=600)
        )
    name = v3election_pb2.LeaderRequest(name=b"e")
    recorder.call(ELECTION + "Leader", name)
    campaign = v3election_pb2.CampaignRequest(name=b"e", lease=0x201, value=b"one")
    won = recorder.call(ELECTION + "Campaign", campaign).message
    assert isinstance(won, v3election_pb2.CampaignResponse)
    recorder.call(ELECTION + "Leader", name)
    again = v3election_pb2.CampaignRequest(name=b"e", lease=0x201, value=b"another")
    recorder.call(ELECTION + "Campaign", again)
    recorder.call(ELECTION + "Leader", name)
    proclaim = v3election_pb2.ProclaimRequest(leader=won.leader, value=b"two")
    recorder.call(ELECTION + "Proclaim", proclaim)
    stale = v3election_pb2.ProclaimRequest(leader=won.leader, value=b"three")
    stale.leader.rev = 1
    recorder.call(ELECTION + "Proclaim", stale)
    recorder.call(ELECTION + "Proclaim", v3election_pb2.ProclaimRequest())
    recorder.call(ELECTION + "Resign", v3election_pb2.ResignRequest())
    second = v3election_pb2.CampaignRequest(name=b"e", lease=0x202, value=b"second")
    waiting = recorder.in_background(ELECTION + "Campaign", second)
    recorder.wait_for_keys(b"e/", 2)
    recorder.call(ELECTION + "Resign", v3election_pb2.ResignRequest(leader=won.leader))
    recorder.record("campaigned", waiting.get(timeout=20))
    recorder.call(ELECTION + "Resign", v3election_pb2.ResignRequest(leader=won.leader))
    recorder.call(ELECTION + "Leader", name)


def observers(recorder: Recorder) -> None:
    """Observe a leader, its proclamations, its resignation and its successor, step by step."""
    responses = recorder.rpc.stream(ELECTION + "Observe", v3election_pb2.LeaderRequest(name=b"o"))
    try:
        for lease in (0x301, 0x302):
            grant = rpc_pb2.LeaseGrantRequest(ID=lease, TTL=600)
            recorder.call("/etcdserverpb.Lease/LeaseGrant", grant)
        first = v3election_pb2.CampaignRequest(name=b"o", lease=0x301, value=b"one")
        won = recorder.rpc.call(ELECTION + "Campaign", first).message
        assert isinstance(won, v3election_pb2.CampaignResponse)
        recorder.record("observed", CallResult("OK", "", next(responses)))
        proclaim = v3election_pb2.ProclaimRequest(leader=won.leader, value=b"two")
        recorder.rpc.call(ELECTION + "Proclaim", proclaim)
        recorder.record("observed", CallResult("OK", "", next(responses)))
        second = v3election_pb2.CampaignRequest(name=b"o", lease=0x302, value=b"next")
        waiting = recorder.in_background(ELECTION + "Campaign", second)
        recorder.wait_for_keys(b"o/", 2)
        recorder.rpc.call(ELECTION + "Resign", v3election_pb2.ResignRequest(leader=won.leader))
        waiting.get(timeout=20)
        recorder.record("observed", CallResult("OK", "", next(responses)))
    finally:
        responses.close()


def abandoned(recorder: Recorder) -> None:
    """A waiter that gives up leaves no key behind."""
    for path, request in (
        (LOCK + "Lock", v3lock_pb2.LockRequest(name=b"a", lease=0x401)),
        (ELECTION + "Campaign", v3election_pb2.CampaignRequest(name=b"a", lease=0x401)),
    ):
        for lease in (0x400, 0x401):
            grant = rpc_pb2.LeaseGrantRequest(ID=lease, TTL=600)
            recorder.call("/etcdserverpb.Lease/LeaseGrant", grant)
        recorder.call(LOCK + "Lock", v3lock_pb2.LockRequest(name=b"a", lease=0x400))
        response = recorder.rpc.call(path, request, timeout_s=1.0)
        assert response.code in (
            "DEADLINE_EXCEEDED",
            "UNKNOWN",
        )  # depends on which side times out first
        recorder.wait_for_keys(b"a/", 1)
        recorder.call(LOCK + "Unlock", v3lock_pb2.UnlockRequest(key=b"a/400"))


CONVERSATIONS: tuple[Callable[[Recorder], None], ...] = (
    locks,
    lost_leases,
    elections,
    observers,
    abandoned,
)


def test_locks_and_elections_match_etcd(reference_etcd: Program, candidate: Program) -> None:
    seen = []
    for program in (reference_etcd, candidate):
        with ClusterProcess(program) as cluster:
            recorder = Recorder(cluster.endpoints[0])
            for conversation in CONVERSATIONS:
                conversation(recorder)
            recorder.rpc.close()
            seen.append(recorder.seen)

    assert seen[1] == seen[0]
