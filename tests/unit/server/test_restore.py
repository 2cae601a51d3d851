"""Where `snapshot restore` writes, what it leaves after a failure, and `snapshot status`."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from kvstore.apply.snapshot import CorruptSnapshot
from kvstore.base.etcd_ids import cluster_id, may_be_restored_as
from kvstore.base.ids import ClusterId
from kvstore.base.limits import GIB
from kvstore.base.version import STORAGE_VERSION
from kvstore.client import Client
from kvstore.server.data_directory import unusable_because
from kvstore.server.restore.backup import Plan, RestoreRefused, restore, summary
from tests.support.address_space import addresses_left
from tests.support.clusters.process import KVSTORED, ClusterProcess
from tests.support.features import needs_proc

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def backup(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A backup with three live keys, plus older versions and deleted keys."""
    path = tmp_path_factory.mktemp("backup") / "backup"
    with ClusterProcess(KVSTORED, 1) as cluster, Client(cluster.endpoints[0]) as client:
        for key in ("short", "short", "k" * 2000, "deleted", "d" * 2000):
            client.put(key, "v")
        client.put("long value", "v" * 5000)
        client.delete("deleted")
        client.delete("d" * 2000)
        path.write_bytes(b"".join(blob for blob, _ in client.snapshot()))
        client.put("later", "v")
        path.with_name("later").write_bytes(b"".join(blob for blob, _ in client.snapshot()))
    return path


def plan(data_dir, wal_dir=None, members="", url="http://127.0.0.1:1", **flags):
    defaults = {"initial_cluster": members, "revision_bump": 0, "marks_compacted": False}
    return Plan.of(
        data_dir=data_dir,
        wal_dir=wal_dir,
        name="m",
        token="t",
        advertised_peer_urls=url,
        skips_hash_check=True,
        **defaults | flags,
    )


def names(directory: Path) -> list[str]:
    return sorted(path.name for path in directory.iterdir())


def test_the_status_counts_the_keys_that_exist(backup: Path) -> None:
    found = summary(backup, lambda _: None)
    assert (found.keys, found.version) == (3, STORAGE_VERSION)


@needs_proc
def test_a_small_backup_is_restored_with_few_addresses(backup: Path, tmp_path: Path) -> None:
    with addresses_left(4 * GIB):
        restore(backup, plan(tmp_path), lambda _: None)
    assert names(tmp_path) == ["member"]


def test_a_restore_neither_replaces_nor_writes_beside_directories_that_may_be_mount_points(
    backup: Path, tmp_path: Path
) -> None:
    volumes = data, wal = tmp_path / "data", tmp_path / "wal"
    for volume in volumes:
        (volume / "lost+found").mkdir(parents=True)
    inodes = [volume.stat().st_ino for volume in volumes]
    beside: set[str] = set()

    restore(backup, plan(data, wal), lambda _: beside.update(names(tmp_path)))

    assert beside == {"data", "wal"}
    assert [volume.stat().st_ino for volume in volumes] == inodes
    assert names(data) == ["lost+found", "member"]
    assert any(wal.glob("*.wal"))


@pytest.mark.parametrize("wal", ["data/log", "data/member/wal", "data/member/log", "else/where"])
def test_the_log_is_where_the_flag_says(backup: Path, tmp_path: Path, wal: str) -> None:
    restore(backup, plan(tmp_path / "data", tmp_path / wal), lambda _: None)
    assert {file.parent for file in tmp_path.rglob("*.wal")} == {tmp_path / wal}


def test_no_member_starts_on_an_interrupted_restore_and_the_next_one_replaces_it(
    backup: Path, tmp_path: Path
) -> None:
    data, crashed = tmp_path / "data", tmp_path / "crashed"

    def crash_here(_: int) -> None:
        if not crashed.exists():
            shutil.copytree(data, crashed)

    restore(backup, plan(data), crash_here)

    wal = crashed / "member" / "wal"
    assert "snapshot restore` again" in unusable_because(crashed, wal)
    restore(backup, plan(crashed), lambda _: None)
    assert names(crashed) == ["member"]
    assert not unusable_because(crashed, wal)


