"""Backups, hashes and streamed reads include every acknowledged write."""

import ast
from collections.abc import Callable
from pathlib import Path

import pytest
from google.protobuf.message import Message

import kvstore
from kvstore.server.restore.backup import summary
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult, Status, StreamRequest, Wire
from tests.support.simulated.member_lab import MemberLab

PACKAGE = Path(kvstore.__file__).parent
ROUNDS = 20
TIMEOUT_S = 30.0


class Collected:
    """Reads a stream to its end."""

    def __init__(self) -> None:
        self.messages: list[bytes] = []
        self.status: Status | None = None

    def received(self, message: bytes, sent_state: int) -> None:
        self.messages.append(message)

    def ended(self, status: Status) -> None:
        self.status = status


def stream(lab: MemberLab, machine: Machine, path: str, request: Message) -> list[bytes]:
    """Run a streaming RPC, and return all its messages."""
    collected = Collected()
    wire = Wire(lab.sim, (0.0001, 0.0002))
    call = StreamRequest(wire, machine, f"/etcdserverpb.{path}", collected, message_s=0.0001)
    call.request(request.SerializeToString())
    end = lab.sim.now + TIMEOUT_S
    while collected.status is None and lab.sim.now < end:
        lab.elapse(0.01)
    assert collected.status == Status(0, "")  # type: ignore[arg-type]
    return collected.messages


def put_and_return(lab: MemberLab, leader: Machine, value: bytes) -> int:
    """Put a key, and return its revision as soon as the response arrives."""
    results: list[CallResult] = []
    lab.submit(leader, "KV/Put", rpc_pb2.PutRequest(key=b"k", value=value), results)
    while not results:
        lab.elapse(0.00005)
    (result,) = results
    assert isinstance(result, bytes), result
    return rpc_pb2.PutResponse.FromString(result).header.revision


def backup_revision(lab: MemberLab, machine: Machine, place: Path) -> int:
    """Take a backup, and return the revision that it holds."""
    messages = stream(lab, machine, "Maintenance/Snapshot", rpc_pb2.SnapshotRequest())
    blobs = [rpc_pb2.SnapshotResponse.FromString(message).blob for message in messages]
    path = place / "backup"
    path.write_bytes(b"".join(blobs))
    return summary(path, lambda _: None).revision


def streamed_revision(lab: MemberLab, machine: Machine, _: Path) -> int:
    """Read a key by a stream, and return the revision at which it was written."""
    messages = stream(lab, machine, "KV/RangeStream", rpc_pb2.RangeRequest(key=b"k"))
    whole = rpc_pb2.RangeStreamResponse()
    for message in messages:
        whole.MergeFromString(message)
    return whole.range_response.kvs[0].mod_revision


def hashed_revision(lab: MemberLab, machine: Machine, _: Path) -> int:
    """Hash a member's keyspace, and return the revision that was hashed."""
    request = rpc_pb2.HashKVRequest()
    result = lab.call(machine, "Maintenance/HashKV", request, rpc_pb2.HashKVResponse)
    assert isinstance(result, rpc_pb2.HashKVResponse), result
    return result.hash_revision


RevisionReader = Callable[[MemberLab, Machine, Path], int]


@pytest.mark.parametrize("revision_seen", [backup_revision, streamed_revision, hashed_revision])
@pytest.mark.parametrize("members", [1, 3])
def test_a_read_after_an_acknowledged_put_includes_it_on_every_member(
    revision_seen: RevisionReader, members: int, tmp_path: Path
) -> None:
    lab = MemberLab(members)
    leader = lab.leader()

    for number in range(ROUNDS):
        for machine in lab.machines:
            revision = put_and_return(lab, leader, b"%d" % number)
            assert revision_seen(lab, machine, tmp_path) >= revision, machine.id


def test_a_member_without_a_quorum_still_serves_backups_and_hashes(tmp_path: Path) -> None:
    lab = MemberLab(3)
    follower = lab.follower()
    lab.put(lab.leader(), b"k", b"1")
    lab.elapse(1.0)
    lab.isolate(follower)

    assert backup_revision(lab, follower, tmp_path) == 2
    assert hashed_revision(lab, follower, tmp_path) == 2


@pytest.mark.slow
def test_no_higher_layer_bypasses_the_keyspace() -> None:
    """`machine` lacks the entries that a follower has deferred."""
    sources = [*(PACKAGE / "rpc").rglob("*.py"), *(PACKAGE / "server").rglob("*.py")]
    reached = [
        f"{source.relative_to(PACKAGE)}:{node.lineno}"
        for source in sources
        for node in ast.walk(ast.parse(source.read_text()))
        if isinstance(node, ast.Attribute) and node.attr == "machine"
    ]

    assert sources
    assert reached == [], "use member.keyspace instead"
