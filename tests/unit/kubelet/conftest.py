from collections.abc import Iterator
from pathlib import Path

import pytest

from kvstore_kube.kubelet import kubelet
from tests.unit.kubelet.kubelet_machine import Machine, Way


@pytest.fixture(params=Way)
def way(request: pytest.FixtureRequest) -> Way:
    return Way(request.param)


@pytest.fixture
def machine(tmp_path: Path, way: Way, monkeypatch: pytest.MonkeyPatch) -> Iterator[Machine]:
    monkeypatch.setattr(kubelet, "_POLL_S", 0.0)
    monkeypatch.setattr(kubelet, "_READ_MANIFESTS_EVERY_S", 0.01)
    made = Machine(tmp_path, way)
    yield made
    made.check_statuses()
