"""Records the data and the public surface of a release, for later versions to be tested against.

`python -m tests.compatibility.record` fills the release's directory in `releases/`. Run it once per
release: its output is committed permanently, and IDs and timestamps differ between runs.
"""

import contextlib
import json
import lzma
import shutil
import subprocess
import sys
import tempfile
import threading
from itertools import count
from pathlib import Path
from typing import Any

import grpc

from kvstore.base.errors import RpcError
from kvstore.client import Client, Delete, Get, Put, Txn, Value, Version, prefix
from kvstore.testing import Member, Program, wait_until
from kvstore.wire.pb import auth_pb2, rpc_pb2, rpc_pb2_grpc
from kvstore_bench.drivers import Endpoint, own_client
from kvstore_bench.workload import call_of
from tests.compatibility import embedded, stored, test_backups
from tests.compatibility.contents import contents, login, opened
from tests.compatibility.released import RELEASED, Release, released
from tests.support.readme import RELEASES, blocks

PASSWORDS = {"root": "of root", "ada": "pässword", "bob": ""}
"""The passwords of the users in the stored data; bob has none, and needs a certificate."""
_LONG = "long/" + "x" * 600
_FOR_YEARS_S = 1_000_000_000
_LATE_WRITES = 100
_BATCHED_WRITES = 20
_SENT_BYTES = 100_000
"""Version 0.1.0 cannot send a snapshot of 1 MiB or more."""
_CHAOS_MINUTES = 0.3
_QUICK_TRIMS = ("--snapshot-count=100", "--snapshot-catchup-entries=10")


def main() -> None:
    release = released()
    folder = RELEASES / RELEASED
    if folder.exists():
        sys.exit(f"{folder} is there already: what a release has written is kept as it is")
    with tempfile.TemporaryDirectory(prefix="kvstore-record-") as directory:
        scratch, new = Path(directory), Path(directory) / "new"
        new.mkdir()
        found = {
            "stopped": _stopped(scratch, release, new),
            "killed": _killed(scratch, release.program, new),
            "cluster": _cluster(scratch, release.program, new),
        }
        written = json.dumps(found).encode()
        (new / "contents.json.xz").write_bytes(lzma.compress(written, preset=9))
        _continuous_backup(scratch, release.program, new)
        _embedded(scratch, release, new)
        _history(scratch, release, new)
        _examples(release, new)
        surface = [str(release.python), str(Path(__file__).with_name("surface.py"))]
        described = subprocess.run(
            surface, stdout=subprocess.PIPE, env=release.environment, check=True
        )
        (new / "surface.json.xz").write_bytes(lzma.compress(described.stdout, preset=9))
        shutil.copytree(new, folder)


# --- the stores


def _stopped(scratch: Path, release: Release, folder: Path) -> dict[str, Any]:
    """Record a stopped member and its backup, with every kind of data and an alarm."""
    with stored.alone(scratch / "stopped", release.program) as member:
        with member.client() as client, opened(member.endpoint) as channel:
            past = _fill(client)
            _add_users(channel)
            _raise_alarm(channel)
            found = contents(channel, past=past)
            backup = scratch / "backup.kvstore"
            backup.write_bytes(b"".join(blob for blob, _ in client.snapshot()))
        (folder / "backup.kvstore.xz").write_bytes(lzma.compress(backup.read_bytes(), preset=9))
        assert member.stop() == 0
        stored.pack([member], folder / "stopped.tar.xz")
    return {"contents": found}


def _killed(scratch: Path, program: Program, folder: Path) -> dict[str, Any]:
    """Record a member that was killed during writes, with authentication enabled."""
    with stored.alone(scratch / "killed", program) as member:
        with member.client() as client, opened(member.endpoint) as channel:
            past = _fill(client)
            rpc_pb2_grpc.MaintenanceStub(channel).Defragment(rpc_pb2.DefragmentRequest())
            _add_users(channel)
            rpc_pb2_grpc.AuthStub(channel).AuthEnable(rpc_pb2.AuthEnableRequest())
            root = login(channel, "root", PASSWORDS["root"])
            found = contents(channel, past=past, metadata=root)
        user = ("root", PASSWORDS["root"])
        acknowledged = _killed_while_it_writes(member, user)
        stored.pack([member], folder / "killed.tar.xz")
    return {"contents": found, "acknowledged": acknowledged}


