"""Read replicas in a simulated cluster: what they serve, how roles change, and what they cost."""

import pytest

from kvstore.apply.alarms import CORRUPT
from kvstore.base import errors
from kvstore.base.cluster_version import CHECKSUMS, READ_REPLICAS
from kvstore.base.ids import MemberId
from kvstore.base.limits import KIB, READ_REPLICAS_MAX, Limits
from kvstore.member.changes import Change, ChangeKind, changed
from kvstore.member.config import VersionConfig
from kvstore.member.maintenance.corruption import CorruptionCheck, contradicted
from kvstore.mvcc import HashResult
from kvstore.raft.consensus import Membership
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import replicas_pb2, rpc_pb2
from tests.simulation.members.calls import Status
from tests.support.simulated.member_lab import MemberLab
from tests.unit.member.test_corruption import PERIODIC, flip_a_stored_byte, raised
from tests.unit.member.test_reconfiguration import add, promote, remove, voters


def new_cluster(
    members: int = 3, limits: Limits | None = None, *, version: int = READ_REPLICAS
) -> MemberLab:
    """Return a cluster that has only just started."""

    def configure(machine: Machine) -> None:
        machine.versions = VersionConfig(version_max=version)
        machine.founding_version = version
        machine.publishes_name = True

    return MemberLab(members, limits, configure=configure)


def try_add(lab: MemberLab, at: Machine, url: str) -> MemberId | Status:
    request = replicas_pb2.ReadReplicaAddRequest(peerURLs=[url])
    result = lab.call(at, "/kvstorepb.ReadReplicas/Add", request, rpc_pb2.MemberAddResponse)
    return result if isinstance(result, Status) else MemberId(result.member.ID)


def add_replica(lab: MemberLab, url: str = "http://replica:1") -> MemberId:
    added = try_add(lab, lab.leader(), url)
    assert not isinstance(added, Status), added
    return added


def start_replica(lab: MemberLab, url: str = "http://replica:1") -> Machine:
    replica = lab.join(add_replica(lab, url))
    lab.elapse(1.0)
    return replica


def demote(lab: MemberLab, at: Machine, member: MemberId) -> str:
    """Return the refusal, or an empty string."""
    request = replicas_pb2.DemoteRequest(ID=member)
    result = lab.call(at, "/kvstorepb.ReadReplicas/Demote", request, rpc_pb2.MemberListResponse)
    return result.text if isinstance(result, Status) else ""


def replicas(lab: MemberLab, at: Machine) -> set[int]:
    request = rpc_pb2.MemberListRequest(linearizable=True)
    result = lab.call(at, "Cluster/MemberList", request, rpc_pb2.MemberListResponse)
    assert isinstance(result, rpc_pb2.MemberListResponse), result
    assert not any(member.isLearner and member.isReadReplica for member in result.members)
    return {member.ID for member in result.members if member.isReadReplica}


@pytest.mark.parametrize("members", [1, 3])
def test_a_replica_serves_like_a_voter_and_never_becomes_one(members: int) -> None:
    lab = new_cluster(members)
    replica = start_replica(lab)
    watched = lab.watch(replica, rpc_pb2.WatchCreateRequest(key=b"k"))
    lab.grant(replica, 7, 60)
    lab.put(replica, b"k", b"1", lease=7)
    lab.put(lab.leader(), b"k", b"2", lease=7)
    assert lab.value(replica, b"k") == b"2"
    assert lab.renew(replica, 7) == 60
    assert watched.values == [b"1", b"2"]
    lab.elapse(3.0)
    assert replicas(lab, replica) == {replica.id}
    assert len(voters(lab.leader())) == members


def test_a_new_cluster_accepts_a_replica_before_its_version_has_risen() -> None:
    lab = new_cluster()
    late = lab.machines[2]
    late.kill()
    leader = lab.leader()
    lab.elapse(0.5)
    assert leader.node.versions.version < READ_REPLICAS
    lab.sim.after(0.5, late.start)
    assert replicas(lab, leader) == set()
    assert {add_replica(lab)} == replicas(lab, leader)


def test_an_older_cluster_version_has_no_replicas() -> None:
    lab = new_cluster(version=CHECKSUMS)
    lab.elapse(7.0)
    refused = try_add(lab, lab.follower(), "http://replica:1")
    assert isinstance(refused, Status)
    assert refused.text == errors.ClusterVersionTooLow.message
    assert demote(lab, lab.leader(), lab.follower().id) == errors.ClusterVersionTooLow.message


