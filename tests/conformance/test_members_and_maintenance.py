"""Membership changes and maintenance calls get the same responses from etcd and our server."""

from collections.abc import Callable

import pytest
from google.protobuf.message import Message

from kvstore.wire.pb import rpc_pb2
from tests.support.clients.target import Target
from tests.support.clusters.process import ClusterProcess, Program

pytestmark = [pytest.mark.etcd, pytest.mark.slow]

UNKNOWN = 0xDEAD
URL = "http://127.0.0.1:9"

Outcomes = list[tuple[str, str, str]]


def body(target: Target) -> Outcomes:
    """Send one member all the requests that it must reject, and some that it must accept."""
    outcomes: Outcomes = []

    def send(rpc: str, request: Message, shown: Callable[[Message], str] = lambda _: "") -> Message:
        outcome = target.call(rpc, request)
        response = shown(outcome.response) if outcome.response is not None else ""
        outcomes.append((f"{rpc} {request}", outcome.code, outcome.text + response))
        return outcome.response if outcome.response is not None else request

    status = target.call("Status", rpc_pb2.StatusRequest()).response
    assert isinstance(status, rpc_pb2.StatusResponse)
    me = status.header.member_id

    def without_me(rpc: str, request: Message) -> None:
        send(rpc, request)
        outcomes[-1] = (f"{rpc} of itself", *outcomes[-1][1:])

    for urls in ([], ["127.0.0.1:1"], ["http://127.0.0.1"], ["ftp://a:1"], ["http://a:1/path"]):
        send("MemberAdd", rpc_pb2.MemberAddRequest(peerURLs=urls))
    without_me("MemberRemove", rpc_pb2.MemberRemoveRequest(ID=me))

    def learner_of(response: Message) -> str:
        assert isinstance(response, rpc_pb2.MemberAddResponse)
        member = response.member
        assert response.header.revision == 0
        return f"{list(member.peerURLs)} {member.isLearner} {member.name!r} {len(response.members)}"

    learner = rpc_pb2.MemberAddRequest(peerURLs=[URL], isLearner=True)
    added = send("MemberAdd", learner, learner_of)
    assert isinstance(added, rpc_pb2.MemberAddResponse)
    without_me("MoveLeader", rpc_pb2.MoveLeaderRequest(targetID=added.member.ID))
    without_me("MemberRemove", rpc_pb2.MemberRemoveRequest(ID=added.member.ID))
    send("MoveLeader", rpc_pb2.MoveLeaderRequest(targetID=UNKNOWN))
    without_me("MoveLeader", rpc_pb2.MoveLeaderRequest(targetID=me))

    def alarms(response: Message) -> str:
        assert isinstance(response, rpc_pb2.AlarmResponse)
        return str([(alarm.memberID, alarm.alarm) for alarm in response.alarms])

    actions = rpc_pb2.AlarmRequest
    for action, alarm in (
        (actions.GET, rpc_pb2.NONE),
        (actions.ACTIVATE, rpc_pb2.NOSPACE),
        (actions.ACTIVATE, rpc_pb2.NOSPACE),
        (actions.GET, rpc_pb2.NONE),
        (actions.GET, rpc_pb2.CORRUPT),
        (actions.DEACTIVATE, rpc_pb2.CORRUPT),
        (actions.DEACTIVATE, rpc_pb2.NOSPACE),
        (actions.GET, rpc_pb2.NONE),
    ):
        send("Alarm", actions(action=action, memberID=7, alarm=alarm), alarms)
    send("Defragment", rpc_pb2.DefragmentRequest(), lambda response: str(response.ByteSize()))
    send("Hash", rpc_pb2.HashRequest())
    for version in ("", "x", "3", "3.9"):
        send("Downgrade", rpc_pb2.DowngradeRequest(version=version))
    return outcomes


def test_membership_and_maintenance_responses_match_etcd(
    reference_etcd: Program, candidate: Program
) -> None:
    results: list[Outcomes] = []
    for program in (reference_etcd, candidate):
        with ClusterProcess(program, 1) as cluster:
            target = Target(program.name, cluster.endpoints)
            target.wait_until_versions_are_decided()
            results.append(body(target))
            target.close()
    theirs, ours = results
    # On a busy machine, a removed etcd may exit before it sends this response.
    removed = ("MemberRemove of itself", "OK", "")
    theirs = [removed if step[:2] == (removed[0], "DEADLINE_EXCEEDED") else step for step in theirs]
    differences = [(our, their) for our, their in zip(ours, theirs, strict=True) if our != their]
    assert not differences, "\n".join(map(str, differences))
