"""Real members that back up to a directory. `make backups` runs the long version."""

import os
import re
from contextlib import closing
from pathlib import Path

import pytest

from kvstore.wire.pb import rpc_pb2
from tests.e2e.backups import (
    Place,
    hash_kv,
    hash_of_directory,
    lose_all_disks,
    metric,
    wait_for_backup,
)
from tests.support.clients.target import Target
from tests.support.clusters.process import KVSTORED, ClusterProcess, wait_until
from tests.support.clusters.restored import QUICK
from tests.support.tools.commands import ctl

pytestmark = pytest.mark.slow


def test_a_cluster_that_lost_all_disks_is_restored_with_a_prefix_of_its_writes(
    tmp_path: Path,
) -> None:
    lose_all_disks(Place.with_new_key(str(tmp_path / "backups"), tmp_path), load_s=0.3, kept_min=20)


def test_a_flipped_bit_in_the_keyspace_is_not_backed_up(tmp_path: Path) -> None:
    place, value = Place.with_new_key(str(tmp_path / "backups"), tmp_path), b"intact" * 5000
    flags = [*QUICK, *place.server_flags, "--backup-full-interval=100ms"]
    cluster = ClusterProcess(KVSTORED, flags=flags)
    with cluster, closing(Target("one", cluster.endpoints)) as client:
        (member,) = cluster.members
        assert client.call("Put", rpc_pb2.PutRequest(key=b"a", value=value)).is_ok
        expected = (2, *hash_kv(client, 0, 2))
        wait_for_backup(cluster, 2)
        (data,) = member.data_dir.glob("member/keyspace.*/data.mdb")
        with data.open("r+b") as file:
            for found in re.finditer(value[:3000], file.read()):
                os.pwrite(file.fileno(), b"h", found.start())
        client.call("Put", rpc_pb2.PutRequest(key=b"makes a full backup due"))
        assert member.wait_for_exit(60) != 0
        assert "checksum" in member.log()
    assert not list(Path(place.target).glob("*/full/*-r3-*/*.end"))
    ctl(*place.command("restore", "--to-revision=2", f"--data-dir={tmp_path / 'restored'}"))
    assert hash_of_directory(tmp_path / "restored") == expected


def test_a_member_serves_and_stops_while_its_target_fails_or_hangs(tmp_path: Path) -> None:
    root = tmp_path / "backups"
    root.write_text("in the way")
    cluster = ClusterProcess(KVSTORED, flags=[*QUICK, f"--backup-target={root}"])
    with cluster, closing(Target("one", cluster.endpoints)) as client:
        (member,) = cluster.members
        assert client.call("Put", rpc_pb2.PutRequest(key=b"a")).is_ok
        member.wait_for_log(f"{root}: Not a directory")
        assert metric(member, "failures_total") > 0
        wait_until(lambda: metric(member, "lag_seconds") > 0, 10, "no lag")
        root.unlink()
        wait_for_backup(cluster, 2)
        assert client.call("Put", rpc_pb2.PutRequest(key=b"b")).is_ok
        assert member.stop() == 0
        assert "to revision 3 " in ctl("backup", "verify", str(root))

        # A read of a pipe blocks, like one from a dead NFS server.
        last = max(root.glob("*/changes/*/*"))
        last.unlink()
        os.mkfifo(last)
        cluster.start()
        assert client.call("Put", rpc_pb2.PutRequest(key=b"c")).is_ok
        wait_until(lambda: metric(member, "lag_seconds") > 0.3, 10, "no lag")
        assert (metric(member, "active"), metric(member, "revision")) == (1, 0)
        assert member.stop() == 0
