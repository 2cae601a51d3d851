"""Watches, scans and recipes notice that another cluster has taken the place of theirs."""

import shutil

import pytest

from kvstore.client import ClusterReplaced, Put, Timing, prefix
from kvstore.testing import KVSTORED, Cluster, etcd, wait_until
from tests.support.clusters.etcd import etcd_tool
from tests.support.tools.commands import ctl

pytestmark = [pytest.mark.slow]
PATIENT = Timing(timeout_s=60)


@pytest.mark.parametrize("keeps_token", [True, False])
def test_a_restore_is_noticed_although_the_revision_has_caught_up(tmp_path, keeps_token):
    snapshot = str(tmp_path / "snapshot")
    with Cluster(1) as cluster, cluster.client(timing=PATIENT) as client:
        (member,), (listed,) = cluster.members, client.member_list()
        client.txn(success=[Put("k/1", ""), Put("k/2", "")])
        ctl(f"--endpoints={member.endpoint}", "snapshot", "save", snapshot)
        before = client.put("k/undone", "").header
        scan = client.scan(prefix("k/"), page_size=1)
        next(scan)
        with client.cache("k/") as cache, client.watch(prefix("k/")) as watch:
            member.kill()
            shutil.rmtree(member.data_dir)
            ctl(
                *("snapshot", "restore", snapshot, f"--data-dir={member.data_dir}"),
                f"--name={member.name}",
                f"--initial-cluster-token={cluster.directory.name if keeps_token else 'new'}",
                f"--initial-cluster={member.name}={listed.peer_urls[0]}",
                f"--initial-advertise-peer-urls={listed.peer_urls[0]}",
            )
            member.start()
            client.put("k/3", "")
            now = client.put("k/4", "").header

            readers = (watch, scan) if keeps_token else (watch.pin_cluster(),)
            for reader in (*readers, client.watch(prefix("k/")).after(before)):
                with pytest.raises(ClusterReplaced, match="read the keys again") as caught:
                    next(reader)
                assert caught.value.cluster_id == now.cluster_id != before.cluster_id
            wait_until(lambda: list(cache) == [b"k/1", b"k/2", b"k/3", b"k/4"], what="a listing")
            assert next(watch.after(now)).kv.key == b"k/4"


@pytest.mark.parametrize("server", ["kvstore", pytest.param("etcd", marks=pytest.mark.etcd)])
def test_a_cluster_with_the_same_id_is_noticed_by_its_revision(server: str) -> None:
    program = KVSTORED if server == "kvstore" else etcd(etcd_tool("etcd"))
    with Cluster(1, program=program) as cluster, cluster.client(timing=PATIENT) as client:
        (member,), app = cluster.members, client.namespace("app/")
        before = app.txn(success=[Put("k/1", ""), Put("k/2", "")]).header
        scan = app.scan(prefix("k/"), page_size=1)
        next(scan)
        with app.watch(prefix("k/"), start_revision=before.revision + 1, timeout=60) as watch:
            member.kill()
            shutil.rmtree(member.data_dir)
            member.start()

            for reader in (watch, scan):
                with pytest.raises(ClusterReplaced) as caught:
                    next(reader)
                assert caught.value.cluster_id == before.cluster_id
                assert caught.value.compact_revision == 1
