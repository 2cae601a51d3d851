"""A disk that fills or fails in the one step that replaces a keyspace, or raises the version."""

import errno

import pytest

from kvstore.base.cluster_version import FIRST_VERSION, NEWEST_VERSION
from kvstore.wire.pb import rpc_pb2
from tests.support.simulated.member_lab import MemberLab
from tests.unit.member.test_defragmentation import defragment
from tests.unit.member.test_snapshots import lab_with_one_left_behind, snapshots_of
from tests.unit.member.test_versions import request, versions


def refuse_log_writes(machine):
    """Fill the WAL's disk as on a copy-on-write filesystem, where even allocated blocks fail."""

    def fault(operation, _path):
        if operation == "write":
            raise OSError(errno.ENOSPC, "injected")

    machine._may_fail = True
    machine._disk.fault = fault


def alone_with_a_key():
    lab = MemberLab(1)
    machine = lab.leader()
    lab.put(machine, b"k", b"v")
    lab.elapse(2.0)
    return lab, machine


def test_a_defragmentation_that_the_log_cannot_record_is_refused_and_can_be_repeated():
    lab, machine = alone_with_a_key()
    former = machine.keyspaces.generations()
    refuse_log_writes(machine)
    lab.submit(machine, "KV/Put", rpc_pb2.PutRequest(key=b"waits"), [])
    lab.elapse(0.1)

    refused = defragment(lab, machine)
    lab.elapse(1.0)

    assert "space exceeded" in refused[0].text
    assert machine.keyspaces.generations() == former
    machine._disk.fault = None
    lab.elapse(2.0)
    repeated = defragment(lab, machine)
    lab.elapse(1.0)
    assert repeated == [b""]
    assert lab.value(machine, b"k") == b"v"


@pytest.mark.parametrize(
    "harm", [refuse_log_writes, lambda machine: machine.fail_syncs()], ids=["switch", "copy"]
)
def test_a_member_whose_disk_fails_under_a_defragmentation_restarts_with_its_data(harm):
    lab, machine = alone_with_a_key()
    harm(machine)
    results = defragment(lab, machine)
    lab.elapse(2.0)
    assert b"" not in results
    assert lab.oracle.counts["member stopped by its disk"] == 1
    assert lab.value(lab.leader(), b"k") == b"v"
    assert len(machine.keyspaces.generations()) == 1


@pytest.mark.slow
def test_a_snapshot_that_the_log_cannot_record_is_dropped_and_sent_again(caplog):
    lab, follower = lab_with_one_left_behind()
    lab.heal()
    lab.elapse(3.0)
    follower.fill_log_disk()
    for _ in range(60):
        lab.put(lab.leader(), b"k", b"v" * 1000)
    lab.isolate(follower)
    for _ in range(10):
        lab.put(lab.leader(), b"k", b"last")
        lab.elapse(0.3)
    former = follower.keyspaces.generations()

    lab.heal()
    lab.elapse(3.0)

    assert "no disk space for a snapshot" in caplog.text
    assert (snapshots_of(lab), follower.is_alive) == (1, True)
    assert follower.keyspaces.generations() == former
    follower.free_disk()
    lab.elapse(10.0)
    assert (snapshots_of(lab), lab.value(follower, b"k")) == (2, b"last")


def test_the_version_does_not_rise_until_the_log_has_space():
    lab, machine = alone_with_a_key()
    lab.publish()
    refuse_log_writes(machine)
    assert "timed out" in request(lab)
    assert versions(lab) == {FIRST_VERSION}
    machine._disk.fault = None
    lab.elapse(2.0)
    assert not request(lab)
    assert versions(lab) == {NEWEST_VERSION}
