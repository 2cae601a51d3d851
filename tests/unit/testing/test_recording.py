"""How failed calls are recorded: a wrong `refused` would make a correct store look faulty."""

import asyncio
from pathlib import Path

import pytest

from kvstore.base.errors import Code, Compacted, NoLeader, RpcError, SpaceExceeded
from kvstore.check import Outcome
from kvstore.client import Client
from kvstore.client.errors import WriteOutcomeUnknown
from kvstore.testing import AsyncRecordingClient, RecordingClient, SharedRecorder


@pytest.mark.parametrize(
    ("error", "outcome"),
    [
        (Compacted(5), Outcome.REFUSED),
        (NoLeader(), Outcome.REFUSED),
        (WriteOutcomeUnknown(Code.DEADLINE_EXCEEDED, "too late"), Outcome.UNKNOWN),
        (SpaceExceeded(), Outcome.UNKNOWN),  # etcd may have applied the write anyway
        (KeyboardInterrupt(), Outcome.UNKNOWN),
    ],
)
def test_an_error_is_recorded_with_the_outcome_that_it_implies(
    error: BaseException, outcome: Outcome
) -> None:
    recorder = SharedRecorder()

    def fails() -> None:
        raise error

    with Client("127.0.0.1:1") as client, pytest.raises(type(error)):
        RecordingClient(client, recorder, "a").call("write", {"value": 1}, fails)
    (recorded,) = recorder.history().operations
    assert recorded.outcome is outcome
    assert recorded.returned >= recorded.invoked


def test_a_lock_held_by_another_client_is_refused_but_an_error_is_unknown() -> None:
    recorder = SharedRecorder()

    def lost() -> int:
        raise WriteOutcomeUnknown(Code.UNAVAILABLE, "gone")

    with Client("127.0.0.1:1") as client:
        recording = RecordingClient(client, recorder, "a", endpoint="m1")
        assert recording.lock("lock", lambda: 7, lease=3)
        assert not recording.lock("lock", lambda: None)
        with pytest.raises(RpcError):
            recording.lock("lock", lost)
    taken, refused, unknown = recorder.history().operations
    assert taken.fields == {"revision": 7}
    assert taken.arguments == {"name": "lock", "lease": 3}
    assert (refused.outcome, unknown.outcome) == (Outcome.REFUSED, Outcome.UNKNOWN)
    assert taken.endpoint == "m1"


async def test_from_env_returns_a_client_that_records(tmp_path: Path) -> None:
    environment = {"ETCDCTL_ENDPOINTS": "127.0.0.1:1", "HOME": str(tmp_path)}
    with RecordingClient.from_env(environment=environment) as client:
        client.call("read", {}, lambda: None)
    async with AsyncRecordingClient.from_env(
        environment=environment, recorder=client.recorder, name="ann"
    ) as other:
        await other.call("read", {}, lambda: asyncio.sleep(0))
    assert [operation.client for operation in client.recorder.history().operations] == [
        "client",
        "ann",
    ]
