"""Membership changes in a simulated cluster."""

import pytest

from kvstore.base.errors import TooManyRequests
from kvstore.base.ids import MemberId
from kvstore.member.changes import Change, ChangeKind
from kvstore.simulation.fakes.host import SimLinks
from kvstore.simulation.machine import Machine
from kvstore.transport.session import Channel
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import Status
from tests.support.simulated.member_lab import ELECTION_S, MemberLab


def lab_of(members: int) -> MemberLab:
    """Return a cluster whose members have published their attributes and allow changes."""
    lab = MemberLab(members)
    lab.publish()
    return lab


def add(
    lab: MemberLab, at: Machine, url: str = "http://new:1", *, is_learner: bool = False
) -> MemberId:
    request = rpc_pb2.MemberAddRequest(peerURLs=[url], isLearner=is_learner)
    result = lab.call(at, "Cluster/MemberAdd", request, rpc_pb2.MemberAddResponse)
    assert isinstance(result, rpc_pb2.MemberAddResponse), result
    return MemberId(result.member.ID)


def remove(lab: MemberLab, at: Machine, member: MemberId) -> list[int] | Status:
    request = rpc_pb2.MemberRemoveRequest(ID=member)
    result = lab.call(at, "Cluster/MemberRemove", request, rpc_pb2.MemberRemoveResponse)
    return result if isinstance(result, Status) else [each.ID for each in result.members]


def promote(lab: MemberLab, at: Machine, member: MemberId) -> Status | None:
    request = rpc_pb2.MemberPromoteRequest(ID=member)
    result = lab.call(at, "Cluster/MemberPromote", request, rpc_pb2.MemberPromoteResponse)
    return result if isinstance(result, Status) else None


def listed(lab: MemberLab, at: Machine) -> dict[int, bool]:
    """Return each member's ID, and whether it is a learner."""
    request = rpc_pb2.MemberListRequest(linearizable=True)
    result = lab.call(at, "Cluster/MemberList", request, rpc_pb2.MemberListResponse)
    assert isinstance(result, rpc_pb2.MemberListResponse), result
    return {member.ID: member.isLearner for member in result.members}


def voters(machine: Machine) -> frozenset[MemberId]:
    return machine.node.member.consensus.membership.voters


@pytest.mark.parametrize("via_leader", [True, False])
def test_a_joining_member_becomes_a_voter_automatically(*, via_leader: bool) -> None:
    lab = lab_of(3)
    at = lab.leader() if via_leader else lab.follower()
    lab.put(at, b"k", b"v")
    new = add(lab, at)
    assert listed(lab, at)[new] is False
    assert new not in voters(at)
    joined = lab.join(new)
    lab.elapse(2.0)
    assert new in voters(lab.leader())
    assert lab.value(joined, b"k") == b"v"


def test_a_single_member_keeps_serving_until_the_second_starts() -> None:
    lab = lab_of(1)
    new = add(lab, lab.leader())
    lab.put(lab.leader(), b"k", b"v")
    lab.join(new)
    lab.elapse(2.0)
    assert voters(lab.leader()) == {MemberId(1), new}


def test_a_learner_is_promoted_once_it_has_caught_up_and_not_before() -> None:
    lab = lab_of(3)
    new = add(lab, lab.leader(), is_learner=True)
    for number in range(20):
        lab.put(lab.leader(), b"k%d" % number, b"v")
    refused = promote(lab, lab.follower(), new)
    assert refused is not None
    assert "in sync with leader" in refused.text
    learner = lab.join(new)
    lab.elapse(2.0)
    assert listed(lab, lab.leader())[new] is True
    assert learner.node.member.is_learner
    assert promote(lab, lab.follower(), new) is None
    lab.elapse(1.0)
    assert new in voters(lab.leader())
    assert not learner.node.member.is_learner


def test_a_removed_follower_responds_and_stops() -> None:
    lab = lab_of(3)
    gone = lab.follower()
    rest = remove(lab, gone, gone.id)
    assert isinstance(rest, list), rest
    assert gone.id not in rest
    lab.elapse(1.0)
    assert not gone.is_alive
    assert voters(lab.leader()) == {each.id for each in lab.machines if each is not gone}


