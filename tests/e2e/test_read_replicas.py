"""Read replicas as real processes, with users and TLS."""

import json
import shutil
import urllib.request
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from kvstore.backend.schema import REVISIONS
from kvstore.base.limits import Limits
from kvstore.cli.doctor import doctor
from kvstore.client import Client, LearnerNotReady, PermissionDenied, Timing, Tls, Unhealthy
from kvstore.member.lmdb_keyspaces import LmdbKeyspaces
from kvstore.testing import Cluster
from tests.support.clusters.process import (
    KVSTORED,
    READY_LINE,
    ClusterProcess,
    MemberProcess,
    wait_until,
)
from tests.support.clusters.restored import restored_kvstore
from tests.support.tls.files import TlsFiles
from tests.support.tools.commands import ctl

pytestmark = [pytest.mark.slow]

ROOT: dict[str, Any] = {"user": "root", "password": "secret"}
ALICE: dict[str, Any] = {"user": "alice", "password": "hers"}


def as_root(member: MemberProcess, *words: str) -> str:
    return ctl(f"--endpoints={member.endpoint}", "--user=root:secret", *words)


def roles(client: Client) -> dict[str, bool]:
    """Return whether each member is a read replica, by name."""
    return {member.name: member.is_read_replica for member in client.member_list()}


def id_of(client: Client, member: MemberProcess) -> int:
    return next(listed.member_id for listed in client.member_list() if listed.name == member.name)


def eventually(change: Callable[[], object], refusal: type[Exception]) -> None:
    def is_made() -> bool:
        try:
            change()
        except refusal:
            return False
        return True

    wait_until(is_made, 60, f"still {refusal.__name__}", poll_s=0.2)


def test_the_life_of_a_replica(tmp_path: Path) -> None:
    tls = TlsFiles(tmp_path)
    (tmp_path / "continuous").mkdir()
    flags = ["--bcrypt-cost=4", f"--backup-target={tmp_path / 'continuous'}"]
    with ClusterProcess(KVSTORED, 1, flags=flags, tls=tls) as cluster:
        voter, first, second = add_replicas(cluster)
        check_permissions(first)
        check_requests(tls, first, second)
        assert as_root(first, "member", "list").count(", false, read replica\n") == 3
        assert first.metric("kvstore_server_is_read_replica") == 1
        assert voter.metric("kvstore_read_replicas") == 3
        check_repair(first)

        with Client(first.endpoint, **ROOT) as client:
            eventually(lambda: client.member_promote(id_of(client, first)), LearnerNotReady)
            eventually(lambda: client.member_demote(id_of(client, voter)), Unhealthy)
        voter.kill()
        with Client(second.endpoint, **ROOT) as client:  # it had no link to the new leader
            revision = client.put("later", "v").header.revision
            assert roles(client) == {"m0": True, "first": False, "second": True, "": True}
        as_root(second, "snapshot", "save", str(tmp_path / "backup"))
        wait_until(lambda: first.metric("kvstore_backup_revision") >= revision, 60, "no backup")
        ctl("backup", "verify", str(tmp_path / "continuous"))

        first.kill()
        second.stop()
        second.start_with("--force-new-cluster")
        second.wait_for_log(READY_LINE)
        with Client(second.endpoint, **ROOT) as client:
            assert roles(client) == {"second": False}
            assert client.get("later") is not None

    with (
        restored_kvstore(tmp_path / "backup") as restored,
        Client(restored.endpoints, **ROOT) as client,
    ):
        assert roles(client) == {"m0": False}
        assert client.get("later") is not None
        assert client.member_add(restored.outsider("new").peer_url, read_replica=True).added


def add_replicas(cluster: ClusterProcess) -> list[MemberProcess]:
    """Add users, two replicas, and one that never starts; return the running members."""
    (voter,) = cluster.members
    absent, first, second = map(cluster.outsider, ("absent", "first", "second"))
    cluster.members.remove(absent)
    with Client(voter.endpoint) as client:
        for replica in (absent, first):
            client.member_add(replica.peer_url, read_replica=True)
        for user in (ROOT, ALICE):
            client.user_add(user["user"], user["password"])
        client.user_grant_role("root", "root")
        client.auth_enable()
    said = as_root(
        voter, "member", "add", "second", "--read-replica", "--peer-urls", second.peer_url
    )
    assert "added as read replica" in said
    assert voter.peer_url in said
    assert absent.peer_url not in said
    cluster.start()
    return cluster.members