def test_a_replica_confirms_no_read_and_no_write() -> None:
    lab = new_cluster()
    replica, leader = start_replica(lab), lab.leader()
    for other in lab.machines:
        if other not in {leader, replica}:
            other.kill()
    read = lab.call(replica, "KV/Range", rpc_pb2.RangeRequest(key=b"k"), rpc_pb2.RangeResponse)
    put = lab.call(replica, "KV/Put", rpc_pb2.PutRequest(key=b"k"), rpc_pb2.PutResponse)
    assert isinstance(read, Status)
    assert isinstance(put, Status)


@pytest.mark.slow
def test_a_replica_takes_the_place_of_a_dead_voter() -> None:
    lab = new_cluster()
    replica = start_replica(lab)
    lab.elapse(6.0)
    dead = lab.follower()
    dead.kill()
    assert promote(lab, replica, replica.id) is None
    assert demote(lab, replica, dead.id) == ""
    lab.leader().kill()
    dead.start()
    lab.elapse(3.0)
    lab.put(dead, b"k", b"v")
    assert replicas(lab, dead) == {dead.id}


def test_a_leader_hands_over_before_it_is_demoted() -> None:
    lab = new_cluster()
    lab.elapse(7.0)
    former = lab.leader()
    assert demote(lab, former, former.id) == ""
    assert lab.leader() is not former
    lab.put(former, b"k", b"v")
    assert replicas(lab, former) == {former.id}
    assert demote(lab, former, former.id) == errors.MemberNotVoter.message


def test_a_demotion_must_leave_a_quorum() -> None:
    lab = new_cluster()
    lab.elapse(7.0)
    lab.follower().kill()
    lab.elapse(1.0)
    assert demote(lab, lab.leader(), lab.follower().id) == errors.Unhealthy.message
    alone = new_cluster(1)
    start_replica(alone)
    refusal = demote(alone, alone.leader(), alone.leader().id)
    assert refusal == errors.NotEnoughStartedMembers.message


def test_a_dead_replica_is_not_promoted_however_much_of_the_log_it_has() -> None:
    lab = new_cluster(1)
    replica = start_replica(lab)
    replica.kill()
    lab.elapse(1.0)
    refused = promote(lab, lab.leader(), replica.id)
    assert refused is not None
    assert refused.text == errors.LearnerNotReady.message


@pytest.mark.slow
def test_replicas_that_never_start_block_no_change() -> None:
    lab = new_cluster()
    unstarted = [add_replica(lab, f"http://replica:{port}") for port in range(1, 5)]
    lab.elapse(6.0)
    leader = lab.leader()
    learner = add(lab, leader, "http://learner:1", is_learner=True)
    assert isinstance(remove(lab, leader, learner), list)
    voter = lab.join(add(lab, leader, "http://voter:1"))
    lab.elapse(6.0)
    assert voter.id in voters(leader)
    assert isinstance(remove(lab, leader, voter.id), list)
    lab.follower().kill()
    assert isinstance(remove(lab, leader, unstarted[0]), list)
    assert replicas(lab, leader) == set(unstarted[1:])


def with_replicas(count: int) -> Membership:
    """Return the voters 1 to 3, and replicas from 4 on."""
    membership = Membership(voters=frozenset(map(MemberId, (1, 2, 3))))
    for number in range(4, 4 + count):
        addition = Change(kind=ChangeKind.ADD_READ_REPLICA, member=MemberId(number))
        membership = changed(membership, addition, learners_max=0)
    return membership


def test_the_replicas_are_limited_and_a_repair_replaces_one_with_a_replica() -> None:
    full, new = with_replicas(READ_REPLICAS_MAX), MemberId(1000)
    for kind, member in ((ChangeKind.ADD_READ_REPLICA, new), (ChangeKind.DEMOTE, MemberId(1))):
        with pytest.raises(errors.TooManyReadReplicas):
            changed(full, Change(kind=kind, member=member), learners_max=1)
    repair = Change(kind=ChangeKind.REMOVE, member=MemberId(4), successor=new)
    repaired = changed(full, repair, learners_max=1)
    assert repaired.read_replicas == full.read_replicas - {4} | {new}
    assert (repaired.voters, repaired.joining) == (full.voters, frozenset())


