"""Replays the requests of the kubectl stories, and compares with a real server's responses."""

from contextlib import closing

import pytest

from tests.support.kube import recording as kube_recording
from tests.support.kube.kubectl_story import NAMES, prepare, recording_of
from tests.support.kube.recording import Replay

pytestmark = pytest.mark.slow

_SOON = "known at once here, a moment later there"
DIFFERENCES = {
    "POST apiservices .answer.status.conditions": _SOON,
    "POST flowschemas .answer.status.conditions": _SOON,
    "GET v1.other.example.com .answer.metadata.managedFields": "who found out is noted there",
    "GET v1.other.example.com .answer.rows[0].object.metadata.managedFields": "as above",
    "GET daemon .answer.rows[0].object.metadata.annotations": "tables leave out one of Go's own",
}
"""Known differences, by method, last path segment and field path."""


@pytest.mark.parametrize("name", NAMES)
def test_recorded_requests_get_a_real_servers_responses(new_kube: str, name: str) -> None:
    prepare(new_kube, name)
    with closing(Replay(new_kube)) as replay:
        wrong = [
            f"kubectl {request.command}: {request.method} {request.path}: {difference}"
            for request in kube_recording.read(recording_of(name))
            for difference in replay.differences(request, DIFFERENCES)
        ]
    assert not wrong, "\n".join(wrong)
