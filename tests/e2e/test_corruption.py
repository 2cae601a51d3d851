"""A member with corrupted data stops. Without checksums, it gets a CORRUPT alarm."""

import os
import time

import pytest

from kvstore.client import Client
from tests.support.clusters.process import KVSTORED, ClusterProcess, MemberProcess, wait_until

pytestmark = pytest.mark.slow

KEYS = 20
WITHOUT_CHECKSUMS = ["--corrupt-check-time=1s", "--cluster-version-max=2"]
VALUE, DAMAGED = b"as it was written", b"as it was writteo"


def change_a_stored_bit(member: MemberProcess) -> None:
    """Corrupt a value in every page of the keyspace file that ever held it, like a bad disk.

    LMDB maps the file, so a running member sees the change too.
    """
    (data_file,) = member.data_dir.glob("member/keyspace.[0-9]*/data.mdb")
    # A running member commits small writes together, up to a second after the last one.
    wait_until(lambda: VALUE in data_file.read_bytes(), 30, "it has not stored what is to change")
    with data_file.open("r+b") as file:
        content, place = file.read(), -1
        while (place := content.find(VALUE, place + 1)) >= 0:
            os.pwrite(file.fileno(), DAMAGED, place)


def fill(cluster: ClusterProcess) -> None:
    with Client(cluster.endpoints) as client:
        for number in range(KEYS):
            client.put(f"k{number}", "v")
        client.put("changed", VALUE)
    with Client(cluster.members[0].endpoint) as client:
        assert client.get("changed") is not None, "it has applied what is to be changed"


def assert_named_by_an_alarm(corrupt: MemberProcess, others: list[MemberProcess]) -> None:
    with Client([other.endpoint for other in others]) as client:
        own = next(
            listed.member_id for listed in client.member_list() if listed.name == corrupt.name
        )
        deadline = time.monotonic() + 60
        while not (found := client.alarms()):
            assert time.monotonic() < deadline, "no alarm was raised"
            time.sleep(0.1)
    assert [(alarm.member_id, alarm.kind) for alarm in found] == [(own, "CORRUPT")]


def test_a_corrupt_member_does_not_start_or_is_named_by_an_alarm() -> None:
    with ClusterProcess(KVSTORED, 3, flags=WITHOUT_CHECKSUMS) as cluster:
        fill(cluster)
        corrupt, *others = cluster.members
        corrupt.stop()
        change_a_stored_bit(corrupt)

        corrupt.start_with("--feature-gates=InitialCorruptCheck=true")
        assert corrupt.wait_for_exit() == 1
        assert "found data inconsistency with peers" in corrupt.log()

        corrupt.start()
        assert_named_by_an_alarm(corrupt, others)


def test_a_member_whose_keyspace_is_damaged_while_it_runs_is_named_by_an_alarm() -> None:
    with ClusterProcess(KVSTORED, 3, flags=WITHOUT_CHECKSUMS) as cluster:
        fill(cluster)
        corrupt, *others = cluster.members
        change_a_stored_bit(corrupt)
        assert_named_by_an_alarm(corrupt, others)


def test_a_new_member_stops_at_damage_and_does_not_start_again() -> None:
    with ClusterProcess(KVSTORED, 1, flags=["--corrupt-check-time=1s"]) as cluster:
        fill(cluster)
        (member,) = cluster.members
        change_a_stored_bit(member)
        assert member.wait_for_exit() == 1
        assert "data.mdb is damaged" in member.log()

        member.start_with()
        assert member.wait_for_exit() == 1
        assert "an earlier run found damage" in member.log()
