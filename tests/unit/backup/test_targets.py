"""Targets, and the flags that name them. No test here opens a connection."""

import os
import shutil
import stat
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from kvstore.backup.directory_target import DirectoryTarget
from kvstore.backup.errors import TargetFailed
from kvstore.backup.location import parse_location
from kvstore.base.limits import GIB
from kvstore.server.config.settings import ConfigurationRefused, load
from tests.support.simulated.backup_lab import MemoryTarget
from tests.support.storage.backup_targets import check_target


def test_the_fake_is_a_target() -> None:
    check_target(MemoryTarget())


def test_a_directory_is_a_private_target_without_empty_folders(tmp_path: Path) -> None:
    target = DirectoryTarget(tmp_path / "new")
    check_target(target)
    assert target.folders("a") == ["a/b"]
    assert {stat.S_IMODE(path.stat().st_mode) for path in tmp_path.rglob("*")} == {0o600, 0o700}


def test_a_full_disk_is_named_and_leaves_no_file(tmp_path: Path) -> None:
    (tmp_path / "piece.tmp").symlink_to("/dev/full")
    with pytest.raises(TargetFailed, match="piece: No space left on device"):
        DirectoryTarget(tmp_path).put("piece", b"content")
    assert list(tmp_path.iterdir()) == []


def test_a_failed_write_leaves_no_folder_that_passes_for_a_chain(tmp_path: Path) -> None:
    (tmp_path / "chain/changes").mkdir(parents=True)
    (tmp_path / "chain/changes/piece.tmp").symlink_to("/dev/full")
    with pytest.raises(TargetFailed, match="No space left on device"):
        DirectoryTarget(tmp_path).put("chain/changes/piece", b"content")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("root", ["share", "share/backups", "link/backups"])
def test_nothing_is_written_beneath_a_filesystem_that_was_unmounted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, root: str
) -> None:
    share, mounts = tmp_path / "share", {Path("/")}
    share.mkdir()
    (tmp_path / "link").symlink_to(share)
    monkeypatch.setattr(os.path, "ismount", mounts.__contains__)
    target = DirectoryTarget(tmp_path / root)
    target.put("before the mount", b"")
    mounts.add(share)
    target.put("mounted", b"")
    mounts.remove(share)
    with pytest.raises(TargetFailed, match="share is no longer mounted"):
        target.put("unmounted", b"")
    mounts.add(share)
    target.put("mounted again", b"")
    assert sorted(target.files("")) == ["before the mount", "mounted", "mounted again"]


def test_a_backup_does_not_fill_the_members_filesystem(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        shutil, "disk_usage", lambda _: SimpleNamespace(total=9 * GIB, free=GIB + 5)
    )
    target = DirectoryTarget(tmp_path / "backups", member_directories=[tmp_path])
    target.put("small", b"12345")
    with pytest.raises(TargetFailed, match="shares a filesystem with this member's data"):
        target.put("chain/large", b"123456")
    assert target.folders("") == []


@pytest.mark.parametrize(
    ("flags", "cause"),
    [
        ("--backup-target=gs://bucket", "expected a directory, or s3://BUCKET/PREFIX"),
        ("--backup-target=s3://", "expected a directory"),
        ("--backup-target=s3://user:secret@bucket", "put credentials in AWS_ACCESS_KEY_ID"),
        ("--backup-target=s3://user:sec/ret@bucket", "put credentials in AWS_ACCESS_KEY_ID"),
        ("--backup-target=s3:/bucket", "with two slashes"),
        ("--backup-target=s3://host:9/bucket", "has only letters, digits"),
        ("--backup-target=s3://bucket?endpoint=http://", "name a host"),
        ("--backup-target=s3://bucket?instance-role=yes", "true or false"),
        ("--backup-target=s3://bucket?endpont=x", 'unknown option "endpont"'),
        ("--backup-target=s3://bucket?endpoint=127.0.0.1:9", "must begin with https://"),
        ("--backup-target=data/backups --data-dir=data", "outside the data directory"),
        ("--backup-target=b --backup-interval=0s", "--backup-interval must be above 0"),
        ("--backup-target=b --backup-retention=-1h", "must not be negative"),
        ("--backup-target=b --backup-key-file=none", "none: No such file"),
        ("--backup-target=b --backup-key-file=/dev/null", "expected 32 bytes"),
        ("--backup-key-file=key", "needs --backup-target"),
    ],
)
def test_a_bad_flag_is_refused_with_its_cause(flags: str, cause: str) -> None:
    with pytest.raises(ConfigurationRefused, match=cause):
        load(flags.split(), {})


def test_a_bucket_without_the_library_names_the_extra(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "obstore", None)
    with pytest.raises(ValueError, match=r"pip install 'kvstore-raft\[s3\]'"):
        parse_location("s3://bucket/prefix")
