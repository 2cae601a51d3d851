"""Data stored by released versions opens completely, and accepts new writes."""

import json
import lzma
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import grpc
import pytest

from kvstore.base.cluster_version import CHECKSUMS, NEWEST_VERSION
from kvstore.check import Verdict, check, read_history
from kvstore.client import Client, PermissionDenied, Put, RequestRefused, Value, prefix
from kvstore.testing import Member, wait_until
from kvstore.wire.pb import rpc_pb2, rpc_pb2_grpc
from tests.compatibility import embedded, stored
from tests.compatibility.contents import Contents, Metadata, contents, login, opened
from tests.compatibility.record import PASSWORDS
from tests.compatibility.released import CLUSTER_VERSIONS
from tests.support.readme import RELEASES
from tests.support.tools.commands import ctl

pytestmark = pytest.mark.slow

Stored = Mapping[str, Any]
ROOT = ("root", PASSWORDS["root"])


@pytest.fixture(params=sorted(RELEASES.iterdir()), ids=lambda release: release.name)
def release(request: pytest.FixtureRequest) -> Path:
    """The directory of one release's recordings."""
    return request.param


@pytest.fixture
def expected(release: Path) -> Mapping[str, Stored]:
    """The contents that the release reported, by store."""
    found: Mapping[str, Stored] = json.loads(
        lzma.decompress((release / "contents.json.xz").read_bytes())
    )
    return found


def test_a_member_that_was_stopped_has_everything(
    release: Path, expected: Mapping[str, Stored], tmp_path: Path
) -> None:
    stored.unpack(release / "stopped.tar.xz", tmp_path)

    with stored.alone(tmp_path / "member", data=tmp_path / "m1") as member:
        with opened(member.endpoint) as channel:
            assert contents_as(expected["stopped"], channel) == expected["stopped"]["contents"]
            raise_version(member, CLUSTER_VERSIONS[release.name])
            assert contents_as(expected["stopped"], channel) == expected["stopped"]["contents"]
            disarm(member)
            rpc_pb2_grpc.AuthStub(channel).AuthEnable(rpc_pb2.AuthEnableRequest())
        check_logins(member)
        check_writes(member, ROOT)
        assert member.stop() == 0
        member.start()  # now on data that this version has written
        member.wait_until_healthy()
        check_writes(member, ROOT)


def test_a_member_that_was_killed_has_every_write_that_it_acknowledged(
    release: Path, expected: Mapping[str, Stored], tmp_path: Path
) -> None:
    stored.unpack(release / "killed.tar.xz", tmp_path)
    before, late = expected["killed"]["contents"], expected["killed"]["acknowledged"]

    with stored.alone(tmp_path / "member", data=tmp_path / "m1") as member:
        with as_user(member, ROOT) as client, opened(member.endpoint) as channel:
            found = contents_as(expected["killed"], channel, login(channel, *ROOT))
            assert without_late(found) == without_late(before)
            assert client.hash_kv(before["revision"]).hash == before["hash"]
            kept = {kv.key.decode(): kv.value.decode() for kv in client.range(prefix("late/")).kvs}
            assert late.items() <= kept.items()
        check_logins(member)
        check_writes(member, ROOT)


def test_a_cluster_restarts_with_its_learner(
    release: Path, expected: Mapping[str, Stored], tmp_path: Path
) -> None:
    stored.unpack(release / "cluster.tar.xz", tmp_path)
    before, late = expected["cluster"]["contents"], expected["cluster"]["acknowledged"]

    with stored.together(tmp_path / "members") as members:
        for name, member in members.items():
            stored.give(member, tmp_path / name)
            member.start()
        *voters, learner = members.values()
        for member in voters:
            member.wait_until_healthy()
            with member.client() as client, opened(member.endpoint) as channel:
                found = contents_as(expected["cluster"], channel)
                assert without_late(found) == without_late(before)
                assert client.hash_kv(before["revision"]).hash == before["hash"]
                for key, value in late.items():
                    assert client.get(key).value == value.encode()  # type: ignore[union-attr]
        wait_until(lambda: is_promoted(voters[0], learner), what="the learner to be promoted")
        for member in members.values():
            check_writes(member)


def test_a_backup_restores_everything(
    release: Path, expected: Mapping[str, Stored], tmp_path: Path
) -> None:
    backup, data = tmp_path / "backup", tmp_path / "data"
    backup.write_bytes(lzma.decompress((release / "backup.kvstore.xz").read_bytes()))

    ctl("snapshot", "restore", str(backup), "--data-dir", str(data), *stored.RESTORED)

    with stored.alone(tmp_path / "member", data=data) as member:
        with opened(member.endpoint) as channel:
            found = contents_as(expected["stopped"], channel)
            disarm(member)
        assert found == expected["stopped"]["contents"] | {"alarms": found["alarms"]}
        check_writes(member)


