"""Automatic repair in a simulated cluster, one chosen fault at a time."""

import json
from collections.abc import Callable
from dataclasses import replace
from random import Random

import pytest

from kvstore.base.errors import BirthRefused, DataLost, KeyspaceUnreadable, ProtocolError
from kvstore.base.etcd_ids import restored_cluster_id
from kvstore.base.ids import ClusterId, MemberId
from kvstore.member.changes import Change, ChangeKind, changed
from kvstore.member.repair.messages import Request, Response, Verdict
from kvstore.raft.consensus import Membership
from kvstore.server.lifecycle.requester import (
    OBSTACLE_TIMEOUT_S,
    GiveUp,
    Requester,
    Store,
    Wait,
    has_run_before,
    is_stored_at_once,
    successor_of,
)
from kvstore.simulation.fakes.simulator import SeededEntropy
from kvstore.simulation.machine import CLUSTER
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.addresses import address_of
from tests.simulation.members.hosts import Host
from tests.simulation.members.repairs import run_duplicate
from tests.support.simulated.repair_lab import RepairLab

NEW = MemberId(77)


def replacing(host: Host, new: MemberId = NEW) -> Request:
    return Request(cluster_id=CLUSTER, peer_urls=host.urls, new=new, replaces=host.id, cause="test")


def restart_with_damaged_log(host: Host) -> None:
    host.kill()
    host.damage_log()
    host.start()


@pytest.mark.parametrize("damage", [Host.damage_log, Host.lose_log, Host.empty])
def test_a_member_that_starts_without_its_data_is_replaced(damage: Callable[[Host], None]) -> None:
    lab = RepairLab()
    host = lab.stopped_follower()
    damage(host)
    host.start()
    lab.check_replaced(host)
    assert not lab.oracle.counts["emptied member starts under its first ID"]
    assert lab.leader().node.member.cluster.replacements == 1


def test_a_leader_with_a_damaged_log_is_replaced() -> None:
    lab = RepairLab()
    host = lab.site.hosts[lab.leader().id]
    restart_with_damaged_log(host)
    lab.elapse(3.0)
    lab.check_replaced(host)


def test_only_an_empty_directory_may_name_a_restored_cluster_by_its_flags() -> None:
    lab = RepairLab()
    host = lab.stopped_follower()
    empty = Request(cluster_id=restored_cluster_id(CLUSTER, b"state"), peer_urls=host.urls)
    others = [
        replace(empty, old=host.id),
        replace(empty, new=NEW),
        replace(empty, cluster_id=ClusterId(CLUSTER + 1)),
    ]
    assert lab.send(lab.leader(), empty).verdict is Verdict.ABSENT
    assert {lab.send(lab.leader(), request).verdict for request in others} == {
        Verdict.OTHER_CLUSTER
    }


def test_an_old_disk_image_is_noticed_and_replaced() -> None:
    lab = RepairLab()
    host = lab.stopped_follower()
    restore = host.image()
    host.start()
    lab.put(lab.leader(), b"later", b"v")
    lab.elapse(1.0)
    host.kill()
    restore()
    host.start()
    lab.check_replaced(host)


def test_a_member_whose_log_was_cut_forms_no_majority_with_one_that_lags() -> None:
    lab = RepairLab()
    leader, (cut, lagging) = lab.leader(), lab.followers()
    lagging.kill()
    lab.put(leader, b"later", b"v")
    leader.kill()
    cut.kill()
    cut.cut_log(before=b"later")
    cut.start()
    lagging.start()
    lab.elapse(3.0)
    assert not lagging.leads
    leader.start()
    lab.elapse(3.0)
    assert lab.value(lab.check_replaced(cut), b"later") == b"v"