def check_permissions(replica: MemberProcess) -> None:
    with Client(replica.endpoint, **ALICE) as alice:
        with pytest.raises(PermissionDenied):
            alice.member_add(replica.peer_url, read_replica=True)
        with pytest.raises(PermissionDenied):
            alice.member_demote(id_of(alice, replica))
        with pytest.raises(PermissionDenied):
            alice.put("k", "hers")


def check_requests(tls: TlsFiles, first: MemberProcess, second: MemberProcess) -> None:
    certificate, key = tls.pair("client")
    secured = Tls.from_files(ca=tls.path("ca"), certificate=certificate, key=key)
    with (
        Client(first.secured_endpoint, tls=secured, **ROOT) as at_first,
        Client(second.endpoint, **ROOT) as two,
        two.watch("k") as watch,
    ):
        lease = at_first.grant(600).lease_id
        with at_first.lock("lock"):
            at_first.put("k", "v", lease=lease)
        assert [kv.value for kv in two.range("k").kvs] == [b"v"]
        assert next(iter(watch)).kv.value == b"v"
        assert two.keep_alive_once(lease) == 600
        assert (at_first.status().is_read_replica, at_first.status().is_learner) == (True, False)
    with urllib.request.urlopen(f"http://{first.endpoint}/readyz", timeout=30) as response:
        assert response.status == 200


def check_repair(replica: MemberProcess) -> None:
    with Client(replica.endpoint, **ROOT) as client:
        before, stored = id_of(client, replica), client.get("k")
    replica.kill()
    shutil.rmtree(replica.data_dir)
    replica.start()
    replica.wait_for_log(READY_LINE)
    with Client(replica.endpoint, **ROOT) as client:
        assert roles(client) == {"m0": False, "first": True, "second": True, "": True}
        assert id_of(client, replica) != before
        assert client.get("k") == stored


def test_a_replica_with_wrong_data_is_replaced_without_an_alarm() -> None:
    with ClusterProcess(KVSTORED, 1, flags=["--corrupt-check-time=1s"]) as cluster:
        voter, replica = cluster.members[0], cluster.outsider("replica")
        with Client(voter.endpoint) as client:
            before = client.member_add(replica.peer_url, read_replica=True).added.member_id
            client.put("k", "right")
            cluster.start()
            replica.stop()
            change_a_value_and_its_checksum(replica)
            replica.start()

            def is_replaced() -> bool:
                return before not in {member.member_id for member in client.member_list()}

            wait_until(is_replaced, 60, "the replica was not replaced", poll_s=0.2)
            assert not client.alarms()
        with Client(replica.endpoint, timing=Timing(timeout_s=60)) as client:
            assert client.get("k").value == b"right"
            assert roles(client) == {"m0": False, "replica": True}


def change_a_value_and_its_checksum(member: MemberProcess) -> None:
    keyspaces = LmdbKeyspaces(member.data_dir / "member", Limits())
    with closing(keyspaces.open(keyspaces.generations()[-1])) as backend:
        txn = backend.begin_write()
        place, record = next(iter(txn.scan(REVISIONS)))
        txn.put(REVISIONS, place, bytes(record).replace(b"right", b"wrong"))
        txn.commit()
        backend.save()


def test_the_test_kit_has_replicas_and_doctor_names_them() -> None:
    with Cluster(1, read_replicas=1) as cluster:
        voter, replica = cluster.members
        with replica.client() as client:
            client.put("k", "v")
        assert cluster.leader() is voter
        arguments = [
            "--json",
            "--endpoints",
            replica.endpoint,
            "--data-dir",
            str(cluster.directory),
        ]
        found = json.loads(CliRunner().invoke(doctor, arguments).stdout)
        assert any(f"{replica.endpoint}, a read replica," in finding["text"] for finding in found)
        replica.kill()
        with voter.client() as client:
            client.put("k", "without the replica")
        assert cluster.leader() is voter
        cluster.heal()
        with replica.client() as client:
            assert [kv.value for kv in client.range("k").kvs] == [b"without the replica"]
