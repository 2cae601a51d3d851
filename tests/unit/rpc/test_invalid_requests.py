"""Requests that no generated client sends, or too many at once: each gets an error."""

import pytest
from google.protobuf.empty_pb2 import Empty

from kvstore.base.errors import (
    AuthenticationFailed,
    Code,
    InvalidDowngradeTarget,
    ProtocolError,
    TooManyRequests,
    UnknownMethod,
)
from kvstore.base.version import ETCD_SERIES
from kvstore.rpc.call import StreamMethod
from kvstore.rpc.services.auth import PASSWORDS_PENDING_MAX
from kvstore.transport.session import Channel
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import Status, StreamRequest, UnaryRequest
from tests.support.simulated.member_lab import MemberLab
from tests.unit.rpc.test_logins import SETUP
from tests.unit.rpc.test_range_stream import PATH, Collector

TRUNCATED = b"\x0a\x05k"
MAJOR, MINOR = map(int, ETCD_SERIES.split("."))


@pytest.fixture
def lab():
    return MemberLab(1)


def status_of(lab, path, raw):
    leader = lab.leader()
    if isinstance(leader.methods[path], StreamMethod):
        collector = Collector()
        StreamRequest(lab._wire, leader, path, collector, message_s=0.0001).request(raw)
        lab.elapse(0.05)
        return collector.status
    results = []
    UnaryRequest(lab._wire, leader, path, raw, results.append, timeout_s=1.0)
    lab.elapse(0.05)
    return results[0]


def test_every_rpc_refuses_a_truncated_message(lab, caplog):
    lab.put(lab.leader(), b"k", b"v")
    statuses = {path: status_of(lab, path, TRUNCATED) for path in lab.leader().methods}
    accepted = {
        path: status
        for path, status in statuses.items()
        if not (isinstance(status, Status) and "unmarshal" in status.text)
    }
    assert list(accepted) == ["/grpc.health.v1.Health/List"], "only it ignores its request"
    assert not [record for record in caplog.records if record.exc_info]
    assert lab.value(lab.leader(), b"k") == b"v"


@pytest.mark.parametrize(
    ("rpc", "request_", "text"),
    [
        ("Alarm", rpc_pb2.AlarmRequest(action=9), "error unmarshalling request"),
        ("Alarm", rpc_pb2.AlarmRequest(action=1, alarm=9), "error unmarshalling request"),
        ("Downgrade", rpc_pb2.DowngradeRequest(action=9), UnknownMethod.message),
        (
            "Downgrade",
            rpc_pb2.DowngradeRequest(action="ENABLE", version=f"{MAJOR}.{MINOR - 1}"),
            InvalidDowngradeTarget.message,
        ),
    ],
)
def test_an_impossible_maintenance_action_does_not_reach_the_log(lab, rpc, request_, text):
    lab.put(leader := lab.leader(), b"k", b"v")
    applied = leader.node.member.keyspace.applied_index
    assert text in lab.call(leader, f"Maintenance/{rpc}", request_, Empty).text
    assert leader.node.member.keyspace.applied_index == applied


@pytest.mark.parametrize("message", [b"q", b"x" + bytes(8), b"r" + bytes(8) + TRUNCATED])
def test_a_malformed_load_report_costs_only_the_link(lab, message):
    member = lab.leader().node.member
    with pytest.raises(ProtocolError, match="load of clients"):
        member.receive(2, Channel.LOAD, message)
    assert member.failure is None


def test_too_many_requests_for_the_top_clients_are_refused_and_the_rest_served(lab):
    results = []
    for _ in range(300):
        lab.submit(lab.leader(), "/kvstorepb.ClientLoad/Top", Empty(), results)
    lab.elapse(3.0)
    refusals = [result.text for result in results if isinstance(result, Status)]
    assert set(refusals) == {TooManyRequests.message}
    assert len(refusals) < len(results) == 300


def test_a_range_stream_without_a_quorum_fails():
    lab, collector = MemberLab(), Collector()
    lab.isolate(leader := lab.leader())
    call = StreamRequest(lab._wire, leader, PATH, collector, message_s=0.0001)
    call.metadata = {}
    call.request(rpc_pb2.RangeRequest(key=b"k").SerializeToString())
    lab.elapse(10.0)
    assert (collector.status.code, collector.messages) == (Code.UNAVAILABLE, [])


def test_a_flood_of_logins_is_bounded(lab, monkeypatch):
    for rpc, request, response in SETUP:
        lab.call(lab.leader(), f"Auth/{rpc}", request, response)
    monkeypatch.setattr("kvstore.rpc.services.auth.matches", lambda *_: False)
    results, login = [], rpc_pb2.AuthenticateRequest(name="root", password="wrong")
    for _ in range(2 * PASSWORDS_PENDING_MAX):
        lab.submit(lab.leader(), "Auth/Authenticate", login, results)
    lab.elapse(5.0)
    assert len(results) == 2 * PASSWORDS_PENDING_MAX
    texts = {result.text for result in results}
    assert texts == {AuthenticationFailed.message, TooManyRequests.message}


@pytest.mark.parametrize("broken", ["hashed", "matches"])
def test_a_failure_of_the_password_thread_lets_nobody_in(lab, monkeypatch, broken):
    def fail(*_, **__):
        raise ValueError("unexpected error")

    for rpc, request, response in SETUP[: 4 * (broken == "matches")]:
        lab.call(lab.leader(), f"Auth/{rpc}", request, response)
    monkeypatch.setattr(f"kvstore.rpc.services.auth.{broken}", fail)
    rpc = "Auth/Authenticate" if broken == "matches" else "Auth/UserAdd"
    credentials = rpc_pb2.AuthenticateRequest(name="root", password="first")
    assert lab.call(lab.leader(), rpc, credentials, Empty).code == Code.INTERNAL
    assert lab.leader().node.member.failure is None