@pytest.mark.parametrize("seed", range(8))
def test_a_leader_that_is_back_at_once_from_an_old_image_loses_no_write(seed: int) -> None:
    """Its vote and that of the member that lags would be a majority without the write."""
    lab = RepairLab(seed=seed)
    host = lab.site.hosts[lab.leader().id]
    informed, lagging = lab.followers()
    restore = host.image()
    lab.network.stall(host.id, lagging.id, lab.sim.now + 0.3)
    lab.put(host, b"later", b"v")
    host.kill()
    restore()
    host.start()
    lab.elapse(6.0)
    assert lab.leader() is informed
    assert lab.value(host, b"later") == b"v"


def test_a_restarted_leader_votes_in_the_end_if_the_others_cannot_elect_one() -> None:
    lab = RepairLab()
    host = lab.leader()
    frozen, other = lab.followers()
    frozen.pause(60.0)
    host.kill()
    host.start()
    lab.elapse(8.0)
    assert host.leads or other.leads


@pytest.mark.parametrize("repairs_before", [0, 1])
def test_an_emptied_member_that_first_reaches_nobody_is_replaced_later(repairs_before: int) -> None:
    lab = RepairLab()
    host = lab.followers()[0]
    for _ in range(repairs_before):
        restart_with_damaged_log(host)
        host = lab.check_replaced(host)
    host.kill()
    first = host.empty()
    lab.isolate(first)
    first.start()
    lab.elapse(1.0)
    assert first.is_alive
    lab.heal()
    lab.check_replaced(host)


def test_two_emptied_disks_of_three_wait_even_when_the_third_is_gone() -> None:
    lab = RepairLab()
    survivor, emptied = lab.leader(), lab.followers()
    before = lab.membership
    for host in emptied:
        host.kill()
    for host in emptied:
        host.empty().start()
    lab.elapse(5.0)
    assert not lab.oracle.counts["emptied member starts under its first ID"]
    assert survivor.node.member.consensus.membership == before
    assert survivor.node.repairs.states() == {host.id: "waiting" for host in emptied}
    survivor.kill()
    lab.elapse(5.0)
    for host in emptied:
        assert not host.is_alive
        assert "--force-new-cluster" in host.waits_because


def test_emptied_members_that_a_survivor_has_refused_form_no_cluster_after_a_restart() -> None:
    lab = RepairLab(5)
    *survivors, one, two, three = lab.site.hosts.values()
    for host in lab.site.hosts.values():
        host.kill()
    for host in (one, two, three):
        lab.isolate(host)
        host.empty().start()
        lab.elapse(0.1)
        assert host.is_alive
        host.kill()
    lab.heal()
    survivors[0].start()
    for host in (one, two, three):
        host.start()
        lab.elapse(3.0)
        assert not host.is_alive
        assert host.stored is not None, "a start without the survivor would run the old ID"


def test_a_repair_waits_for_the_majority_and_continues_when_it_is_back() -> None:
    lab = RepairLab()
    damaged, down = lab.followers()
    down.kill()
    restart_with_damaged_log(damaged)
    lab.elapse(5.0)
    assert damaged.stored is None
    down.start()
    lab.elapse(3.0)
    lab.check_replaced(damaged)


def test_two_members_of_three_with_damaged_logs_wait() -> None:
    lab = RepairLab()
    survivor, before, (one, two) = lab.leader(), lab.membership, lab.followers()
    restart_with_damaged_log(one)
    restart_with_damaged_log(two)
    lab.elapse(20.0)
    assert survivor.node.member.consensus.membership == before
    for host in (one, two):
        assert not host.is_alive
        assert "--force-new-cluster" in host.waits_because


def test_two_damaged_members_of_five_are_both_replaced() -> None:
    lab = RepairLab(5)
    damaged = lab.followers()[:2]
    for host in damaged:
        restart_with_damaged_log(host)
    lab.elapse(5.0)  # one may time out waiting for the other's response
    for host in damaged:
        lab.check_replaced(host, voters=5)


def test_one_of_two_members_gives_up_and_says_what_to_do() -> None:
    lab = RepairLab(2)
    (host,) = lab.followers()
    restart_with_damaged_log(host)
    lab.elapse(20.0)
    assert "no majority" in host.gave_up