def test_a_leader_transfers_leadership_before_it_is_removed() -> None:
    lab = lab_of(3)
    leader = lab.leader()
    changes = max(each.node.member.leader_changes for each in lab.machines)
    rest = remove(lab, leader, leader.id)
    assert isinstance(rest, list), rest
    lab.elapse(1.0)
    assert not leader.is_alive
    after = lab.leader()
    assert leader.id not in voters(after)
    assert after.node.member.leader_changes <= changes + 2
    lab.put(after, b"k", b"v")


def test_the_last_member_and_a_needed_one_cannot_be_removed() -> None:
    lab = lab_of(1)
    refused = remove(lab, lab.leader(), MemberId(1))
    assert isinstance(refused, Status)
    assert "not enough started members" in refused.text
    lab = lab_of(3)
    down = lab.follower()
    down.kill()
    lab.elapse(0.1)
    up = next(each for each in lab.machines if each.is_alive and not each.leads)
    lab.elapse(1.0)
    refused = remove(lab, lab.leader(), up.id)
    assert isinstance(refused, Status)
    assert refused.text == "etcdserver: unhealthy cluster"


def test_concurrent_changes_are_applied_one_at_a_time() -> None:
    lab = lab_of(3)
    results: list[bytes | Status] = []
    for number in range(4):
        request = rpc_pb2.MemberAddRequest(peerURLs=[f"http://new{number}:1"])
        lab.submit(lab.machines[number % 3], "Cluster/MemberAdd", request, results)
    lab.elapse(8.0)
    # Voters that have not started may cause refusals, but no change is lost or applied twice.
    added = [
        rpc_pb2.MemberAddResponse.FromString(result).member.ID
        for result in results
        if isinstance(result, bytes)
    ]
    assert len(results) == 4
    assert set(added) == set(listed(lab, lab.leader())) - {1, 2, 3}


def test_a_change_accepted_by_a_deposed_leader_succeeds_or_has_an_unknown_outcome() -> None:
    lab = lab_of(3)
    deposed = lab.leader()
    lab.isolate(deposed)
    results: list[bytes | Status] = []
    request = rpc_pb2.MemberAddRequest(peerURLs=["http://new:1"])
    lab.submit(deposed, "Cluster/MemberAdd", request, results)
    lab.elapse(2 * ELECTION_S + 6.0)
    lab.heal()
    lab.elapse(10.0)
    (result,) = results
    assert isinstance(result, Status)
    assert result.text.startswith(("etcdserver: request timed out", "etcdserver: unhealthy"))
    assert set(listed(lab, lab.leader())) == {1, 2, 3}


def test_a_response_to_an_earlier_incarnation_completes_no_change(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    lab = lab_of(3)
    leader, follower = lab.leader(), lab.follower()
    sent: list[tuple[Channel, bytes]] = []
    send = SimLinks.send

    def hold_changes(links: SimLinks, to: MemberId, channel: Channel, payload: bytes) -> bool:
        if channel is not Channel.CLUSTER:
            return send(links, to, channel, payload)
        sent.append((channel, payload))
        return True

    monkeypatch.setattr(SimLinks, "send", hold_changes)
    outcomes: list[object] = []
    unknown = Change(kind=ChangeKind.PROMOTE, member=MemberId(99))
    follower.node.reconfiguration.change(unknown, outcomes.append)
    leader.node.member.receive(follower.id, *sent.pop())
    late_refusal = sent.pop()
    follower.kill()
    follower.restart()
    lab.elapse(1.0)

    follower.node.reconfiguration.change(unknown, outcomes.append)
    assert sent
    follower.node.member.receive(leader.id, *late_refusal)

    assert outcomes == []


def test_waiting_changes_are_limited() -> None:
    lab = lab_of(1)
    change = Change(kind=ChangeKind.UPDATE, member=MemberId(1), peer_urls=("http://new:1",))
    reconfiguration, results = lab.leader().node.reconfiguration, []
    with pytest.raises(TooManyRequests):  # noqa: PT012 - the limit is internal
        for _ in range(1000):
            reconfiguration.change(change, results.append)
    lab.elapse(2.0)
    assert set(results) == {None}


def test_the_last_member_says_why_it_cannot_leave_and_goes_on() -> None:
    lab, refusals = lab_of(1), []
    lab.leader().node.voters.leave(refusals.append)
    lab.put(lab.leader(), b"k", b"v")
    assert refusals == ["etcdserver: re-configuration failed due to not enough started members"]
