"""The end-to-end scenario, with some of our components replaced by Kubernetes' own."""

import os
from pathlib import Path

import pytest

from tests.support.containers.pod_networks import need_pod_networks
from tests.support.kube.mixed_cluster import around_a_real_api_server, with_real_controllers
from tests.support.kube.scenario import (
    a_claim_keeps_what_a_pod_wrote,
    a_rolling_update_under_load_fails_no_request_though_components_die,
    pods_run_are_reached_by_their_service_and_replaced,
)

BINARIES = os.environ.get("KVSTORE_KUBERNETES")
pytestmark = [
    pytest.mark.skipif(BINARIES is None, reason="KVSTORE_KUBERNETES is not set: `make interop`"),
    pytest.mark.timeout(1200),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]


@pytest.fixture(autouse=True)
async def _permitted() -> None:
    await need_pod_networks()


def test_our_components_serve_a_real_api_server(tmp_path: Path) -> None:
    with around_a_real_api_server(Path(BINARIES or ""), tmp_path) as cluster:
        a_claim_keeps_what_a_pod_wrote(cluster)
        pods_run_are_reached_by_their_service_and_replaced(cluster)
        a_rolling_update_under_load_fails_no_request_though_components_die(
            cluster, ["kube controller-manager", "kube scheduler"]
        )


def test_real_controllers_and_a_real_scheduler_serve_our_api_server_and_nodes(
    tmp_path: Path,
) -> None:
    with with_real_controllers(Path(BINARIES or ""), tmp_path) as cluster:
        pods_run_are_reached_by_their_service_and_replaced(cluster)
        a_rolling_update_under_load_fails_no_request_though_components_die(cluster, [])
