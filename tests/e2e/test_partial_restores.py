"""Restores that miss a member or differ between members, with the guide's flags, TLS and users."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from kvstore.client import Client
from tests.support.clusters.process import KVSTORED, READY_LINE, ClusterProcess, MemberProcess
from tests.support.tls.files import TlsFiles
from tests.support.tools.commands import ctl

pytestmark = [pytest.mark.slow]

ROOT = {"user": "root", "password": "secret"}
BUMP = ("--bump-revision", "1000000000", "--mark-compacted")


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[ClusterProcess]:
    """A cluster with a backup, and a write that the backup lacks."""
    with ClusterProcess(KVSTORED, 3, flags=["--bcrypt-cost=4"], tls=TlsFiles(tmp_path)) as running:
        with Client(running.endpoints) as client:
            client.put("k", "saved", lease=client.grant(600).lease_id)
            client.user_add(ROOT["user"], ROOT["password"])
            client.user_grant_role(ROOT["user"], "root")
            client.auth_enable()
        backup = str(running.directory / "backup")
        ctl("--endpoints", running.endpoints[0], "--user=root:secret", "snapshot", "save", backup)
        with Client(running.endpoints, **ROOT) as client:
            client.put("k", "later")
        yield running


def restore(cluster: ClusterProcess, member: MemberProcess, *flags: str) -> None:
    if member.is_running:
        member.stop()
    shutil.rmtree(member.data_dir)
    ctl(
        "snapshot", "restore", str(cluster.directory / "backup"),
        "--data-dir", str(member.data_dir), "--name", member.name,
        "--initial-cluster", ",".join(f"{peer.name}={peer.peer_url}" for peer in cluster.members),
        "--initial-cluster-token", cluster.directory.name,
        "--initial-advertise-peer-urls", member.peer_url, *flags,
    )  # fmt: skip


def assert_exits_as_foreign(member: MemberProcess, cause: str) -> None:
    assert member.wait_for_exit(90) == 1
    assert cause in member.log()
    assert "move the data directory away" in member.log()
    assert not (member.data_dir / "member" / "set-aside").exists()
    assert any(member.data_dir.glob("member/keyspace.*/data.mdb"))


def assert_serves(member: MemberProcess, value: bytes) -> None:
    member.wait_for_log(READY_LINE)
    with Client(member.endpoint, **ROOT) as client:
        assert client.get("k").value == value


def test_a_member_without_the_bump_exits_and_joins_once_it_is_emptied(
    cluster: ClusterProcess,
) -> None:
    *majority, odd = cluster.members
    for member in cluster.members:
        restore(cluster, member, *(() if member is odd else BUMP))
    for member in cluster.members:
        member.start()

    assert_exits_as_foreign(odd, "another cluster ID")
    assert_serves(majority[0], b"saved")

    shutil.rmtree(odd.data_dir)
    odd.start()
    assert_serves(odd, b"saved")


def test_members_that_are_restored_one_at_a_time_under_the_old_id_keep_the_restore(
    cluster: ClusterProcess,
) -> None:
    first, second, stale = cluster.members
    restore(cluster, first, *BUMP, "--cluster-id-from-flags")
    first.start()
    assert_exits_as_foreign(first, "another history")
    assert_serves(second, b"later")

    restore(cluster, second, *BUMP, "--cluster-id-from-flags")
    first.start()
    second.start()
    assert_exits_as_foreign(stale, "another history")
    assert_serves(first, b"saved")
    assert_serves(second, b"saved")
