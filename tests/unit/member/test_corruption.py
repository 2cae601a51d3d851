"""Corruption checks on virtual time, with one member's stored bytes altered."""

import pytest

from kvstore.apply.alarms import CORRUPT
from kvstore.backend.schema import REVISIONS
from kvstore.base.ids import MemberId
from kvstore.member.config import CorruptionConfig
from kvstore.member.maintenance.corruption import (
    NO_MEMBER,
    CorruptionCheck,
    HashResponse,
    contradicted,
)
from kvstore.mvcc import HashResult
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.support.sim_member_lab import MemberLab

ONE, TWO, THREE = map(MemberId, (1, 2, 3))
PERIODIC = CorruptionConfig(interval_s=5.0)
COMPACTIONS = CorruptionConfig(compares_compactions=True, compaction_interval_s=5.0)


def lab_with(config: CorruptionConfig, members: int = 3) -> MemberLab:
    lab = MemberLab(members)
    for machine in lab.machines:
        machine.node.corruption = CorruptionCheck(machine.node.member, config)
    for number in range(10):
        lab.put(lab.leader(), b"key%d" % number, b"value")
    lab.elapse(0.5)
    return lab


def flip_a_stored_byte(machine: Machine) -> None:
    backend = machine.node.member.machine.backend
    txn = backend.begin_write()
    place, record = next(iter(txn.scan(REVISIONS)))
    txn.put(REVISIONS, place, record[:-1] + bytes([record[-1] ^ 1]))
    txn.commit()
    machine.node.member.keyspace.changed()


def raised(lab: MemberLab) -> list[tuple[MemberId, int]]:
    return lab.leader().node.member.machine.alarms.raised()


@pytest.mark.slow
def test_members_with_equal_data_raise_no_alarm() -> None:
    lab = lab_with(PERIODIC)
    lab.elapse(30.0)
    assert raised(lab) == []


@pytest.mark.parametrize("leads", [False, True])
def test_the_alarm_names_the_member_that_differs_from_the_majority(leads: bool) -> None:
    lab = lab_with(PERIODIC)
    corrupt = lab.leader() if leads else lab.follower()
    flip_a_stored_byte(corrupt)
    lab.elapse(10.0)
    assert raised(lab) == [(corrupt.id, CORRUPT)]


def test_the_alarm_names_no_member_if_two_disagree() -> None:
    lab = lab_with(PERIODIC, members=2)
    flip_a_stored_byte(lab.follower())
    lab.elapse(10.0)
    assert raised(lab) == [(NO_MEMBER, CORRUPT)]


def test_a_cluster_with_corrupt_data_takes_no_writes_until_the_alarm_is_disarmed() -> None:
    lab = lab_with(PERIODIC)
    flip_a_stored_byte(lab.follower())
    lab.elapse(10.0)
    put = rpc_pb2.PutRequest(key=b"k", value=b"v")
    refused = lab.call(lab.leader(), "KV/Put", put, rpc_pb2.PutResponse)
    assert "corrupt cluster" in str(refused)


def test_each_compacted_revision_is_compared_once() -> None:
    lab = lab_with(COMPACTIONS)
    corrupt = lab.follower()
    flip_a_stored_byte(corrupt)
    lab.elapse(10.0)
    assert raised(lab) == [], "nothing was compacted yet"
    compact = rpc_pb2.CompactionRequest(revision=5, physical=True)
    lab.call(lab.leader(), "KV/Compact", compact, rpc_pb2.CompactionResponse)
    lab.elapse(10.0)
    assert raised(lab) == [(corrupt.id, CORRUPT)]


def test_the_initial_check_compares_a_member_with_its_peers() -> None:
    lab = lab_with(CorruptionConfig())
    received: list[bool] = []
    follower = lab.follower()
    follower.node.corruption.check_itself(received.append)
    lab.elapse(1.0)
    flip_a_stored_byte(follower)
    follower.node.corruption.check_itself(received.append)
    lab.elapse(1.0)
    assert received == [True, False]


def test_the_initial_check_passes_if_no_peer_responds() -> None:
    lab = lab_with(CorruptionConfig())
    follower = lab.follower()
    lab.isolate(follower)
    received: list[bool] = []
    follower.node.corruption.check_itself(received.append)
    lab.elapse(30.0)
    assert received == [True]


def hash_response(crc: int | None, compacted: int = -1, revision: int = 9) -> HashResponse:
    found = None if crc is None else HashResult(crc, compacted, revision)
    return HashResponse(found, revision, compacted)


@pytest.mark.parametrize(
    ("hashes", "expected"),
    [
        ({ONE: hash_response(1), TWO: hash_response(1), THREE: hash_response(1)}, set()),
        ({ONE: hash_response(1), TWO: hash_response(2), THREE: hash_response(1)}, {TWO}),
        ({ONE: hash_response(1), TWO: hash_response(2), THREE: hash_response(3)}, {NO_MEMBER}),
        ({ONE: hash_response(1), TWO: hash_response(2)}, {NO_MEMBER}),
        (
            {ONE: hash_response(1), TWO: hash_response(2, compacted=5), THREE: hash_response(1)},
            set(),
        ),
        ({ONE: hash_response(1), TWO: hash_response(None), THREE: hash_response(1)}, set()),
        ({ONE: hash_response(None), TWO: hash_response(2), THREE: hash_response(3)}, set()),
    ],
)
def test_only_comparable_hashes_count(
    hashes: dict[MemberId, HashResponse], expected: set[MemberId]
) -> None:
    assert contradicted(ONE, 3, hashes) == expected


def test_a_learner_that_copied_the_leader_makes_no_majority_against_two_voters() -> None:
    crcs = {ONE: 1, TWO: 2, THREE: 2, MemberId(4): 1}
    hashes = {member: hash_response(crc) for member, crc in crcs.items()}
    assert contradicted(ONE, 3, hashes) == {NO_MEMBER}
