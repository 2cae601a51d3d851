"""Detects directories that a member must not start on, before anything is written to them."""

import shutil
from pathlib import Path

from kvstore.base.limits import Limits

RESTORE_STAGING = "restore.incomplete"
"""The subdirectory of a data directory in which `snapshot restore` stages the new data."""
CLUSTER_OF_ONE_STAGING = f"{RESTORE_STAGING}/cluster-of-one"
"""Inside that, so that earlier releases also refuse to start on what an interruption leaves."""
_ETCD_WAL_FILES = f"{'[0-9a-f]' * 16}-{'[0-9a-f]' * 16}.wal"


def unusable_because(data_dir: Path, wal_dir: Path) -> str:
    """Return why a member cannot use these directories and how to fix that, or "" if it can.

    Raises:
        OSError: the directories are unreadable.
    """
    member = data_dir / "member"
    etcd_database = member / "snap" / "db"
    # identity.json proves nothing: 0.1.x left one behind when it failed on etcd's directory.
    has_keyspace = any(path.is_dir() for path in member.glob("keyspace.*"))
    if etcd_database.exists() and not has_keyspace:
        return (
            f"{data_dir} is a data directory of etcd, whose format is not kvstore's; it was not "
            "changed. Save a backup with `etcdctl snapshot save backup.db`, import it with "
            "`kvstorectl snapshot restore backup.db --data-dir NEW` and this member's --name, "
            "--initial-cluster and --initial-advertise-peer-urls, and start with --data-dir NEW. "
            f"If etcd cannot run, restore {etcd_database} with --skip-hash-check: it may lack the "
            "last writes"
        )
    if any(wal_dir.glob(_ETCD_WAL_FILES)):
        return (
            f"{wal_dir} holds a write-ahead log of etcd, whose format is not kvstore's; it was not "
            "changed. Use other directories, and import etcd's data with "
            "`kvstorectl snapshot restore`"
        )
    if (data_dir / CLUSTER_OF_ONE_STAGING).exists() and not has_keyspace:
        return f"make_cluster_of_one was interrupted in {data_dir}. Call it again"
    if (data_dir / RESTORE_STAGING).exists() and not has_keyspace:
        return (
            f"a restore into {data_dir} has not finished. Run `kvstorectl backup restore` or "
            "`kvstorectl snapshot restore` again, "
            f"or remove {data_dir / RESTORE_STAGING} to start without data"
        )
    return ""


def scaled_to_disk(limits: Limits, wal_directory: Path) -> Limits:
    """Scale the WAL's limits to the size of its filesystem."""
    directory = wal_directory.absolute()
    existing = next(path for path in (directory, *directory.parents) if path.exists())
    total = shutil.disk_usage(existing).total
    # Some network filesystems report no size.
    return limits.for_log_disk(total) if total else limits
