"""Backups through the CLI: save under load, verify and restore. Also online defragmentation."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from kvstore.client import Client, Compacted, prefix
from tests.support.clients.target import Target
from tests.support.clients.writing_load import WritingLoad
from tests.support.clusters.etcd import etcd_tool
from tests.support.clusters.process import KVSTORED, ClusterProcess, MemberProcess
from tests.support.tools.commands import ctl

pytestmark = [pytest.mark.slow]

KEYS = 300
BUMP = 1_000_000


@pytest.fixture
def cluster() -> Iterator[ClusterProcess]:
    with ClusterProcess(KVSTORED, 1) as running:
        yield running


def fill(endpoint: str) -> int:
    """Put many keys, delete most; return the revision."""
    with Client(endpoint) as client:
        for number in range(KEYS):
            client.put(f"keys/{number:04}", "v" * 2000)
        client.delete(prefix("keys/0"))
        return client.put("kept", "before the backup").header.revision


def save_under_load(cluster: ClusterProcess, backup: Path) -> str:
    """Save a backup of the first member during writes; return the command's output."""
    with WritingLoad(Target("kvstored", cluster.endpoints)) as load:
        load.wait_for_progress()
        printed = ctl("--endpoints", cluster.endpoints[0], "snapshot", "save", str(backup))
        load.wait_for_progress()
    return printed


def restore(backup: Path, member: MemberProcess, *flags: str) -> str:
    """Restore the data directory of an initial member of a new cluster."""
    return ctl(
        "snapshot", "restore", str(backup), "--data-dir", str(member.data_dir), "--name", "m0",
        "--initial-cluster", f"m0={member.peer_url}", "--initial-cluster-token", "restored",
        "--initial-advertise-peer-urls", member.peer_url, *flags,
    )  # fmt: skip


def test_a_backup_taken_under_load_is_restored_as_it_was(
    cluster: ClusterProcess, tmp_path: Path
) -> None:
    member = cluster.members[0]
    fill(member.endpoint)
    backup = tmp_path / "backup"
    printed = save_under_load(cluster, backup)
    assert f"Snapshot saved at {backup}" in printed
    with Client(member.endpoint) as client:
        client.put("kept", "after the backup")

    found = ctl("snapshot", "status", str(backup)).strip().split(", ")
    revision = int(found[1])
    assert revision > KEYS
    assert len(found) == 5

    with Client(member.endpoint) as client:
        expected = client.range(prefix(""), revision=revision).kvs
    member.kill()
    member.data_dir.rename(tmp_path / "lost")
    restored = restore(backup, member, "--bump-revision", str(BUMP), "--mark-compacted")
    assert f"revision {revision + BUMP}" in restored
    cluster.start()
    with Client(member.endpoint) as client:
        found_now = client.range(prefix(""))
        assert [(kv.key, kv.value, kv.mod_revision) for kv in found_now.kvs] == [
            (kv.key, kv.value, kv.mod_revision) for kv in expected
        ]
        assert client.put("new", "1").header.revision == revision + BUMP + 1
        with pytest.raises(Compacted):
            client.get("kept", revision=revision)


def test_a_restored_backup_has_the_hash_of_its_revision(
    cluster: ClusterProcess, tmp_path: Path
) -> None:
    member = cluster.members[0]
    fill(member.endpoint)
    backup = tmp_path / "backup"
    save_under_load(cluster, backup)
    revision = int(ctl("snapshot", "status", str(backup)).split(", ")[1])
    with Client(member.endpoint) as client:
        assert client.status().header.revision > revision
        expected = client.hash_kv(revision).hash
    member.kill()
    member.data_dir.rename(tmp_path / "lost")
    restore(backup, member)
    cluster.start()
    with Client(member.endpoint) as client:
        assert client.hash_kv(revision).hash == expected


def test_a_damaged_backup_replaces_nothing(cluster: ClusterProcess, tmp_path: Path) -> None:
    endpoint = cluster.members[0].endpoint
    backup, target = tmp_path / "backup", tmp_path / "restored"
    ctl("--endpoints", endpoint, "snapshot", "save", str(backup))
    content = bytearray(backup.read_bytes())
    content[60] ^= 1
    backup.write_bytes(content)
    output = ctl("snapshot", "restore", str(backup), "--data-dir", str(target), code=1)
    assert "expected sha256" in output
    output = ctl(
        "snapshot", "restore", str(backup), "--data-dir", str(target), "--skip-hash-check", code=1
    )
    assert "checksum" in output
    assert list(tmp_path.iterdir()) == [backup]
    target.mkdir()
    (target / "something").touch()
    output = ctl("snapshot", "restore", str(backup), "--data-dir", str(target), code=1)
    assert "not empty" in output


def test_etcdctl_saves_our_backups(cluster: ClusterProcess, tmp_path: Path) -> None:
    etcdctl = etcd_tool("etcdctl")
    backup = tmp_path / "backup"
    subprocess.run(
        [etcdctl, "--endpoints", cluster.members[0].endpoint, "snapshot", "save", str(backup)],
        check=True,
        capture_output=True,
        env={"ETCDCTL_API": "3"},
    )
    assert ctl("snapshot", "status", str(backup)).count(", ") == 4


def test_defragmentation_frees_space_while_writes_continue(cluster: ClusterProcess) -> None:
    member = cluster.members[0]
    revision = fill(member.endpoint)
    with Client(member.endpoint) as client:
        client.compact(revision, physical=True)
        before = client.status().db_size
        hash_before = client.hash_kv(revision)
    with WritingLoad(Target("kvstored", cluster.endpoints)) as load:
        load.wait_for_progress()
        printed = ctl("--endpoints", member.endpoint, "defrag")
        load.wait_for_progress()
    assert f"Finished defragmenting etcd member[{member.endpoint}]. took" in printed
    assert not load.outcomes.failures
    with Client(member.endpoint) as client:
        assert client.status().db_size < before / 2
        assert client.hash_kv(revision).hash == hash_before.hash
    member.kill()
    cluster.start()
    with Client(member.endpoint) as client:
        assert client.hash_kv(revision).hash == hash_before.hash
