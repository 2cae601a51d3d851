"""A member with an intact log fetches a peer's keyspace, in a simulated cluster."""

import json
from dataclasses import replace
from random import Random

import pytest

from kvstore.apply import meta
from kvstore.apply.snapshot import CorruptSnapshot
from kvstore.base.cluster_version import NEWEST_VERSION
from kvstore.base.errors import BirthRefused, CorruptWal, LogBehindKeyspace
from kvstore.base.ids import LogIndex, MemberId
from kvstore.base.limits import Limits
from kvstore.member.repair.donor import WaitingDonor
from kvstore.member.repair.messages import Chunk, Response
from kvstore.member.repair.recipient import Recipient
from kvstore.raft.journal import Journal
from kvstore.server.lifecycle.requester import Fetch, Requester, Store
from kvstore.simulation.fakes.host import PowerCut
from kvstore.simulation.fakes.simulator import SeededEntropy
from kvstore.wire.pb import rpc_pb2
from tests.support.simulated.repair_lab import DAMAGE, RepairLab, chunk_from, damaged_follower

SHORT_LOG = Limits(
    wal_segment_bytes=16 * 1024,
    checkpoint_interval_s=1.0,
    peer_frame_bytes_max=256,
    retained_entries=1,
    snapshot_entries=2,
)


def fetch(lab, host, log, request, donor):
    recipient = Recipient(host._storage(), log, request)
    while not recipient.add(chunk_from(lab, donor, recipient.request)):
        pass


def stored_journal(host):
    with host._storage().opened_log() as (wal, recovered):
        return Journal(wal, recovered)


def check_whole(lab, **values):
    lab.elapse(8.0)
    assert not lab.membership.removed
    for host in lab.site.hosts.values():
        assert {key: lab.value(host, key.encode()) for key in values} == values


@pytest.mark.parametrize("members", [2, 3, 5])
@pytest.mark.parametrize("leader_survives", [True, False])
def test_one_keyspace_heals_all_others(members, leader_survives):
    lab = RepairLab(members, limits=SHORT_LOG)
    survivor = lab.leader() if leader_survives else lab.followers()[0]
    for host in lab.site.hosts.values():
        if host is not survivor:
            host.find_damage()
    check_whole(lab, k=b"v")
    assert lab.oracle.counts["keyspace fetched"] == members - 1


def test_a_write_survives_that_only_the_logs_of_the_damaged_members_have():
    lab = RepairLab()
    leader, (informed, lagging) = lab.leader(), lab.followers()
    lagging.kill()
    lab.put(leader, b"later", b"v")
    leader.find_damage()
    informed.find_damage()
    lab.elapse(7.0)
    assert "no peer offers a keyspace" in leader.waits_because
    lagging.start()
    check_whole(lab, later=b"v")


def test_a_damaged_keyspace_and_a_damaged_log_are_repaired_in_turn():
    lab = RepairLab()
    without_log, without_keyspace = lab.followers()
    without_log.kill()
    without_log.damage_log()
    without_keyspace.find_damage()
    without_log.start()
    lab.elapse(8.0)
    lab.check_replaced(without_log)
    assert lab.membership.removed == {without_log.id}


def test_the_last_keyspace_may_be_that_of_a_member_without_its_log():
    lab = RepairLab()
    without_log, *others = lab.site.hosts.values()
    lab.put(lab.leader(), b"later", b"v")
    without_log.kill()
    without_log.damage_log()
    for host in others:
        host.find_damage()
    without_log.start()
    lab.elapse(15.0)
    assert lab.value(lab.check_replaced(without_log), b"later") == b"v"
    assert lab.membership.removed == {without_log.id}


def test_a_member_without_its_log_offers_its_keyspace_only_to_its_peers():
    lab = RepairLab()
    _, _, request = damaged_follower(lab)
    host = lab.stopped_follower()
    donor = WaitingDonor(host._storage(), CorruptWal())
    assert Response.decode(donor.serve(request.encode(), True)).donor == host.id
    assert donor.serve(request.encode(), False) is None
    for wrong in (
        {"birth": 99},
        {"cluster_id": 99},
        {"base_index": 99},
        {"base_index": 0},
        {"old": host.id, "birth": host.birth},
        {"name": "staging", "peer_urls": ("http://staging:2380",)},
    ):
        assert donor.serve(replace(request, **wrong).encode(), True) is None, wrong
    assert WaitingDonor(host._storage(), BirthRefused()).serve(request.encode(), True) is None