def _cluster(scratch: Path, program: Program, folder: Path) -> dict[str, Any]:
    """Record three members and a learner that received a snapshot: two stopped, two killed."""
    with stored.together(scratch / "cluster", program, *_QUICK_TRIMS) as members:
        *voters, learner = members.values()
        for member in voters:
            member.start()
        for member in voters:
            member.wait_until_healthy()
        with Client([member.endpoint for member in voters]) as client:
            past = _fill(client, large_bytes=_SENT_BYTES)
            with opened(voters[0].endpoint) as channel:
                wait_until(lambda: _is_added(channel, learner), what="the members to be well")
                learner.start()
                learner.wait_until_ready()
                found = contents(channel, past=past)
            acknowledged = _write_concurrently(voters[1]) | {"last": "before the end"}
            last = client.put("last", "before the end").header.revision
        for member in members.values():
            _wait_for_revision(member, last)
        for member in (voters[0], learner):
            assert member.stop() == 0
        for member in voters[1:]:
            member.kill()
        stored.pack(members.values(), folder / "cluster.tar.xz")
    return {"contents": found, "acknowledged": acknowledged}


def _write_concurrently(member: Member) -> dict[str, str]:
    """Leave batched puts and transactions in the log, since they have their own encodings."""
    puts = [
        rpc_pb2.PutRequest(key=f"last/{number}".encode(), value=f"{number} in a batch".encode())
        for number in range(2 * _BATCHED_WRITES)
    ]
    creations = [
        rpc_pb2.TxnRequest(
            compare=[rpc_pb2.Compare(key=put.key, target=rpc_pb2.Compare.MOD, mod_revision=0)],
            success=[rpc_pb2.RequestOp(request_put=put)],
        )
        for put in puts[_BATCHED_WRITES:]
    ]
    for requests in (puts[:_BATCHED_WRITES], creations):
        own_client.send_all(Endpoint(member.endpoint), map(call_of, requests), _BATCHED_WRITES)
    return {put.key.decode(): put.value.decode() for put in puts}


def _killed_while_it_writes(member: Member, user: tuple[str, str]) -> dict[str, str]:
    """Put until the member is killed; return the acknowledged writes."""
    acknowledged: dict[str, str] = {}

    def write() -> None:
        with (
            contextlib.suppress(RpcError),
            Client(member.endpoint, user=user[0], password=user[1]) as client,
        ):
            for number in count():
                client.put(f"late/{number}", f"{number} of many")
                acknowledged[f"late/{number}"] = f"{number} of many"

    writer = threading.Thread(target=write)
    writer.start()
    wait_until(lambda: len(acknowledged) >= _LATE_WRITES, what="writes")
    member.kill()
    writer.join()
    return acknowledged


def _is_added(channel: grpc.Channel, learner: Member) -> bool:
    """Try to add the learner; return False if the cluster is not healthy yet."""
    urls = [f"http://{stored.PEERS[learner.name]}"]
    try:
        rpc_pb2_grpc.ClusterStub(channel).MemberAdd(
            rpc_pb2.MemberAddRequest(peerURLs=urls, isLearner=True)
        )
    except grpc.RpcError as refusal:
        if refusal.details() != "etcdserver: unhealthy cluster":
            raise
        return False
    return True


def _wait_for_revision(member: Member, revision: int) -> None:
    def has_it() -> bool:
        status = member.status()
        return status is not None and status.header.revision >= revision

    wait_until(has_it, what=f"{member.name} to have revision {revision}")


# --- their contents