def test_a_leader_without_a_quorum_replaces_nobody() -> None:
    lab = RepairLab(2)
    leader, host = lab.leader(), lab.stopped_follower()
    lab.elapse(0.01)
    assert not lab.send(leader, replacing(host)).is_confirmed
    assert host.id in leader.node.member.consensus.membership.voters


def test_a_duplicate_evicts_nobody() -> None:
    lab = RepairLab()
    host, before = lab.followers()[0], lab.membership
    assert lab.send(lab.leader(), replacing(host)).verdict is Verdict.CONNECTED
    decision = run_duplicate(lab.site, host)
    assert isinstance(decision, GiveUp)
    assert "duplicate" in decision.why
    assert decision.is_duplicate
    assert lab.membership == before


@pytest.mark.parametrize("damage", [Host.lose_log, Host.empty])
def test_a_removed_member_does_not_come_back(damage: Callable[[Host], None]) -> None:
    lab = RepairLab()
    host = lab.stopped_follower()
    removal = rpc_pb2.MemberRemoveRequest(ID=host.id)
    lab.call(lab.leader(), "Cluster/MemberRemove", removal, rpc_pb2.MemberRemoveResponse)
    damage(host)
    host.start()
    lab.elapse(3.0)
    assert "no longer has this member" in host.gave_up
    assert not lab.oracle.counts["member replaced"]
    assert len(lab.membership.members) == 2


def test_a_replacement_is_one_entry_and_its_learner_counts_for_no_quorum() -> None:
    lab = RepairLab()
    leader, host = lab.leader(), lab.stopped_follower()
    lab.elapse(0.01)
    lab.send(leader, replacing(host))
    assert lab.membership.joining == {NEW}
    assert lab.membership.voters == {1, 2, 3} - {host.id}
    assert leader.node.repairs.states() == {NEW: "catching_up"}
    assert lab.send(leader, replacing(host)).verdict is Verdict.GRANTED


def test_a_late_request_does_not_evict_the_successor() -> None:
    lab = RepairLab()
    leader, host = lab.leader(), lab.stopped_follower()
    lab.elapse(0.01)
    lab.send(leader, replacing(host))
    lab.send(leader, replacing(host, MemberId(78)))
    assert lab.membership.joining == {NEW}


def test_an_id_that_has_run_is_not_granted_to_an_image_of_its_repair() -> None:
    lab = RepairLab()
    host = lab.followers()[0]
    restart_with_damaged_log(host)
    successor = lab.check_replaced(host)
    successor.kill()
    host.is_removed = False  # its disk, with the stored request, is restored
    host.start()
    lab.check_replaced(successor)


def test_an_unauthenticated_request_needs_the_birth_id() -> None:
    lab = RepairLab()
    leader, host = lab.leader(), lab.stopped_follower()
    lab.elapse(0.01)
    assert lab.send(leader, replacing(host), is_trusted=False).verdict is Verdict.UNTRUSTED
    assert host.id in lab.membership.voters
    lab.send(leader, replace(replacing(host), birth=host.birth), is_trusted=False)
    assert lab.membership.joining == {NEW}


def test_a_member_of_another_cluster_replaces_nobody_and_may_start() -> None:
    lab = RepairLab()
    leader, host = lab.leader(), lab.stopped_follower()
    lab.elapse(0.01)
    response = lab.send(leader, replace(replacing(host), cluster_id=ClusterId(5)))
    assert host.id in lab.membership.voters
    assert not has_run_before([response], host.id)


def test_an_emptied_member_is_known_by_its_id_when_the_flags_list_other_members_by_now() -> None:
    lab = RepairLab()
    leader, host = lab.leader(), lab.stopped_follower()
    lab.elapse(0.01)
    request = replace(replacing(host), cluster_id=ClusterId(5))
    other_token = replace(request, derived=MemberId(99))
    assert lab.send(leader, other_token).verdict is Verdict.OTHER_CLUSTER
    assert has_run_before([lab.send(leader, replace(request, derived=host.id))], host.id)
    assert lab.membership.joining == {NEW}


