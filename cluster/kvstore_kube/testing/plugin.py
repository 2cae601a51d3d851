"""The pytest plugin: one cluster per test process, and one namespace per test.

The cluster's modules are imported only when a fixture is used.
"""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from kvstore_kube.launcher.controls import Faults, Report
    from kvstore_kube.testing.kube_cluster import KubeCluster


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option that chooses the release."""
    about = "Kubernetes release of the kube_cluster fixture, such as 1.35 (default: the newest)"
    parser.getgroup("kvstore").addoption("--kvstore-kube-version", metavar="VERSION", help=about)
    parser.addini("kvstore_kube_version", about)


@pytest.fixture(scope="session")
def kube_cluster_options() -> Mapping[str, Any]:
    """Arguments for `KubeCluster`. Override it in conftest.py: `{"garbage_collection": True}`."""
    return {}


@pytest.fixture(scope="session")
def kube_cluster(
    request: pytest.FixtureRequest, kube_cluster_options: Mapping[str, Any]
) -> Iterator["KubeCluster"]:
    """A Kubernetes API server, started on first use and shared by the session."""
    from kvstore.base.platforms import require_unix

    require_unix("a test cluster", lambda line: pytest.fail.Exception(line, pytrace=False))
    from kvstore_kube.testing.kube_cluster import KubeCluster

    used = {name for item in request.session.items for name in getattr(item, "fixturenames", ())}
    needed = {"faults": "kube_faults" in used, "report": "kube_report" in used}
    version = request.config.getoption("kvstore_kube_version") or request.config.getini(
        "kvstore_kube_version"
    )
    with KubeCluster(**{"version": version, **needed, **kube_cluster_options}) as cluster:
        yield cluster


@pytest.fixture
def kube_faults(kube_cluster: "KubeCluster") -> Iterator["Faults"]:
    """Injects faults into the API server; they are removed after the test."""
    yield kube_cluster.faults
    kube_cluster.faults.clear()


@pytest.fixture
def kube_report(kube_cluster: "KubeCluster") -> Iterator["Report"]:
    """What clients have done since the test began. pytest shows it if the test fails."""
    kube_cluster.report.reset()
    yield kube_cluster.report
    print(kube_cluster.report.text())  # pytest captures it


@pytest.fixture
def kube_namespace(kube_cluster: "KubeCluster") -> str:
    """A namespace that only this test uses."""
    return kube_cluster.create_namespace()


@pytest.fixture
def kubeconfig(kube_cluster: "KubeCluster", kube_namespace: str) -> Path:
    """The path of an admin kubeconfig whose context uses this test's namespace."""
    return kube_cluster.kubeconfig(namespace=kube_namespace)