def _fill(client: Client, *, large_bytes: int = 1_200_000) -> int:
    """Write every kind of data; return a past revision that is not compacted."""
    for round_ in range(4):
        for number in range(30):
            client.put(f"app/{number}", f"{number} in round {round_}")
    middle = client.put("app/0", "the last value before the compaction").header.revision
    client.delete(prefix("app/1"))
    client.compact(middle - 30, physical=True)
    for start in range(0, 500, 100):  # enough for trees of several levels
        numbers = range(start, start + 100)
        client.txn(success=[Put(f"many/{number}", f"{number} " * 20) for number in numbers])
    client.put(b"\x00\xff\xfe", b"\x00bytes\xff")
    client.put("empty", "")
    client.put("größe/ü", "größer")
    for number in range(5):  # too long for LMDB keys, with a long common prefix
        client.put(f"{_LONG}{number}", f"long {number}")
    client.put(f"{_LONG}1", "long 1 again")
    client.delete(f"{_LONG}2")
    client.put("large", ("so many bytes; " * 100_000)[:large_bytes])
    client.txn(
        compare=[Version("txn/a") == 0],
        success=[
            Put("txn/a", "1"),
            Put("txn/b", "2"),
            Delete("app/2"),
            Txn([Value("txn/a") == "1"], [Put("txn/c", "3")], [Get("txn/a")]),
        ],
    )
    past = client.put("app/1", "back again").header.revision
    lease = client.grant(_FOR_YEARS_S, lease_id=4712).lease_id
    client.put("leased/a", "1", lease=lease)
    client.put(f"{_LONG}leased", "2", lease=lease)
    client.put("leased/b", "1", lease=lease)
    client.put("leased/b", "no lease any more")
    client.grant(_FOR_YEARS_S)  # with a server-assigned ID
    client.revoke(client.grant(_FOR_YEARS_S, lease_id=4713).lease_id)
    client.delete("empty")
    return past


def _add_users(channel: grpc.Channel) -> None:
    auth = rpc_pb2_grpc.AuthStub(channel)
    for name, password in PASSWORDS.items():
        options = auth_pb2.UserAddOptions(no_password=not password)
        auth.UserAdd(rpc_pb2.AuthUserAddRequest(name=name, password=password, options=options))
    auth.RoleAdd(rpc_pb2.AuthRoleAddRequest(name="reader"))
    for kind, key, end in (
        (auth_pb2.Permission.READ, b"app/", b"app0"),
        (auth_pb2.Permission.READWRITE, b"txn/a", b""),
    ):
        permission = auth_pb2.Permission(permType=kind, key=key, range_end=end)
        auth.RoleGrantPermission(
            rpc_pb2.AuthRoleGrantPermissionRequest(name="reader", perm=permission)
        )
    for name, role in (("root", "root"), ("ada", "reader"), ("bob", "reader")):
        auth.UserGrantRole(rpc_pb2.AuthUserGrantRoleRequest(user=name, role=role))


def _raise_alarm(channel: grpc.Channel) -> None:
    maintenance = rpc_pb2_grpc.MaintenanceStub(channel)
    own = maintenance.Status(rpc_pb2.StatusRequest()).header.member_id
    maintenance.Alarm(
        rpc_pb2.AlarmRequest(
            action=rpc_pb2.AlarmRequest.ACTIVATE, memberID=own, alarm=rpc_pb2.NOSPACE
        )
    )


# --- other recordings


def _continuous_backup(scratch: Path, program: Program, folder: Path) -> None:
    directory = scratch / "continuous"
    directory.mkdir()
    test_backups.record(folder / test_backups.SAMPLE, directory, program)


def _embedded(scratch: Path, release: Release, folder: Path) -> None:
    directory = scratch / "embedded"
    with stored.fixed_addresses():
        command = [release.python, embedded.__file__, directory]
        subprocess.run(command, env=release.environment, check=True)
    stored.pack_paths({path.name: path for path in directory.iterdir()}, folder / embedded.SAMPLE)


def _history(scratch: Path, release: Release, folder: Path) -> None:
    """Record a history with the release's chaos run, which its own checker must accept."""
    out = scratch / "chaos"
    options = ["--seed=1", f"--minutes={_CHAOS_MINUTES}", "--fault=kill", "--fault=pause"]
    subprocess.run(
        [release.command("kvstore"), "chaos", "run", *options, f"--out={out}"],
        env={**release.environment, "PATH": "/usr/bin:/bin"},
        cwd=scratch,
        check=True,
    )
    recorded = (out / "history.jsonl").read_bytes()
    (folder / "history.jsonl.xz").write_bytes(lzma.compress(recorded, preset=9))


def _examples(release: Release, folder: Path) -> None:
    """Save the code examples of the release's documentation, which users may have copied."""
    pages = [release.tree / "README.md", *sorted((release.tree / "docs").rglob("*.md"))]
    found = {str(page.relative_to(release.tree)): blocks(page) for page in pages}
    written = json.dumps({name: examples for name, examples in found.items() if examples})
    (folder / "examples.json.xz").write_bytes(lzma.compress(written.encode(), preset=9))


if __name__ == "__main__":
    main()
