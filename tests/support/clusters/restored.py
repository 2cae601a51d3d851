"""Prepares clusters of kvstore and of etcd from snapshot files. They are not started yet."""

import subprocess
from collections.abc import Sequence
from pathlib import Path

from kvstore.server.restore.backup import Plan, restore
from tests.support.clusters.etcd import etcd_tool, real_etcd
from tests.support.clusters.process import KVSTORED, ClusterProcess
from tests.support.tls.files import TlsFiles

QUICK = ("--heartbeat-interval=20", "--election-timeout=100", "--bcrypt-cost=4")
"""For a cluster of one member, which then starts at once, and allows leases of one second."""


def restored_kvstore(
    snapshot: Path,
    member_count: int = 1,
    *,
    flags: Sequence[str] = QUICK,
    tls: TlsFiles | None = None,
    is_standby: bool = False,
) -> ClusterProcess:
    """Restore `snapshot` for every member of a new kvstore cluster."""
    cluster = ClusterProcess(KVSTORED, member_count, flags=flags, tls=tls)
    for member in cluster.members:
        plan = Plan.of(
            data_dir=member.data_dir,
            wal_dir=None,
            name=member.name,
            initial_cluster=",".join(
                f"{member.name}={member.peer_url}" for member in cluster.members
            ),
            token=cluster.directory.name,
            advertised_peer_urls=member.peer_url,
            skips_hash_check=False,
            revision_bump=0,
            marks_compacted=False,
            is_standby=is_standby,
        )
        restore(snapshot, plan, lambda _: None)
    return cluster


def restored_etcd(snapshot: Path, *restore_flags: str) -> ClusterProcess:
    """Restore `snapshot` with etcdutl, for a new etcd cluster of one member."""
    cluster = real_etcd(flags=QUICK)
    (member,) = cluster.members
    command = [
        etcd_tool("etcdutl"), "snapshot", "restore", str(snapshot), *restore_flags,
        "--data-dir", str(member.data_dir), "--name", member.name,
        "--initial-cluster", f"{member.name}={member.peer_url}",
        "--initial-advertise-peer-urls", member.peer_url,
    ]  # fmt: skip
    ended = subprocess.run(command, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stderr
    return cluster
