"""A member that is not ready redirects retrying clients, and serves requests without a quorum."""

import pytest
from google.protobuf.message import Message

from kvstore.base.errors import Code
from kvstore.base.limits import Limits
from kvstore.rpc.call import StreamMethod, UnaryMethod
from kvstore.rpc.readiness import needs_quorum
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.support.rpc.fake_calls import FakeStreamCall, FakeUnaryCall
from tests.support.simulated.member_lab import ELECTION_S, MemberLab

GO_CLIENT = {"client-api-version": "3.7.0"}
RETRY_ELSEWHERE = (Code.UNAVAILABLE, "there is no connection available")
OK = (0, "")
PUT = rpc_pb2.PutRequest(key=b"k", value=b"new")
STALE_READ = rpc_pb2.RangeRequest(key=b"k", serializable=True)


def begin(
    machine: Machine, path: str, request: Message, metadata: dict[str, str] = GO_CLIENT
) -> FakeUnaryCall:
    call = FakeUnaryCall(metadata)
    method = machine.methods[f"/etcdserverpb.{path}"]
    assert isinstance(method, UnaryMethod)
    method.handle(call, request.SerializeToString())
    return call


def status(lab: MemberLab, machine: Machine, path: str, request: Message) -> object:
    call = begin(machine, path, request)
    lab.elapse(0.1)
    return call.status


def restarted_without_peers() -> tuple[MemberLab, Machine]:
    lab = MemberLab()
    lab.put(lab.leader(), b"k", b"old")
    alone = lab.follower()
    alone.kill()
    lab.isolate(alone)
    alone.restart()
    return lab, alone


@pytest.mark.parametrize(
    ("path", "request_", "expected"),
    [
        ("KV/Put", PUT, RETRY_ELSEWHERE),
        ("KV/Range", rpc_pb2.RangeRequest(key=b"k"), RETRY_ELSEWHERE),
        ("KV/Txn", rpc_pb2.TxnRequest(success=[{"request_put": PUT}]), RETRY_ELSEWHERE),
        ("Lease/LeaseGrant", rpc_pb2.LeaseGrantRequest(TTL=5), RETRY_ELSEWHERE),
        ("Auth/Authenticate", rpc_pb2.AuthenticateRequest(name="a"), RETRY_ELSEWHERE),
        ("Cluster/MemberList", rpc_pb2.MemberListRequest(linearizable=True), RETRY_ELSEWHERE),
        ("KV/Range", STALE_READ, OK),
        ("KV/Txn", rpc_pb2.TxnRequest(success=[{"request_range": STALE_READ}]), OK),
        ("Cluster/MemberList", rpc_pb2.MemberListRequest(), OK),
        ("Lease/LeaseLeases", rpc_pb2.LeaseLeasesRequest(), OK),
        ("Maintenance/Status", rpc_pb2.StatusRequest(), OK),
    ],
)
def test_a_member_restarted_without_peers_refuses_exactly_what_needs_a_quorum(
    path: str, request_: Message, expected: object
) -> None:
    lab, alone = restarted_without_peers()

    assert status(lab, alone, path, request_) == expected


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("Watch/Watch", RETRY_ELSEWHERE),
        ("Lease/LeaseKeepAlive", RETRY_ELSEWHERE),
        ("Maintenance/Snapshot", OK),
    ],
)
def test_an_unready_member_rejects_watches_and_keep_alives_but_serves_backups(
    path: str, expected: object
) -> None:
    lab, alone = restarted_without_peers()
    call, method = FakeStreamCall(GO_CLIENT), alone.methods[f"/etcdserverpb.{path}"]
    assert isinstance(method, StreamMethod)

    method.open(call).message_received(b"")
    lab.elapse(4 * ELECTION_S)

    assert call.status == expected


def test_the_rejection_of_a_stream_is_delayed() -> None:
    """The Go client's `KeepAliveOnce` retries without backoff, and would keep the member busy."""
    lab, alone = restarted_without_peers()
    call, method = FakeStreamCall(GO_CLIENT), alone.methods["/etcdserverpb.Lease/LeaseKeepAlive"]
    assert isinstance(method, StreamMethod)

    method.open(call).message_received(b"")
    lab.elapse(0.99 * alone.node.member.config.request_timeout_s / 100)

    assert call.status is None


def test_a_rejected_write_is_never_applied_and_a_retry_succeeds_with_a_quorum() -> None:
    lab, alone = restarted_without_peers()
    assert status(lab, alone, "KV/Put", PUT) == RETRY_ELSEWHERE

    lab.heal()
    lab.elapse(1.0)

    assert lab.value(alone, b"k") == b"old"
    assert status(lab, alone, "KV/Put", PUT) == OK


def test_a_client_that_might_not_retry_waits_for_the_cluster() -> None:
    lab, alone = restarted_without_peers()
    call = begin(alone, "KV/Put", PUT, {})
    lab.elapse(2.0)

    lab.heal()
    lab.elapse(1.0)

    assert call.status == OK


def test_a_hundred_attempts_last_as_long_as_the_request_timeout() -> None:
    lab, alone = restarted_without_peers()
    call = begin(alone, "KV/Put", PUT)

    lab.elapse(0.99 * alone.node.member.config.request_timeout_s / 100)

    assert call.status is None


def test_a_member_that_receives_a_snapshot_serves_no_stale_read_to_a_retrying_client() -> None:
    lab = MemberLab(3, Limits(wal_segment_bytes=2048, retained_entries=0, snapshot_entries=1))
    leader, behind = lab.leader(), lab.follower()
    lab.value(behind, b"k")
    lab.isolate(behind)
    while leader.journal.first_index <= behind.journal.last_index + 1:
        lab.put(leader, b"k", b"v" * 500)
        lab.elapse(1.0)
    lab.heal()
    while not behind.node.is_receiving_snapshot:
        lab.elapse(0.0002)
    behind.hold_disk(1.0)
    lab.elapse(0.1)

    assert status(lab, behind, "KV/Range", STALE_READ) == RETRY_ELSEWHERE
    assert status(lab, behind, "KV/Put", PUT) == RETRY_ELSEWHERE
    assert status(lab, behind, "Maintenance/Status", rpc_pb2.StatusRequest()) == OK
    lab.elapse(2.0)
    assert status(lab, behind, "KV/Put", PUT) == OK


def test_a_former_leader_whose_disk_hangs_redirects_clients() -> None:
    lab = MemberLab()
    former = lab.leader()
    lab.put(former, b"k", b"old")
    former.hold_disk(60.0)
    begin(former, "KV/Put", PUT)
    lab.elapse(2 * ELECTION_S)

    assert status(lab, former, "KV/Put", PUT) == RETRY_ELSEWHERE


def test_a_leader_that_has_no_space_to_catch_up_serves_serializable_reads() -> None:
    lab = MemberLab(1)
    alone = lab.leader()
    lab.put(alone, b"k", b"old")
    alone.kill()
    alone.restart()
    alone.keyspaces.fill(is_full=True)
    lab.elapse(1.0)
    assert alone.leads

    assert status(lab, alone, "KV/Put", PUT) == RETRY_ELSEWHERE
    assert status(lab, alone, "KV/Range", STALE_READ) == OK


def test_a_malformed_read_is_left_to_its_handler():
    assert not needs_quorum("/etcdserverpb.KV/Range", b"\x0a\x05k")
