import itertools

import pytest

from kvstore.apply.command import OperationKind
from kvstore.base.errors import Code, ProposalConnectionLost
from kvstore.base.limits import Limits
from kvstore.simulation.fakes.host import SimBackend, SimLinks
from kvstore.simulation.machine import Machine
from kvstore.transport.session import Channel
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult, Status
from tests.support.simulated.member_lab import MemberLab

KEYS = 60


def lab_with_one_left_behind(frame_bytes: int = 64 * 1024) -> tuple[MemberLab, Machine]:
    """Return a cluster whose log no longer holds what one follower needs."""
    lab = MemberLab(
        3,
        Limits(
            wal_segment_bytes=16 * 1024,
            retained_entries=1,
            snapshot_entries=1,
            checkpoint_interval_s=0.2,
            peer_frame_bytes_max=frame_bytes,
        ),
    )
    leader, follower = lab.leader(), lab.follower()
    lab.put(leader, b"before", b"1")
    lab.isolate(follower)
    for number in range(KEYS):
        lab.put(leader, b"k%d" % number, b"v" * 100)
    lab.elapse(1.0)
    return lab, follower


def snapshots_of(lab: MemberLab) -> int:
    return lab.oracle.counts["snapshot installed"]


def wait_for_a_transfer(lab: MemberLab) -> None:
    """Run until a snapshot transfer is in progress."""
    while not lab.leader().node.member.metrics.snapshots_sent.under_way:
        lab.elapse(0.005)
    assert not snapshots_of(lab)


def test_a_member_that_lags_beyond_the_log_catches_up_by_a_snapshot() -> None:
    lab, follower = lab_with_one_left_behind()
    lab.network.heal()
    lab.elapse(3.0)
    assert snapshots_of(lab) == 1
    leader = lab.leader().node.member
    metrics = (leader.metrics.snapshots_sent, follower.node.member.metrics.snapshots_received)
    for found, other in zip(metrics, (follower.node.member.id, leader.id), strict=True):
        assert {member: sum(took.counts) for member, took in found.seconds.items()} == {other: 1}
        assert not found.failures
        assert not found.under_way
    assert lab.value(follower, b"k%d" % (KEYS - 1)) == b"v" * 100
    lab.put(follower, b"after", b"2")
    assert lab.value(lab.leader(), b"after") == b"2"


@pytest.mark.slow
@pytest.mark.parametrize("by_snapshot", [True, False], ids=["snapshot", "log"])
def test_a_member_accepts_a_value_above_its_own_request_limit(*, by_snapshot: bool) -> None:
    lab, follower = lab_with_one_left_behind()
    if not by_snapshot:
        lab.heal()
        lab.elapse(3.0)
    limits = follower.node.member.config.limits
    value = b"v" * (limits.entry_bytes_max + limits.request_bytes_max)
    put = rpc_pb2.PutRequest(key=b"long", value=value).SerializeToString()
    other = next(each for each in lab.machines if each is not follower and not each.leads)
    other.node.member.propose(OperationKind.PUT, put, lambda _: None)  # as with a higher limit
    lab.elapse(1.0)

    lab.heal()
    lab.elapse(3.0)

    assert snapshots_of(lab) == 1
    assert lab.value(follower, b"long") == value


def test_the_log_is_kept_for_a_member_that_is_receiving_a_snapshot() -> None:
    lab, follower = lab_with_one_left_behind(frame_bytes=300)
    lab.network.heal()
    lab.network._delay_s = (0.02, 0.03)
    started, number = lab.sim.now, 0
    while not snapshots_of(lab):
        lab.put(lab.leader(), b"meanwhile", b"%d" % number)
        lab.elapse(0.02)
        number += 1
    assert lab.sim.now - started > 0.4, "checkpoints were made meanwhile: they trim the log"
    lab.elapse(1.0)
    assert follower.journal.last_index == lab.leader().journal.last_index
    assert snapshots_of(lab) == 1, "it continued from the log"


@pytest.mark.parametrize("is_power_cut", [False, True], ids=["killed", "power cut"])
def test_a_member_restarts_with_the_installed_keyspace(*, is_power_cut: bool) -> None:
    lab, follower = lab_with_one_left_behind()
    lab.network.heal()
    while not snapshots_of(lab):
        lab.elapse(0.01)
    if is_power_cut:
        follower.cut_power()
    else:
        follower.kill()
    follower.restart()
    assert follower.node.member.machine.store.revision >= KEYS + 2
    lab.elapse(1.0)
    assert lab.value(follower, b"k0") == b"v" * 100


def test_the_next_leader_restarts_a_transfer_whose_sender_died() -> None:
    lab, follower = lab_with_one_left_behind(frame_bytes=300)
    lab.network.heal()
    wait_for_a_transfer(lab)
    former = lab.leader()
    former.kill()
    lab.elapse(10.0)
    assert snapshots_of(lab)
    assert lab.value(follower, b"k0") == b"v" * 100


def test_a_transfer_restarts_when_its_receiver_does() -> None:
    lab, follower = lab_with_one_left_behind(frame_bytes=300)
    lab.network.heal()
    wait_for_a_transfer(lab)
    follower.kill()
    follower.restart()
    lab.elapse(10.0)
    assert snapshots_of(lab)
    assert lab.value(follower, b"k0") == b"v" * 100


