"""A real kube-apiserver still gives the recorded responses to Kubernetes' conformance specs."""

import contextlib
import http.client
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.interop.spec_recorder import record
from tests.support.clusters.etcd import real_etcd
from tests.support.kube import specs as kube_specs
from tests.support.kube.real_apiserver import TOKEN, real_api_server, unverified
from tests.support.kube.specs import OF_EACH_SERVER, Replay

BINARIES = os.environ.get("KVSTORE_KUBERNETES", "")

pytestmark = [
    pytest.mark.skipif(not BINARIES, reason="run by tests/interop/scripts/kube_specs.sh"),
    pytest.mark.etcd,
    pytest.mark.timeout(1800),
]


@contextlib.contextmanager
def replay(directory: Path) -> Iterator[tuple[str, Replay]]:
    """Yield the address of a fresh server with nodes, and a replayer for it."""
    program = Path(BINARIES) / "kube-apiserver"
    with real_etcd() as etcd:
        store = [f"--etcd-servers=http://{etcd.members[0].endpoint}"]
        with real_api_server(program, store, directory, "--allow-privileged") as port:
            address = f"127.0.0.1:{port}"
            connection = http.client.HTTPSConnection(address, context=unverified())
            with contextlib.closing(connection):
                asking = Replay(connection, TOKEN)
                asking.prepare()
                yield address, asking


def test_the_recorded_responses_are_those_of_a_real_server(tmp_path: Path) -> None:
    """KVSTORE_RECORD=1 runs the specs and updates the recording."""
    if os.environ.get("KVSTORE_RECORD"):
        with replay(tmp_path / "recorded") as (address, _):
            kube_specs.write(record(Path(BINARIES) / "e2e.test", address, tmp_path))
    with replay(tmp_path / "asked") as (_, asking):
        found = {
            name: lines
            for name, steps in kube_specs.read().items()
            if (lines := list(asking.differences(steps, OF_EACH_SERVER)))
        }
    assert not found, "\n".join(f"{name}\n  " + "\n  ".join(found[name]) for name in found)
