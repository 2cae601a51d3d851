"""Replays Kubernetes' conformance specs: our API server must respond as a real one did.

Their requests were recorded; `tests/interop/scripts/kube_specs.sh` runs them against a live server.
"""

import http.client
from collections.abc import Iterator
from contextlib import closing
from urllib.parse import urlsplit

import pytest

from kvstore_kube.testing import KubeCluster
from tests.support.kube import specs as kube_specs
from tests.support.kube.conversation import ADMIN, ISSUER, write_tokens
from tests.support.kube.real_apiserver import unverified
from tests.support.kube.specs import OF_EACH_SERVER, Replay

pytestmark = pytest.mark.slow

SPECS = kube_specs.read()
_SOON = "set synchronously here, asynchronously upstream"
_FIELD_MANAGER = "upstream records its controller as a field manager"
DIFFERENCES = OF_EACH_SERVER | {
    "DELETE customresourcedefinitions"
    " .answer.metadata.managedFields[2].fieldsV1.f:status.f:conditions": _SOON,
    "DELETE customresourcedefinitions .answer.status.conditions": _SOON,
    "GET leases .answer.items": "upstream has one lease per API server",
    "GET servicecidrs .answer.items[0].metadata.managedFields": _FIELD_MANAGER,
    "GET servicecidrs .answer.metadata.managedFields": _FIELD_MANAGER,
    "PATCH flowschemas .answer.status.conditions": _SOON,
    "POST flowschemas .answer.status.conditions": _SOON,
}
"""Keyed by method, resource and location of the difference."""


@pytest.fixture(scope="module")
def replay(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Replay]:
    """One server for all specs, with nodes."""
    tokens = write_tokens(tmp_path_factory.mktemp("tokens"))
    flags = [
        f"--token-auth-file={tokens}",
        f"--service-account-issuer={ISSUER}",
        "--service-cluster-ip-range=10.0.0.0/24",
    ]
    with KubeCluster(version="1.33", flags=flags) as cluster:
        address = urlsplit(cluster.url).netloc
        connection = http.client.HTTPSConnection(address, context=unverified())
        with closing(connection):
            player = Replay(connection, ADMIN)
            player.prepare()
            yield player


@pytest.mark.parametrize("name", SPECS, ids=str)
def test_a_spec_gets_the_same_responses_as_from_a_real_server(replay: Replay, name: str) -> None:
    found = list(replay.differences(SPECS[name], DIFFERENCES))
    assert not found, "\n".join(found)