def test_a_member_without_its_log_does_not_offer_the_keyspace_of_a_newer_release(caplog):
    lab = RepairLab()
    _, _, request = damaged_follower(lab)
    host = lab.stopped_follower()
    backend = host.keyspaces.open(*host.keyspaces.generations())
    txn = backend.begin_write()
    meta.set_cluster_version(txn, NEWEST_VERSION + 1)
    txn.commit()
    backend.save()
    donor = WaitingDonor(host._storage(), CorruptWal())
    assert [donor.serve(request.encode(), True) for _ in range(2)] == [None, None]
    assert caplog.messages.count("cannot send the keyspace to a peer") == 1


def test_a_donor_that_restarts_alone_learns_from_the_request_how_far_to_apply():
    lab = RepairLab(limits=SHORT_LOG)
    leader, (other, donor) = lab.leader(), lab.followers()
    donor._disk_worker.held_until = lab.sim.now + 60  # no checkpoint ends
    for number in range(10):
        lab.put(leader, b"later", b"%d" % number)
        lab.elapse(1.0)
    donor.kill()
    leader.find_damage()
    other.find_damage()
    lab.elapse(0.1)
    donor.start()
    assert donor.node.member.machine.applied.index < stored_journal(leader).first_index
    check_whole(lab, later=b"9")


def test_a_keyspace_from_before_the_start_of_the_log_is_neither_offered_nor_taken():
    lab = RepairLab()
    host, log, request = damaged_follower(lab)
    donor = lab.leader()
    beyond = LogIndex(donor.journal.last_index + 1)
    assert not lab.send(donor, replace(request, base_index=beyond)).donor
    with pytest.raises(CorruptSnapshot, match="start of the log"):
        fetch(lab, host, log._replace(base_index=beyond), request, donor)


def test_the_log_the_term_and_the_vote_are_kept():
    lab = RepairLab()
    leader, lagging = lab.leader(), lab.followers()[1]
    lab.isolate(lagging)
    lab.put(leader, b"later", b"v")
    host, log, request = damaged_follower(lab)
    before = stored_journal(host)
    assert lagging.node.member.machine.applied.index < before.last_index
    fetch(lab, host, log, request, lagging)
    after = stored_journal(host)
    assert (after.last_index, after.term) == (before.last_index, before.term)
    assert after.vote == before.vote == leader.id


def test_a_keyspace_beyond_the_log_brings_the_term_of_its_donor():
    lab = RepairLab(5)
    host, log, request = damaged_follower(lab)
    deposed = lab.leader()
    lab.isolate(deposed)
    lab.elapse(3.0)
    leader = lab.leader()
    lab.put(leader, b"later", b"v")
    fetch(lab, host, log, request, leader)
    journal = stored_journal(host)
    assert journal.first_index == leader.node.member.machine.applied.index
    assert journal.term == leader.journal.term > deposed.journal.term


def test_a_member_serves_nobody_from_a_keyspace_that_is_older_than_its_own_was():
    lab = RepairLab()
    leader, lagging = lab.leader(), lab.followers()[1]
    lab.isolate(lagging)
    lab.put(leader, b"k", b"newer")
    host, log, request = damaged_follower(lab)
    fetch(lab, host, log, request, lagging)
    lab.isolate(host)
    host.start()
    read = rpc_pb2.RangeRequest(key=b"k", serializable=True)
    result = lab.call(host, "KV/Range", read, rpc_pb2.RangeResponse)
    assert not isinstance(result, rpc_pb2.RangeResponse)
    lab.heal()
    check_whole(lab, k=b"newer")


@pytest.mark.parametrize("operations", range(1, 9))
def test_a_power_cut_during_the_switch_leaves_the_old_keyspace_or_the_new_one(operations):
    lab = RepairLab()
    host, log, request = damaged_follower(lab)
    lab.put(lab.leader(), b"later", b"v")
    host._disk.fault, host._start_cut_after = host._fault, operations
    with pytest.raises(PowerCut):
        fetch(lab, host, log, request, lab.leader())
    host._disk.crash(SeededEntropy(Random(operations)))
    host.keyspaces.crash()
    host.start()
    lab.elapse(1.0)
    assert lab.value(host, b"later") == b"v"
    assert len(host.keyspaces.generations()) == 1


def test_the_keyspace_goes_only_to_its_own_member_with_a_certificate():
    lab = RepairLab()
    host, _, request = damaged_follower(lab)
    donor, first = lab.leader(), replace(request, stream=1)
    assert not lab.send(donor, request, is_trusted=False).donor
    assert not chunk_from(lab, donor, first, is_trusted=False).data
    assert not chunk_from(lab, donor, replace(first, birth=host.birth + 1)).data
    assert not chunk_from(lab, donor, replace(first, base_term=request.base_term + 1)).data
    assert not chunk_from(lab, donor, replace(first, old=MemberId(99))).data
    assert not chunk_from(lab, donor, replace(first, dialed_as=MemberId(0))).data, (
        "a copy of its disk"
    )
    assert chunk_from(lab, donor, first).data
    host.start()
    lab.elapse(1.0)
    assert not chunk_from(lab, donor, first).data, "a duplicate of a connected member"


