"""The cluster version rises only when every member supports it, and then stays."""

from dataclasses import replace

import pytest

from kvstore.apply.command import OperationKind
from kvstore.apply.stored_times import holds_times
from kvstore.backend.schema import Tree
from kvstore.base.cluster_version import FIRST_VERSION, NEWEST_VERSION
from kvstore.base.errors import TooManyRequests
from kvstore.base.limits import Limits
from kvstore.member.config import VersionConfig
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2, versions_pb2
from tests.simulation.members.calls import Status
from tests.support.simulated.member_lab import MemberLab

Response = versions_pb2.ClusterVersionResponse
QUICK_TRIMS = Limits(
    wal_segment_bytes=16 * 1024, retained_entries=0, snapshot_entries=1, checkpoint_interval_s=0.5
)


def lab_of(
    *, delay_s: float = 0.0, is_new: bool = False, old: int = 0, limits: Limits | None = None
) -> MemberLab:
    """Return three members; the one with the ID `old` supports only the first version."""

    def configure(machine: Machine) -> None:
        version_max = FIRST_VERSION if machine.id == old else NEWEST_VERSION
        machine.versions = VersionConfig(version_max=version_max, delay_s=delay_s)
        machine.founding_version = version_max if is_new else 0
        machine.publishes_name = True

    lab = MemberLab(3, limits, configure=configure)
    lab.leader()
    lab.elapse(0.5)
    return lab


def versions(lab: MemberLab) -> set[int]:
    return {machine.node.versions.version for machine in lab.machines if machine.is_alive}


def request(lab: MemberLab, version: int = 0, machine: Machine | None = None) -> str:
    """Ask for a rise; return the refusal, or an empty string."""
    wanted = versions_pb2.ClusterVersionRaiseRequest(version=version)
    result = lab.call(machine or lab.leader(), "/kvstorepb.ClusterVersion/Raise", wanted, Response)
    lab.elapse(0.2)
    return result.text if isinstance(result, Status) else ""


def restart(machine: Machine, version_max: int) -> None:
    machine.kill()
    machine.versions = replace(machine.versions, version_max=version_max)
    machine.start()


def test_a_new_cluster_starts_at_the_newest_version() -> None:
    assert versions(lab_of(is_new=True)) == {NEWEST_VERSION}


def test_an_upgraded_cluster_waits_for_the_operator() -> None:
    lab = lab_of()
    lab.elapse(3.0)
    assert versions(lab) == {FIRST_VERSION}
    assert request(lab, machine=lab.follower()) == "etcdserver: not leader"
    assert not request(lab)
    assert versions(lab) == {NEWEST_VERSION}
    assert not request(lab)
    assert "never falls" in request(lab, FIRST_VERSION)
    assert f"supports at most version {NEWEST_VERSION}" in request(lab, NEWEST_VERSION + 1)


def test_the_timer_runs_from_the_upgrade_of_the_last_member() -> None:
    lab = lab_of(delay_s=3.0, old=2)
    lab.elapse(4.0)
    restart(lab.machines[1], NEWEST_VERSION)
    lab.elapse(2.5)
    asked = versions_pb2.ClusterVersionStatusRequest()
    status = lab.call(lab.leader(), "/kvstorepb.ClusterVersion/Status", asked, Response)
    assert isinstance(status, Response)
    assert (status.version, [member.name for member in status.members]) == (1, ["m1", "m2", "m3"])
    assert 0 < status.rises_in <= 3
    lab.elapse(3.0)
    assert versions(lab) == {NEWEST_VERSION}


def test_one_old_member_keeps_new_entries_out_of_the_log() -> None:
    lab = lab_of(delay_s=0.1, is_new=True, old=2)
    lab.put(lab.leader(), b"k", b"v")
    lab.elapse(1.5)
    assert "member 2 (m2) supports at most version 1: upgrade it" in request(lab)
    assert versions(lab) == {FIRST_VERSION}
    assert max(lab.oracle.first_use) < OperationKind.CLUSTER_VERSION


def test_what_a_member_published_before_its_restart_does_not_count() -> None:
    lab = lab_of()
    follower = lab.follower()
    follower.kill()
    lab.elapse(0.2)
    assert "is not connected" in request(lab)
    follower.publishes_name = False  # it has not got that far yet
    follower.versions = VersionConfig(version_max=FIRST_VERSION)
    follower.start()
    lab.elapse(0.2)
    assert "is still starting" in request(lab)


def test_an_added_member_that_has_not_started_holds_the_version_back() -> None:
    lab = lab_of()
    added = rpc_pb2.MemberAddRequest(peerURLs=["http://added:2380"], isLearner=True)
    lab.elapse(5.0)
    lab.call(lab.leader(), "Cluster/MemberAdd", added, rpc_pb2.MemberAddResponse)
    assert "has not started yet" in request(lab)


@pytest.mark.parametrize("has_checkpoint", [False, True])
def test_a_member_that_is_downgraded_after_the_rise_stops(*, has_checkpoint: bool) -> None:
    lab = lab_of(is_new=True, limits=QUICK_TRIMS if has_checkpoint else None)
    lab.elapse(1.0)
    restart(lab.follower(), FIRST_VERSION)
    lab.elapse(1.0)
    assert lab.oracle.counts["member too old"] == 1


def test_revision_times_move_out_of_the_attributes_and_survive_a_snapshot() -> None:
    lab = lab_of(limits=QUICK_TRIMS)
    leader, follower = lab.leader(), lab.follower()
    for _ in range(2):
        lab.put(leader, b"k", b"v" * 1000)
        lab.elapse(1.1)
    before = leader.node.timekeeper.created_at([3])
    assert before != [None]
    assert not request(lab)
    follower.cut_power()
    for _ in range(3):
        lab.put(leader, b"k", b"w" * 1000)
        lab.elapse(1.1)
    follower.start()
    lab.elapse(1.0)
    assert lab.oracle.counts["snapshot installed"]
    assert OperationKind.REVISION_TIMES in lab.oracle.first_use
    for machine in lab.machines:
        assert machine.node.timekeeper.created_at([3]) == before
        assert machine.node.timekeeper.created_at([6]) != [None]
        stored = machine.node.member.keyspace.trees().scan(Tree.MEMBERS)
        assert not any(holds_times(key) for key, _ in stored)


def test_waiting_requests_for_a_rise_are_limited() -> None:
    lab, results = lab_of(), []
    with pytest.raises(TooManyRequests):  # noqa: PT012 - the limit is internal
        for _ in range(1000):
            lab.leader().node.versions.request(0, results.append)
    lab.elapse(0.5)
    assert set(results) == {None}
    assert versions(lab) == {NEWEST_VERSION}