@pytest.mark.parametrize("kind", [embedded.lone, embedded.clustered])
@pytest.mark.parametrize(
    "sample", sorted(RELEASES.glob(f"*/{embedded.SAMPLE}")), ids=lambda file: file.parent.name
)
def test_embedded_nodes_keep_their_roles_limits_authors_and_recipes(sample, kind, tmp_path) -> None:
    stored.unpack(sample, tmp_path)
    before = json.loads((tmp_path / f"{kind.__name__}.json").read_text())

    with stored.fixed_addresses(), kind(tmp_path) as nodes:
        for node in nodes:
            assert embedded.contents(node.client) == before
        with embedded.as_ada(nodes[-1]) as ada:
            assert ada.counter("app/starts").add() == before["counter"] + 1
            with ada.queue("app/jobs").get(timeout=60) as job:
                assert job.value == b"first"
            with pytest.raises(PermissionDenied):
                ada.put("other", "from ada")


def test_a_recorded_history_still_passes_the_checker(release: Path) -> None:
    lines = lzma.decompress((release / "history.jsonl.xz").read_bytes()).decode().splitlines()

    report = check(read_history(lines))

    assert report.verdict is Verdict.HOLDS, report.text


# --- helpers


def contents_as(before: Stored, channel: grpc.Channel, user: Metadata = ()) -> Contents:
    """Return a member's contents, with the same past revision as in the recording."""
    return contents(channel, past=before["contents"]["keys then"][0], metadata=user)


def without_late(found: Contents) -> Contents:
    """Omit the keys that were written after the contents were recorded."""
    late = tuple(word.encode().hex() for word in ("late/", "last"))
    keys = [key for key in found["keys"] if not key.startswith(late)]
    return {**found, "keys": keys, "revision": 0, "hash": 0}


def raise_version(member: Member, stored_version: int) -> None:
    """Raise the cluster version, which an upgrade has left as it was, and gain checksums."""
    command = (f"--endpoints={member.endpoint}", "cluster-version")
    assert f"cluster version {stored_version}\n" in ctl(*command, "status")
    if stored_version == NEWEST_VERSION:
        return
    wait_until(lambda: "rises to" in ctl(*command, "status"), what="the member to publish")
    assert f"cluster version {NEWEST_VERSION}\n" in ctl(*command, "raise")
    if stored_version < CHECKSUMS:
        wait_until(lambda: "the keyspace has checksums now" in member.log(), what="the conversion")


def disarm(member: Member) -> None:
    """Disarm the alarm in the stored data."""
    with member.client() as client:
        (alarm,) = client.alarms()
        client.disarm(alarm)


def is_promoted(voter: Member, learner: Member) -> bool:
    """Try to promote the learner; return False if it has not caught up yet."""
    with voter.client() as client, opened(voter.endpoint) as channel:
        found = next(each for each in client.member_list() if each.name == learner.name)
        request = rpc_pb2.MemberPromoteRequest(ID=found.member_id)
        try:
            rpc_pb2_grpc.ClusterStub(channel).MemberPromote(request)
        except grpc.RpcError as refusal:
            if "in sync with leader" not in str(refusal.details()):
                raise
            return False
    return True


def as_user(member: Member, user: tuple[str, str] | None) -> Client:
    name, password = user or (None, "")
    return Client(member.endpoint, user=name, password=password)


def check_logins(member: Member) -> None:
    """Check that passwords, roles and permissions are unchanged."""
    with as_user(member, ("ada", PASSWORDS["ada"])) as ada:
        assert ada.get("app/3") is not None
        ada.put("txn/a", "from ada")
        with pytest.raises(PermissionDenied):
            ada.put("app/3", "from ada")
    for user in (("ada", "wrong"), ("bob", "")):
        refusal = pytest.raises(RequestRefused, match="authentication failed")
        with as_user(member, user) as anonymous, refusal:
            anonymous.get("app/3")


def check_writes(member: Member, user: tuple[str, str] | None = None) -> None:
    """Check that the member accepts every kind of write, and that watches see them."""
    with as_user(member, user) as client:
        first = client.put("new", "1").header.revision
        with client.watch("new", start_revision=first) as watch:
            changed = client.txn([Value("new") == "1"], [Put("new", "2")])
            assert changed.succeeded
            assert changed.header.revision == first + 1
            events = [event for _, event in zip(range(2), watch, strict=False)]
        assert [event.kv.value for event in events] == [b"1", b"2"]
        lease = client.grant(60).lease_id
        client.put("new", "3", lease=lease)
        assert client.delete("leased/a").deleted in {0, 1}
        client.revoke(lease)
        assert client.get("new") is None
        client.compact(first)
