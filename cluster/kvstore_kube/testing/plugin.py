"""The pytest plugin: one cluster per test process, and one namespace per test.

The cluster's modules are imported only when a fixture is used.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from kvstore_kube.testing.kube_cluster import KubeCluster


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option that chooses the release."""
    about = "Kubernetes release of the kube_cluster fixture, such as 1.35 (default: the newest)"
    parser.getgroup("kvstore").addoption("--kube-version", metavar="VERSION", help=about)
    parser.addini("kube_version", about)


@pytest.fixture(scope="session")
def kube_cluster(pytestconfig: pytest.Config) -> Iterator["KubeCluster"]:
    """A Kubernetes API server, started on first use and shared by the session."""
    from kvstore_kube.testing.kube_cluster import KubeCluster

    version = pytestconfig.getoption("kube_version") or pytestconfig.getini("kube_version")
    with KubeCluster(version=version) as cluster:
        yield cluster


@pytest.fixture
def kube_namespace(kube_cluster: "KubeCluster") -> str:
    """A namespace that only this test uses."""
    return kube_cluster.create_namespace()


@pytest.fixture
def kubeconfig(kube_cluster: "KubeCluster", kube_namespace: str) -> Path:
    """The path of an admin kubeconfig whose context uses this test's namespace."""
    return kube_cluster.kubeconfig(namespace=kube_namespace)