def test_a_second_restore_does_not_disturb_a_running_one(backup: Path, tmp_path: Path) -> None:
    def restore_again(_: int) -> None:
        with pytest.raises(RestoreRefused, match="another restore"):
            restore(backup, plan(tmp_path), lambda _: None)

    restore(backup, plan(tmp_path), restore_again)

    assert names(tmp_path / "member") == ["identity.json", "keyspace.1", "wal"]


def test_a_failed_restore_leaves_the_directories_as_they_were(backup: Path, tmp_path: Path) -> None:
    torn, volume = tmp_path / "torn", tmp_path / "volume"
    torn.write_bytes(backup.read_bytes()[:1000])
    volume.mkdir()

    with pytest.raises(CorruptSnapshot):
        restore(torn, plan(volume, tmp_path / "wal"), lambda _: None)

    assert (names(tmp_path), names(volume)) == (["torn", "volume"], [])


def test_only_members_from_the_same_snapshot_form_a_standby(backup: Path, tmp_path: Path) -> None:
    def restored(name: str, file: Path, *, is_standby: bool = True) -> ClusterId:
        member = replace(plan(tmp_path / name), is_standby=is_standby)
        return restore(file, member, lambda _: None).cluster_id

    first, plain = restored("first", backup), restored("plain", backup, is_standby=False)
    assert restored("second", backup) == first
    assert len({first, plain, restored("late", backup.with_name("later"))}) == 3
    assert may_be_restored_as(plain, first)  # so that an emptied member can repair itself


def test_the_cluster_id_names_the_snapshot_and_the_bump(backup: Path, tmp_path: Path) -> None:
    def restored(name: str, file: Path = backup, **options: object) -> ClusterId:
        return restore(file, replace(plan(tmp_path / name), **options), lambda _: None).cluster_id

    ancestor = cluster_id(plan(tmp_path).initial_members.voters)
    first = restored("first")
    others = {
        restored("later", backup.with_name("later")),
        restored("bumped", revision_bump=1000, marks_compacted=True),
        restored("bumped more", revision_bump=2000, marks_compacted=True),
    }

    assert restored("checked", skips_hash_check=False) == first
    assert len({ancestor, first, *others}) == 5
    assert all(may_be_restored_as(ancestor, restored_id) for restored_id in {first, *others})
    assert restored("pinned", has_id_from_flags=True) == ancestor


def test_the_peer_url_of_another_member_is_refused(tmp_path: Path) -> None:
    members = "m=http://a:2380,n=http://b:2380,o=http://localhost:2380"
    with pytest.raises(RestoreRefused, match='belongs to "n"'):
        plan(tmp_path, members=members, url="http://b:2380")
    by_default = plan(tmp_path, members=members, url="http://localhost:2380")
    assert by_default == plan(tmp_path, members=members, url="http://a:2380")


@pytest.mark.parametrize(
    ("flags", "text"),
    [
        ({"initial_cluster": "other=http://127.0.0.1:1"}, 'couldn\'t find local name "m"'),
        ({"revision_bump": 5}, "--mark-compacted required"),
        ({"marks_compacted": True}, "--mark-compacted needs --bump-revision"),
        ({"revision_bump": -5, "marks_compacted": True}, "must not be negative"),
        ({"revision_bump": 5, "marks_compacted": True, "is_standby": True}, "omit --bump-revision"),
        ({"has_id_from_flags": True, "is_standby": True}, "omit --cluster-id-from-flags"),
    ],
)
def test_contradictory_flags_are_refused(tmp_path, flags, text):
    with pytest.raises(RestoreRefused, match=text):
        plan(tmp_path, **flags)


def test_a_failure_to_write_the_log_leaves_its_directory_as_it_was(backup, tmp_path, monkeypatch):
    def fail(wal, *_):
        wal.close()
        raise OSError("input/output error")

    (tmp_path / "wal" / "lost+found").mkdir(parents=True)
    with monkeypatch.context() as patch:
        patch.setattr("kvstore.server.restore.backup.begin_log", fail)
        with pytest.raises(OSError, match="input/output"):
            restore(backup, plan(tmp_path / "data", tmp_path / "wal"), lambda _: None)
    assert names(tmp_path / "wal") == ["lost+found"]
    restore(backup, plan(tmp_path / "data", tmp_path / "wal"), lambda _: None)
