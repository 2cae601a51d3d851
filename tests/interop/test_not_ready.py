"""etcd's Go client (through etcdctl) copes with a member that restarted without its peers."""

import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from kvstore.testing import Cluster
from tests.interop.conftest import RealEtcd
from tests.support.clusters.not_ready import first_member_restarted_without_peers

pytestmark = [pytest.mark.etcd, pytest.mark.slow]

ROUNDS = 15
"""The balancer is random: with this many requests, it misses a given member once in 400 runs."""


@pytest.fixture(scope="module")
def cluster(real_etcd: RealEtcd) -> Iterator[Cluster]:
    del real_etcd  # skips before a cluster is started
    with first_member_restarted_without_peers() as started:
        yield started


def etcdctl(real_etcd: RealEtcd, endpoints: Sequence[str], *arguments: str) -> str:
    command = [real_etcd.client, f"--endpoints={','.join(endpoints)}", *arguments]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert ran.returncode == 0, ran.stderr
    return ran.stdout


def test_no_request_fails_with_all_endpoints(real_etcd: RealEtcd, cluster: Cluster) -> None:
    for number in range(ROUNDS):
        etcdctl(real_etcd, cluster.endpoints, "put", "k", str(number))
        assert etcdctl(real_etcd, cluster.endpoints, "get", "k").split() == ["k", str(number)]
        etcdctl(real_etcd, cluster.endpoints, "lease", "grant", "60")


def test_a_write_that_reaches_that_member_is_retried(real_etcd: RealEtcd, cluster: Cluster) -> None:
    """With all endpoints, a short command is over before the member's delayed handshake is."""
    command = [real_etcd.client, f"--endpoints={cluster.endpoints[0]}", "put", "k", "v"]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)

    assert ran.stderr.count("there is no connection available") > 2
    assert "not ready: clients are sent to other members" in cluster.members[0].log()


def test_requests_that_need_no_quorum_work_on_that_member(
    real_etcd: RealEtcd, cluster: Cluster, tmp_path: Path
) -> None:
    alone = cluster.endpoints[:1]

    assert alone[0] in etcdctl(real_etcd, alone, "endpoint", "status")
    assert "restart" in etcdctl(real_etcd, alone, "get", "before", "--consistency=s")
    assert len(etcdctl(real_etcd, alone, "member", "list", "--consistency=s").splitlines()) == 3
    etcdctl(real_etcd, alone, "snapshot", "save", str(tmp_path / "backup"))
    assert b"restart" in (tmp_path / "backup").read_bytes()
