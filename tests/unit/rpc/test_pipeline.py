import pytest

from kvstore.base.errors import RpcError
from kvstore.rpc.pipeline import check_call
from kvstore.rpc.streams import StreamRegistry
from tests.support.rpc.fake_calls import FakeStreamCall


class FakeMember:
    def __init__(self) -> None:
        self.is_learner = False
        self.without_leader_s = 0.0

    def seconds_without_leader(self) -> float:
        return self.without_leader_s


@pytest.fixture
def member() -> FakeMember:
    return FakeMember()


def test_a_learner_rejects_methods_for_voters(member: FakeMember) -> None:
    member.is_learner = True
    check_call(member, {}, on_learner=True)
    with pytest.raises(RpcError, match="etcdserver: rpc not supported for learner"):
        check_call(member, {}, on_learner=False)


def test_a_call_that_requires_a_leader_fails_without_one(member: FakeMember) -> None:
    member.without_leader_s = 0.1
    check_call(member, {"hasleader": "no"}, on_learner=False)
    with pytest.raises(RpcError, match="etcdserver: no leader"):
        check_call(member, {"hasleader": "true"}, on_learner=False)


def test_a_client_version_that_is_not_utf8_is_rejected(member: FakeMember) -> None:
    check_call(member, {"client-api-version": "3.5"}, on_learner=False)
    with pytest.raises(RpcError, match="etcdserver: invalid client api version"):
        check_call(member, {"client-api-version": "\xff"}, on_learner=False)


class Streams:
    def __init__(self, member: FakeMember) -> None:
        self.gate = StreamRegistry(member, election_timeout_s=1.0)
        self.ended: list[tuple[str, str]] = []

    def open(self, name: str, metadata: dict[str, str]) -> None:
        def end(error: Exception) -> None:
            self.ended.append((name, str(error)))

        self.release = self.gate(FakeStreamCall(metadata), end)


def test_only_streams_that_require_a_leader_fail_without_one(member: FakeMember) -> None:
    streams = Streams(member)
    streams.open("needs leader", {"hasleader": "true"})
    streams.open("content", {})

    member.without_leader_s = 2.9
    streams.gate.tick()
    assert streams.ended == []
    member.without_leader_s = 3.0
    streams.gate.tick()

    assert streams.ended == [("needs leader", "etcdserver: no leader")]


def test_an_unregistered_stream_is_left_alone(member: FakeMember) -> None:
    streams = Streams(member)
    streams.open("needs leader", {"hasleader": "true"})

    streams.release()
    member.without_leader_s = 60.0
    streams.gate.tick()
    streams.gate.stop()

    assert streams.ended == []


def test_stop_fails_every_stream(member: FakeMember) -> None:
    streams = Streams(member)
    streams.open("content", {})
    streams.gate.stop()

    assert streams.ended == [("content", "etcdserver: server stopped")]
