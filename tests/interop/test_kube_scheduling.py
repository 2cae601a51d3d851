"""A real kube-scheduler still makes the recorded decisions."""

import gzip
import json
import os
from pathlib import Path

import pytest

from tests.conformance.test_kube_scheduling import COUNT, RECORDING
from tests.support.controllers.scheduling_states import drawn_state
from tests.support.kube.real_scheduler import real_scheduler

BINARIES = os.environ.get("KVSTORE_KUBERNETES", "")

pytestmark = [
    pytest.mark.skipif(not BINARIES, reason="run by tests/interop/scripts/kube_scheduling.sh"),
    pytest.mark.timeout(3600),
]


def test_the_recorded_decisions_are_those_of_a_real_scheduler(tmp_path: Path) -> None:
    """KVSTORE_RECORD=1 updates the recording."""
    with real_scheduler(Path(BINARIES) / "kube-scheduler", tmp_path) as scheduler:
        states = [drawn_state(seed) for seed in range(COUNT)]
        found = [{"state": state.digest, **scheduler.decide(state)} for state in states]
    if os.environ.get("KVSTORE_RECORD"):
        text = json.dumps(found, separators=(",", ":"))
        RECORDING.write_bytes(gzip.compress(text.encode(), 9, mtime=0))
    assert found == json.loads(gzip.decompress(RECORDING.read_bytes()))