def test_a_transfer_holds_one_reader_and_ends_when_it_is_abandoned():
    lab = RepairLab()
    host, _, request = damaged_follower(lab)
    donor = lab.leader()
    for stream in (1, 2, 3):
        assert chunk_from(lab, donor, replace(request, stream=stream)).data
    assert not chunk_from(lab, donor, replace(request, stream=2, chunk=1)).data
    assert not chunk_from(lab, donor, replace(request, stream=3, chunk=2)).data
    assert donor.node.member.keyspace.readers == 1
    assert donor.node.repairs.states() == {host.id: "catching_up"}
    lab.elapse(31.0)
    assert donor.node.member.keyspace.readers == 0


def test_a_donor_that_finds_its_own_keyspace_damaged_stops(monkeypatch):
    def damaged_chunk(*_):
        raise DAMAGE

    lab = RepairLab()
    _, _, request = damaged_follower(lab)
    donor, responses = lab.leader(), []
    donor.is_damaged = True
    monkeypatch.setattr("kvstore.apply.snapshot._encode_header", damaged_chunk)
    donor.node.repairs.serve(replace(request, stream=1).encode(), True, responses.append)
    member = donor.node.member
    lab.elapse(0.01)
    assert (responses, member.failure) == ([], DAMAGE)


def test_a_member_that_a_corrupt_alarm_names_offers_nothing():
    lab = RepairLab()
    _, _, request = damaged_follower(lab)
    leader, (named,) = lab.leader(), lab.followers()
    alarm = rpc_pb2.AlarmRequest(action="ACTIVATE", alarm="CORRUPT", memberID=named.id)
    lab.call(leader, "Maintenance/Alarm", alarm, rpc_pb2.AlarmResponse)
    lab.elapse(0.1)
    assert [lab.send(peer, request).donor for peer in (leader, named)] == [leader.id, 0]


def test_the_requester_takes_no_keyspace_from_a_member_that_its_log_has_removed():
    lab = RepairLab()
    _, log, request = damaged_follower(lab)
    offer, entropy = lab.send(lab.leader(), request), SeededEntropy(Random(1))
    assert Requester(request, DAMAGE, entropy, log).step([offer], 0.0) == Fetch(offer)
    forced = log._replace(removed=frozenset({offer.donor}))
    assert not isinstance(Requester(request, DAMAGE, entropy, forced).step([offer], 0.0), Fetch)


def test_a_leader_of_an_earlier_release_replaces_the_member():
    lab = RepairLab()
    _, log, request = damaged_follower(lab)
    offer = lab.send(lab.leader(), request)
    fields = json.loads(offer.encode())
    del fields["donor"], fields["offered_index"]
    requester = Requester(request, DAMAGE, SeededEntropy(Random(1)), log)
    assert isinstance(requester.step([offer.decode(json.dumps(fields).encode())], 0.0), Store)
    assert not isinstance(requester.step([offer], 0.0), Fetch), "its old ID may be removed by now"


def test_a_log_that_has_lost_anything_is_not_kept():
    lab = RepairLab()
    host = lab.stopped_follower()
    assert host._storage().intact_log(LogBehindKeyspace()) is None
    assert host._storage().intact_log(CorruptWal()) is None
    host.damage_log()
    assert host._storage().intact_log(DAMAGE) is None
    host.lose_log()
    assert host._storage().intact_log(DAMAGE) is None


def test_a_member_that_is_about_to_fetch_is_not_shown_as_waiting_to_be_replaced(caplog):
    lab = RepairLab()
    host, _, request = damaged_follower(lab)
    (peer,) = lab.followers()
    first = replace(request, dialed_as=MemberId(0))
    assert not lab.send(peer, first).donor
    assert peer.node.repairs.states() == {}
    assert "asks to be replaced" not in caplog.text
    lab.send(peer, replace(request, base_index=0))
    assert peer.node.repairs.states() == {host.id: "waiting"}


@pytest.mark.slow
def test_a_transfer_that_its_donor_ends_can_be_repeated():
    lab = RepairLab(limits=SHORT_LOG)
    host, log, request = damaged_follower(lab)
    recipient = Recipient(host._storage(), log, request)
    first = chunk_from(lab, lab.leader(), recipient.request)
    recipient.add(first)
    with pytest.raises(CorruptSnapshot, match="the peer has ended the transfer"):
        recipient.add(Chunk(first.term, b""))
    recipient.discard()
    fetch(lab, host, log, request, lab.leader())
    host.start()
    check_whole(lab, k=b"v")
