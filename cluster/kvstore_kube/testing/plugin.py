"""The pytest plugin: one cluster per test process, and one namespace per test.

The cluster's modules are imported only when a fixture is used.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from kvstore_kube.testing.kube_cluster import KubeCluster


@pytest.fixture(scope="session")
def kube_cluster() -> Iterator["KubeCluster"]:
    """A Kubernetes API server, started on first use and shared by the session."""
    from kvstore_kube.testing.kube_cluster import KubeCluster

    with KubeCluster() as cluster:
        yield cluster


@pytest.fixture
def kube_namespace(kube_cluster: "KubeCluster") -> str:
    """A namespace that only this test uses."""
    return kube_cluster.create_namespace()


@pytest.fixture
def kubeconfig(kube_cluster: "KubeCluster", kube_namespace: str) -> Path:
    """The path of an admin kubeconfig whose context uses this test's namespace."""
    return kube_cluster.kubeconfig(namespace=kube_namespace)