def test_a_member_that_lost_an_acknowledged_snapshot_soon_gets_another() -> None:
    lab, follower = lab_with_one_left_behind()
    follower._disk_worker.held_until = lab.sim.now + 60.0
    lab.network.heal()
    lab.elapse(1.0)
    assert snapshots_of(lab) == 0, "it has all of it, and waits for its disk"
    follower.kill()
    follower.restart()
    lab.elapse(6.0)
    assert snapshots_of(lab) == 1


def test_a_receiver_without_space_survives_and_accepts_a_later_snapshot() -> None:
    lab, follower = lab_with_one_left_behind()
    follower.fill_disk()
    lab.network.heal()
    lab.elapse(3.0)
    assert follower.is_alive
    assert not snapshots_of(lab)
    assert lab.leader().node.member.metrics.snapshots_sent.failures[follower.node.member.id]
    follower.free_disk()
    lab.elapse(3.0)
    assert snapshots_of(lab) == 1


def test_requests_from_before_a_switch_end_as_unknown_never_as_refused() -> None:
    lab, follower = lab_with_one_left_behind(frame_bytes=1000)
    lab.network.heal()
    lab.elapse(0.03)
    results: list[CallResult] = []
    lab.submit(follower, "KV/Put", rpc_pb2.PutRequest(key=b"asked", value=b"1"), results)
    while not snapshots_of(lab):
        lab.elapse(0.01)
    lab.elapse(0.5)
    (result,) = results
    assert lab.value(lab.leader(), b"asked") == b"1"
    if isinstance(result, Status):
        assert result.code is Code.UNAVAILABLE
        assert "possibly due to" in result.text


def test_forwarded_requests_end_as_unknown_at_the_switch() -> None:
    lab = MemberLab(3)
    leader = lab.leader()
    for machine in lab.machines:
        if machine is not leader:
            machine.hold_disk(60.0)
    member = lab.follower().node.member
    results: list[CallResult] = []
    lab.submit(lab.follower(), "KV/Put", rpc_pb2.PutRequest(key=b"k", value=b"1"), results)
    lab.elapse(0.5)
    assert not results
    # The member cannot know whether the snapshot includes the request.
    member.replace_machine(member.machine, member.cluster.applied)
    lab.elapse(0.01)
    assert results == [Status(Code.UNAVAILABLE, ProposalConnectionLost.message)]


@pytest.mark.slow
def test_a_replaced_keyspace_stays_open_for_its_readers_and_is_deleted_after_a_minute(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    lab, follower = lab_with_one_left_behind()
    former = follower.node.member.machine.backend
    closed: list[object] = []

    def close(backend: SimBackend) -> None:
        closed.append(backend)

    monkeypatch.setattr(SimBackend, "close", close)
    lab.network.heal()
    while not snapshots_of(lab):
        lab.elapse(0.01)
    lab.elapse(55.0)
    assert former not in closed, "a list that began before the switch may still be read"
    assert len(follower.keyspaces.generations()) == 2
    lab.elapse(6.0)
    assert former in closed
    assert len(follower.keyspaces.generations()) == 1
    assert lab.value(follower, b"k0") == b"v" * 100


@pytest.mark.slow
def test_a_member_without_space_is_sent_few_snapshots_and_both_sides_log_it_once(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level("INFO", "kvstore.member.maintenance.snapshots")
    lab, follower = lab_with_one_left_behind()
    follower.keyspaces.fill(is_full=True)
    lab.network.heal()
    lab.elapse(20.0)
    assert 3 <= caplog.messages.count("sending a snapshot") <= 7
    assert sum("no disk space for a snapshot" in text for text in caplog.messages) == 2
    follower.free_disk()
    lab.elapse(20.0)
    assert snapshots_of(lab) == 1


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["lost chunk", "damaged chunk", "full keyspace"])
def test_a_transfer_that_fails_midway_leaves_nothing_and_is_repeated(fault, monkeypatch) -> None:
    lab, follower = lab_with_one_left_behind(frame_bytes=1000)
    send, chunks = SimLinks.send, itertools.count()

    def send_with_fault(links, member, channel, payload):
        if channel == Channel.SNAPSHOT and payload[:1] == b"c" and next(chunks) == 10:
            match fault:
                case "lost chunk":
                    return True
                case "damaged chunk":
                    payload = payload[:-1] + bytes([payload[-1] ^ 1])
                case "full keyspace":
                    follower.keyspaces.fill(is_full=True)
        return send(links, member, channel, payload)

    monkeypatch.setattr(SimLinks, "send", send_with_fault)
    received = follower.node.member.metrics.snapshots_received
    lab.network.heal()
    while not received.failures and not snapshots_of(lab):
        lab.elapse(0.005)
    assert not snapshots_of(lab)
    follower.free_disk()
    lab.elapse(8.0)
    assert snapshots_of(lab) == 1
    assert len(follower.keyspaces.generations()) == 2, "the new one and the one that it replaces"
    assert lab.value(follower, b"k0") == b"v" * 100
