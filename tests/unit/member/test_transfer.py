from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult
from tests.support.simulated.member_lab import ELECTION_S, MemberLab


def put_during_transfer(lab: MemberLab, at: Machine, to: Machine) -> list[CallResult]:
    """Send a put during a leadership transfer."""
    lab.leader().node.member.consensus.transfer_leadership(to.id)
    results: list[CallResult] = []
    lab.submit(at, "KV/Put", rpc_pb2.PutRequest(key=b"k", value=b"v"), results)
    return results


def test_a_request_during_a_transfer_is_served_by_the_next_leader() -> None:
    lab = MemberLab(3)
    leader, target = lab.leader(), lab.follower()
    results = put_during_transfer(lab, leader, target)
    lab.elapse(1.0)
    assert lab.leader() is target
    assert isinstance(results[0], bytes)
    assert lab.value(leader, b"k") == b"v"


def test_a_failing_transfer_delays_requests_without_spinning() -> None:
    lab = MemberLab(3)
    leader, target = lab.leader(), lab.follower()
    target.pause(10.0)
    for at in (leader, next(each for each in lab.machines if each not in {leader, target})):
        results = put_during_transfer(lab, at, target)
        before = lab.sim.events_run
        lab.elapse(0.8 * ELECTION_S)
        assert not results
        assert lab.sim.events_run - before < 1000
        lab.elapse(ELECTION_S)
        assert isinstance(results[0], bytes)
        assert leader.leads
