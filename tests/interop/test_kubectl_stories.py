"""The recorded kubectl sessions still match a real kube-apiserver on a real etcd."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.clusters.etcd import real_etcd
from tests.support.kube import recording as kube_recording
from tests.support.kube.kubectl_story import NAMES, STORIES, recording_of, run_story
from tests.support.kube.real_apiserver import real_api_server

BINARIES = os.environ.get("KVSTORE_KUBERNETES", "")

pytestmark = [
    pytest.mark.skipif(not BINARIES, reason="run by tests/interop/scripts/kubectl_stories.sh"),
    pytest.mark.etcd,
    pytest.mark.timeout(1800),
]


@pytest.fixture(scope="module")
def real_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The address of a fresh kube-apiserver."""
    program = Path(BINARIES) / "kube-apiserver"
    with real_etcd() as etcd:
        store = [f"--etcd-servers=http://{etcd.members[0].endpoint}"]
        with real_api_server(program, store, tmp_path_factory.mktemp("real")) as port:
            yield f"127.0.0.1:{port}"


@pytest.mark.parametrize("name", NAMES)
def test_a_recorded_session_matches_a_real_server(
    real_server: str, tmp_path: Path, name: str
) -> None:
    """KVSTORE_RECORD=1 updates the recorded output and kubectl's requests."""
    path = STORIES / f"{name}.txt"
    now, recorded = run_story(name, f"{BINARIES}/kubectl", real_server, tmp_path)
    if os.environ.get("KVSTORE_RECORD"):
        path.write_text(now)
        kube_recording.write(recording_of(name), recorded)
    assert now == path.read_text()
