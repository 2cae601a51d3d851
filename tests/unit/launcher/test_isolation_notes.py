"""What `local up --nodes` says about the isolation that a cluster lacks."""

from pathlib import Path

import pytest

from kvstore.local.companion import Place
from kvstore_kube.kubelet.runtime.runc_runtime import why_unavailable
from kvstore_kube.launcher import nodes

pytestmark = pytest.mark.slow


def notes(directory: Path, **options: str) -> str:
    place = Place(directory=directory, base_port=20000, profile={}, argument="1", options=options)
    return "\n".join(nodes.plan(place).announcement)


def test_process_pods_are_announced_as_not_isolated(tmp_path: Path) -> None:
    assert "are not isolated" in notes(tmp_path)


@pytest.mark.needs("runc", "skopeo", "umoci")
def test_without_process_pods_the_shared_network_is_still_announced(tmp_path: Path) -> None:
    if why := why_unavailable():
        pytest.skip(why)
    for printed in (notes(tmp_path, **{"process-pods": "no"}), notes(tmp_path)):
        assert "are not isolated" not in printed
        assert "can reach the store" in printed
