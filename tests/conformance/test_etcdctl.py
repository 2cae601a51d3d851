"""etcdctl gives the same output and exit codes against etcd and against our server."""

import os

import pytest

from tests.conformance.etcdctl_script import SCRIPT
from tests.conformance.etcdctl_session import transcript
from tests.support.clusters.etcd import etcd_tool
from tests.support.clusters.process import ClusterProcess, Program

pytestmark = [pytest.mark.etcd, pytest.mark.slow]


@pytest.fixture(scope="module")
def etcdctl() -> str:
    return etcd_tool("etcdctl")


@pytest.fixture(scope="module")
def printed_by_etcd(etcdctl: str, reference_etcd: Program) -> list[tuple[str, int, str]]:
    """The output of etcdctl against etcd."""
    with ClusterProcess(reference_etcd, 3) as cluster:
        return transcript([etcdctl], cluster.endpoints[0], SCRIPT)


@pytest.mark.parametrize("member", [0, 1, 2] if "KVSTORE_FULL" in os.environ else [1])
def test_etcdctl_prints_the_same_against_every_endpoint(
    etcdctl: str, printed_by_etcd: list[tuple[str, int, str]], candidate: Program, member: int
) -> None:
    with ClusterProcess(candidate, 3) as cluster:
        printed = transcript([etcdctl], cluster.endpoints[member], SCRIPT)
    for expected, got in zip(printed_by_etcd, printed, strict=True):
        assert got == expected
