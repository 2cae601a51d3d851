"""One API server for all tests of a process; each test has a namespace of its own."""

import gc
from collections.abc import Iterator
from itertools import count

import pytest

from kvstore_kube.testing import KubeCluster
from tests.support.kube.conversation import write_tokens
from tests.support.kube.process import KubeClient, kube_cluster

_numbers = count(1)


@pytest.fixture
def forgotten_sockets() -> Iterator[None]:
    """Close sockets leaked by the Python Kubernetes client, so that a later test does not fail."""
    yield
    gc.collect()


@pytest.fixture(scope="session")
def kube(tmp_path_factory: pytest.TempPathFactory) -> Iterator[KubeClient]:
    """An API server on kvstore, without authentication."""
    with kube_cluster(tmp_path_factory.mktemp("kube")) as client:
        yield client


@pytest.fixture(scope="session", params=["kvstored", pytest.param("etcd", marks=pytest.mark.etcd)])
def kube_on_both(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[KubeClient]:
    """An API server on kvstore, or on a real etcd (parametrized)."""
    if request.param == "kvstored":
        yield request.getfixturevalue("kube")
        return
    program = request.getfixturevalue("reference_etcd")
    with kube_cluster(tmp_path_factory.mktemp("kube-etcd"), program=program) as client:
        yield client


@pytest.fixture(scope="module")
def new_kube(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The address of a new server of the recorded release, with only its bootstrap objects."""
    tokens = write_tokens(tmp_path_factory.mktemp("tokens"))
    with KubeCluster(version="1.33", flags=[f"--token-auth-file={tokens}"]) as cluster:
        yield cluster.url.removeprefix("https://")


def _namespace(client: KubeClient) -> str:
    name = f"test-{next(_numbers)}"
    client.create("/api/v1/namespaces", {"metadata": {"name": name}})
    return name


@pytest.fixture
def namespace(kube: KubeClient) -> str:
    """A namespace that only this test uses."""
    return _namespace(kube)


@pytest.fixture
def namespace_on_both(kube_on_both: KubeClient) -> str:
    """A namespace of `kube_on_both` that only this test uses."""
    return _namespace(kube_on_both)
