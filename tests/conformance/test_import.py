"""A cluster restored from an etcd backup gives the same responses as the original etcd."""

import contextlib
import random
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
from google.protobuf.message import Message

from kvstore.apply.snapshot import CorruptSnapshot
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.server.restore.etcd_backup import fill_from_etcd
from kvstore.wire.pb import auth_pb2, rpc_pb2
from tests.support.clients.any_rpc import AnyRpc, Metadata
from tests.support.clusters.etcd import etcd_tool, real_etcd
from tests.support.clusters.process import KVSTORED, ClusterProcess
from tests.support.tools.commands import ctl

pytestmark = [pytest.mark.slow]

KEYS = [b"a", b"a\x00", b"b/1", b"b/2", b"\xff\xfe", b"k" * 480, b"k" * 2000]
VALUES = [b"", b"v", b"x" * 900, b"y" * 70_000]
"""The last one needs overflow pages."""
LEASES = [7, 2**62]
CHANGES = 300


def requests_for(revision: int, compacted: int) -> Iterator[tuple[str, Message]]:
    """Yield requests that cover everything in a backup."""
    everything = {"key": b"\0", "range_end": b"\0"}
    for at in (compacted, compacted + 1, (compacted + revision) // 2, revision - 1, revision):
        yield "KV/Range", rpc_pb2.RangeRequest(**everything, revision=at)
    yield "KV/Range", rpc_pb2.RangeRequest(**everything, revision=compacted - 1)
    yield "Maintenance/HashKV", rpc_pb2.HashKVRequest(revision=revision)
    yield "Lease/LeaseLeases", rpc_pb2.LeaseLeasesRequest()
    for number in LEASES:
        yield "Lease/LeaseTimeToLive", rpc_pb2.LeaseTimeToLiveRequest(ID=number, keys=True)
    yield "Auth/AuthStatus", rpc_pb2.AuthStatusRequest()
    yield "Auth/UserList", rpc_pb2.AuthUserListRequest()
    yield "Auth/UserGet", rpc_pb2.AuthUserGetRequest(name="reader")
    yield "Auth/RoleList", rpc_pb2.AuthRoleListRequest()
    yield "Auth/RoleGet", rpc_pb2.AuthRoleGetRequest(role="readers")


def responses_of(rpc: AnyRpc, revision: int, compacted: int, who: Metadata) -> dict[str, object]:
    """Return this server's responses, without its identity and the remaining lease times."""
    found: dict[str, object] = {}
    for path, question in requests_for(revision, compacted):
        response = rpc.call(f"/etcdserverpb.{path}", question, who)
        message = response.message
        if message is not None:
            message.ClearField("header")
            if isinstance(message, rpc_pb2.LeaseTimeToLiveResponse):
                message.TTL = 0
            if isinstance(message, rpc_pb2.HashKVResponse):
                message.hash_revision = 0  # added in 3.6
        found[f"{path} {question}"] = (response.code, response.text, message)
    return found


def call(rpc: AnyRpc, path: str, request: Message, who: Metadata = ()) -> Message:
    response = rpc.call(f"/etcdserverpb.{path}", request, who)
    assert response.code == "OK", (path, response)
    assert response.message is not None
    return response.message


def write_history(rpc: AnyRpc) -> tuple[int, int]:
    """Put, delete and compact; return the current and the compacted revision."""
    rng = random.Random(5)
    # Leases are listed by expiry. With equal TTLs, a restored etcd lists them in any order.
    for at, number in enumerate(LEASES):
        call(rpc, "Lease/LeaseGrant", rpc_pb2.LeaseGrantRequest(ID=number, TTL=100_000 + 1000 * at))
    revision = compacted = 0
    for step in range(CHANGES):
        request = rpc_pb2.TxnRequest()
        for key in rng.sample(KEYS, rng.randint(1, 3)):
            operation = request.success.add()
            if rng.random() < 0.3:
                operation.request_delete_range.key = key
            else:
                put = operation.request_put
                put.key, put.value = key, rng.choice(VALUES)
                put.lease = rng.choice([0, 0, *LEASES])
        response = call(rpc, "KV/Txn", request)
        assert isinstance(response, rpc_pb2.TxnResponse)
        revision = response.header.revision
        if step in {CHANGES // 3, CHANGES // 2}:
            compacted = revision - 10
            compaction = rpc_pb2.CompactionRequest(revision=compacted, physical=True)
            call(rpc, "KV/Compact", compaction)
    return revision, compacted


def protect(rpc: AnyRpc) -> Metadata:
    """Enable authentication; return root's metadata."""
    granted = auth_pb2.Permission(permType=auth_pb2.Permission.READ, key=b"b", range_end=b"c")
    call(rpc, "Auth/RoleAdd", rpc_pb2.AuthRoleAddRequest(name="readers"))
    permission = rpc_pb2.AuthRoleGrantPermissionRequest(name="readers", perm=granted)
    call(rpc, "Auth/RoleGrantPermission", permission)
    for user, role in (("root", "root"), ("reader", "readers")):
        call(rpc, "Auth/UserAdd", rpc_pb2.AuthUserAddRequest(name=user, password="pw"))
        call(rpc, "Auth/UserGrantRole", rpc_pb2.AuthUserGrantRoleRequest(user=user, role=role))
    call(rpc, "Auth/AuthEnable", rpc_pb2.AuthEnableRequest())
    return token(rpc)


def token(rpc: AnyRpc) -> Metadata:
    request = rpc_pb2.AuthenticateRequest(name="root", password="pw")
    response = call(rpc, "Auth/Authenticate", request)
    assert isinstance(response, rpc_pb2.AuthenticateResponse)
    return (("token", response.token),)


class World(NamedTuple):
    """An etcd backup, and the responses of the etcd that made it."""

    backup: Path
    revision: int
    compacted: int
    expected: dict[str, object]
    keys: int


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> World:
    backup = tmp_path_factory.mktemp("etcd") / "backup.db"
    with real_etcd() as etcd:
        endpoint = etcd.members[0].endpoint
        rpc = AnyRpc(endpoint)
        revision, compacted = write_history(rpc)
        root = protect(rpc)
        expected = responses_of(rpc, revision, compacted, root)
        everything = rpc_pb2.RangeRequest(key=b"\0", range_end=b"\0", count_only=True)
        counted = call(rpc, "KV/Range", everything, root)
        assert isinstance(counted, rpc_pb2.RangeResponse)
        rpc.close()
        ctl("--endpoints", endpoint, "--user", "root:pw", "snapshot", "save", str(backup))
    return World(backup, revision, compacted, expected, counted.count)


def test_an_etcd_backup_restores_to_a_cluster_with_the_same_history(
    world: World, tmp_path: Path
) -> None:
    ours = ClusterProcess(KVSTORED, 3)
    initial_cluster = ",".join(f"{member.name}={member.peer_url}" for member in ours.members)
    for member in ours.members:
        ctl(
            "snapshot", "restore", str(world.backup), "--data-dir", str(member.data_dir),
            "--name", member.name, "--initial-cluster", initial_cluster,
            "--initial-cluster-token", ours.directory.name,
            "--initial-advertise-peer-urls", member.peer_url,
        )  # fmt: skip
    with ours:
        for number, member in enumerate(ours.members, start=1):
            rpc = AnyRpc(member.endpoint)
            root = token(rpc)
            assert responses_of(rpc, world.revision, world.compacted, root) == world.expected
            put = rpc_pb2.PutRequest(key=b"after", value=b"")
            response = call(rpc, "KV/Put", put, root)
            assert isinstance(response, rpc_pb2.PutResponse)
            assert response.header.revision == world.revision + number
            rpc.close()


def test_the_status_of_an_etcd_backup_matches_etcdutl(world: World) -> None:
    theirs = subprocess.run(
        [etcd_tool("etcdutl"), "snapshot", "status", str(world.backup)],
        capture_output=True, text=True, check=True,
    )  # fmt: skip
    ours = ctl("snapshot", "status", str(world.backup))
    assert ours.strip() == theirs.stdout.strip()
    assert int(ours.split(", ")[2]) == world.keys


@pytest.mark.parametrize("seed", [569, 833, *range(20)])
def test_a_damaged_etcd_backup_is_rejected_or_read(world: World, tmp_path: Path, seed: int) -> None:
    """Whatever the damage, reading finishes quickly and raises only our own error."""
    rng = random.Random(seed)
    content = bytearray(world.backup.read_bytes())
    for _ in range(rng.choice([1, 10, 1000])):
        content[rng.randrange(len(content))] = rng.randrange(256)
    damaged = tmp_path / "damaged.db"
    damaged.write_bytes(content[: rng.choice([len(content), rng.randrange(1, len(content))])])
    with contextlib.suppress(CorruptSnapshot):
        fill_from_etcd(damaged, MemoryBackend(), lambda _: None)