def test_a_learner_is_replaced_by_a_learner() -> None:
    one, two = MemberId(1), MemberId(2)
    now = Membership(voters=frozenset({one}), learners=frozenset({two}), peer_urls={two: ("u",)})
    after = changed(now, Change(kind=ChangeKind.REMOVE, member=two, successor=NEW), learners_max=1)
    assert after.learners == {NEW}
    assert not after.joining
    assert after.peer_urls == {NEW: ("u",)}


def test_a_member_that_two_clusters_with_one_id_disagree_about_stops() -> None:
    request = Request(cluster_id=CLUSTER, peer_urls=("u",), old=MemberId(1), birth=1, cause="test")
    response = Response(
        verdict=Verdict.ABSENT,
        is_confirmed=True,
        cluster_id=CLUSTER,
        membership=Membership(),
        knows_birth=True,
    )
    entropy = SeededEntropy(Random(1))
    assert isinstance(Requester(request, BirthRefused(), entropy).step([response], 0.0), GiveUp)
    assert isinstance(Requester(request, DataLost(), entropy).step([response], 0.0), Store)
    waiting = Requester(request, BirthRefused(), entropy).step([], 0.0)
    assert isinstance(waiting, Wait)
    assert "left from an earlier cluster" in waiting.why
    assert not is_stored_at_once(BirthRefused()), "its data may be the right one"


@pytest.mark.parametrize(
    "wrong", [{"version": 2}, {"new": -1}, {"new": 1 << 64}, {"old": "1"}, {"peer_urls": None}]
)
def test_a_malformed_request_is_rejected(wrong: dict[str, object]) -> None:
    valid = json.loads(Request(cluster_id=CLUSTER, peer_urls=("u",)).encode())
    with pytest.raises(ProtocolError):
        Request.decode(json.dumps(valid | wrong).encode())


def test_an_unreadable_member_without_a_leader_exits_so_that_it_can_read_again() -> None:
    request = Request(cluster_id=CLUSTER, peer_urls=(address_of(NEW),), cause="unreadable")
    requester = Requester(request, KeyspaceUnreadable(), SeededEntropy(Random(1)))

    assert isinstance(requester.step([], 0.0), Wait)
    step = requester.step([], OBSTACLE_TIMEOUT_S)
    assert isinstance(step, GiveUp)
    assert not step.is_removed
    assert not step.is_duplicate


def test_a_replaced_member_is_told_from_a_removed_one() -> None:
    lab = RepairLab()
    host = lab.stopped_follower()
    by_urls = Request(cluster_id=CLUSTER, peer_urls=host.urls)
    assert not successor_of(host.id, [lab.send(lab.leader(), by_urls)])

    host.lose_log()
    host.start()
    successor = lab.check_replaced(host)
    assert successor_of(host.id, [lab.send(lab.leader(), by_urls)]) == successor.id

    lab.elapse(6.0)
    removal = rpc_pb2.MemberRemoveRequest(ID=successor.id)
    lab.call(lab.leader(), "Cluster/MemberRemove", removal, rpc_pb2.MemberRemoveResponse)
    assert successor.id in lab.membership.removed
    assert not successor_of(successor.id, [lab.send(lab.leader(), by_urls)])


def test_a_successor_has_its_vote_before_it_has_caught_up() -> None:
    lab = RepairLab()
    leader, host = lab.leader(), lab.stopped_follower()
    host.lose_log()
    host.restart()
    while not host.is_removed:
        lab.elapse(0.001)
    successor = lab.machines[-1]
    lab.network.stall(leader.id, successor.id, lab.sim.now + 60)
    lab.elapse(1.0)
    assert successor.node.member.is_recovering
    assert leader.node.repairs.states() == {successor.id: "catching_up"}
    leader.kill()
    lab.elapse(5.0)
    assert lab.value(successor, b"k") == b"v"