def test_only_a_running_replica_has_a_say_in_the_cluster_version() -> None:
    lab = new_cluster(1)
    add_replica(lab, "http://unstarted:1")
    replica, leader = start_replica(lab), lab.leader()
    assert leader.node.versions.supported().keys() == {leader.id, replica.id}
    replica.kill()
    lab.elapse(1.0)
    assert leader.node.versions.supported().keys() == {leader.id}


def test_replicas_have_no_links_to_each_other_until_one_is_promoted() -> None:
    lab = new_cluster(1)
    one, two = start_replica(lab), start_replica(lab, "http://replica:2")
    assert one.node.member.cluster.peers.keys() == {lab.leader().id}
    assert promote(lab, one, two.id) is None
    assert one.node.member.cluster.peers.keys() == {lab.leader().id, two.id}


def test_a_replica_that_differs_casts_no_doubt_on_a_minority_of_voters() -> None:
    right, wrong = HashResult(1, 0, 5), HashResult(2, 0, 5)
    one, two, replica = map(MemberId, (1, 2, 4))
    assert contradicted(with_replicas(1), {one: right, replica: wrong}) == set()
    assert contradicted(with_replicas(1), {one: right, two: right, replica: wrong}) == {replica}


@pytest.mark.slow
def test_the_alarm_for_a_voter_does_not_wait_for_a_slow_replica() -> None:
    lab = new_cluster()
    corrupt = lab.follower()
    replica = start_replica(lab)
    lab.put(corrupt, b"k", b"v")
    lab.elapse(0.5)
    flip_a_stored_byte(corrupt)
    replica.pause(60.0)
    for machine in lab.machines:
        machine.node.corruption = CorruptionCheck(machine.node.member, PERIODIC)
    lab.elapse(PERIODIC.interval_s + 1.0)
    assert raised(lab) == [(corrupt.id, CORRUPT)]


@pytest.mark.slow
def test_a_replica_that_differs_stops_for_a_repair_and_the_voters_go_on_writing() -> None:
    lab = new_cluster()
    replica, right = start_replica(lab), start_replica(lab, "http://replica:2")
    lab.put(replica, b"k", b"v")
    lab.elapse(0.5)
    flip_a_stored_byte(replica)
    for machine in lab.machines:
        machine.node.corruption = CorruptionCheck(machine.node.member, PERIODIC)

    with pytest.raises(errors.ReplicaDiffers):
        lab.elapse(PERIODIC.interval_s + 1.0)

    replica.kill()
    lab.elapse(PERIODIC.interval_s + 1.0)
    assert raised(lab) == []
    lab.put(right, b"k", b"w")


TRIMMED = Limits(
    wal_segment_bytes=16 * KIB,
    retained_entries=0,
    snapshot_entries=1,
    checkpoint_interval_s=0.2,
    journal_bytes_max=32 * KIB,
    peer_window_bytes=4 * KIB,
    peer_frame_bytes_max=2 * KIB,
)


@pytest.mark.slow
@pytest.mark.parametrize("is_dead", [True, False])
def test_the_log_stays_bounded_beside_a_dead_or_slow_replica(*, is_dead: bool) -> None:
    lab = new_cluster(1, TRIMMED)
    replica, leader = start_replica(lab), lab.leader()
    if is_dead:
        replica.kill()
    else:
        lab.network.limit_bandwidth(leader.id, 16 * KIB)
    for _ in range(200):
        lab.put(leader, b"k", bytes(2 * KIB))
    lab.put(leader, b"k", b"last")
    lab.elapse(0.5)
    journal = leader.journal
    assert leader.node.member.consensus.match_index(replica.id) < journal.first_index
    kept = journal.bytes_between(journal.first_index, journal.last_index)
    assert kept <= (0 if is_dead else TRIMMED.journal_bytes_max)
    lab.network.limit_bandwidth(leader.id, None)
    if is_dead:
        replica.start()
    lab.elapse(5.0)
    assert lab.value(replica, b"k") == b"last"


@pytest.mark.slow
def test_replicas_take_turns_to_receive_snapshots() -> None:
    lab = new_cluster(1, TRIMMED)
    leader = lab.leader()
    added = [add_replica(lab, f"http://replica:{port}") for port in range(1, 6)]
    for number in range(30):
        lab.put(leader, b"k%d" % number, bytes(2 * KIB))
    lab.elapse(1.0)
    started = [lab.join(member) for member in added]
    readers = set()
    for _ in range(1500):
        lab.elapse(0.002)
        readers.add(leader.node.member.keyspace.readers)
    assert max(readers) == 2
    assert all(lab.value(replica, b"k0") for replica in started)
