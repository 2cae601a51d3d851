import json
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

import pytest

from kvstore.apply import meta
from kvstore.base.errors import CorruptKeyspace, DamagedDataDirectory, WrongDataDirectory
from kvstore.base.ids import ClusterId, LogIndex, MemberId, Term
from kvstore.base.limits import Limits
from kvstore.member.bootstrap import (
    Identity,
    OpenedMember,
    open_member,
    store_identity,
    stored_identity,
)
from kvstore.member.recovery import RecoveryMark
from kvstore.raft.consensus import Entry, EntryKind, Membership
from kvstore.raft.membership import encode_membership
from kvstore.simulation.fakes.disk import SimDisk
from kvstore.simulation.fakes.host import PowerCut, SimKeyspaces
from kvstore.simulation.fakes.simulator import SeededEntropy
from kvstore.wal.directory import record_failure
from kvstore.wal.segment import HEADER_BYTES, segment_name

IDENTITY = Identity(cluster_id=ClusterId(0xC1), member_id=MemberId(0xA1), birth=7)
INITIAL_MEMBERS = Membership(voters=frozenset({MemberId(0xA1), MemberId(0xA2)}))
STRANGERS = Membership(voters=frozenset({MemberId(0xB1)}))
WAL = Path("/wal")


@dataclass
class Bench:
    """One member's storage, which can be reopened repeatedly."""

    disk: SimDisk = field(default_factory=SimDisk)
    keyspaces: SimKeyspaces = field(default_factory=SimKeyspaces)

    def open(
        self,
        initial_members: Membership = INITIAL_MEMBERS,
        *,
        identity: Identity = IDENTITY,
        is_alone: bool = False,
        **limits: int,
    ) -> OpenedMember:
        return open_member(
            identity,
            self.keyspaces,
            WAL,
            disk=self.disk,
            initial_members=initial_members,
            limits=Limits(wal_segment_bytes=4000, **limits),
            entropy=SeededEntropy(Random(1)),
            is_alone=is_alone,
        )

    def apply_up_to(self, index: int, *, generation: int = 1) -> None:
        """Set the keyspace's applied index."""
        backend = self.keyspaces.open(generation)
        txn = backend.begin_write()
        meta.set_membership(txn, encode_membership(INITIAL_MEMBERS))
        meta.set_applied(txn, meta.Applied(LogIndex(index), Term(1)))
        txn.commit()
        backend.save()


@pytest.fixture
def bench() -> Bench:
    return Bench()


def append(opened: OpenedMember, count: int) -> None:
    journal = opened.journal
    for _ in range(count):
        index = LogIndex(journal.last_index + 1)
        journal.append(Entry(index, Term(1), EntryKind.NOOP, b""))
    opened.wal.sync()


# --- the identity


def test_a_stored_identity_is_read_back(tmp_path: Path) -> None:
    assert stored_identity(tmp_path) is None
    store_identity(tmp_path, IDENTITY)
    assert stored_identity(tmp_path) == IDENTITY


def test_a_0_1_0_directory_keeps_its_keyspace_format_without_a_checkpoint(
    bench: Bench, tmp_path: Path
) -> None:
    store_identity(tmp_path, IDENTITY)
    path = tmp_path / "member" / "identity.json"
    content = json.loads(path.read_text())
    del content["keyspace_format"], content["checksum"]  # as version 0.1.0 wrote it
    path.write_text(json.dumps(content))
    found = stored_identity(tmp_path)
    assert found is not None
    assert bench.open(identity=found).machine.store.format_version == 1


@pytest.mark.parametrize("text", ["", "{}", '{"format": 1, "cluster_id": "xyz"}', "[]"])
def test_a_damaged_identity_is_refused(tmp_path: Path, text: str) -> None:
    store_identity(tmp_path, IDENTITY)
    (tmp_path / "member" / "identity.json").write_text(text)
    with pytest.raises(WrongDataDirectory, match="damaged"):
        stored_identity(tmp_path)


def test_a_directory_of_another_format_is_refused(tmp_path: Path) -> None:
    store_identity(tmp_path, IDENTITY)
    path = tmp_path / "member" / "identity.json"
    content = json.loads(path.read_text())
    del content["checksum"]  # or the change would count as damage
    path.write_text(json.dumps({**content, "format": 99}))
    with pytest.raises(WrongDataDirectory, match="format 99"):
        stored_identity(tmp_path)


# --- the log and the keyspace


def test_a_new_member_starts_with_the_initial_members_and_nothing_applied(bench: Bench) -> None:
    opened = bench.open()
    assert opened.journal.membership == INITIAL_MEMBERS
    assert (opened.applied.index, opened.applied.membership) == (1, INITIAL_MEMBERS)
    assert opened.journal.last_index == 1


def test_startup_keeps_only_the_log_tail_that_peers_may_need(bench: Bench) -> None:
    append(bench.open(), 40)
    bench.apply_up_to(31)
    opened = bench.open(retained_entries=5)
    assert (opened.journal.first_index, opened.journal.last_index) == (26, 41)


def test_the_stored_membership_overrides_the_initial_cluster(bench: Bench) -> None:
    bench.open().wal.close()
    opened = bench.open(STRANGERS)
    assert opened.journal.membership == opened.applied.membership == INITIAL_MEMBERS


def test_a_member_starts_after_a_power_cut_at_any_step_of_its_bootstrap() -> None:
    for steps in range(1, 1000):
        bench = Bench()
        left = steps

        def cut(operation: str, path: Path) -> None:
            nonlocal left
            left -= 1
            if left == 0:
                raise PowerCut

        bench.disk.fault = cut
        try:
            bench.open()
        except PowerCut:
            bench.disk.fault = None
            bench.disk.crash(SeededEntropy(Random(steps)))
            bench.keyspaces.crash()
            assert bench.open().applied.membership == INITIAL_MEMBERS
            continue
        assert steps > 5
        return


def test_a_keyspace_without_a_log_is_refused(bench: Bench) -> None:
    bench.keyspaces.open(3)
    with pytest.raises(WrongDataDirectory, match="holds keyspace"):
        bench.open()


def test_a_keyspace_ahead_of_its_log_is_refused(bench: Bench) -> None:
    append(bench.open(), 2)
    bench.apply_up_to(3)
    bench.open()
    bench.apply_up_to(4)
    with pytest.raises(CorruptKeyspace, match="up to 4, but the log ends at 3"):
        bench.open()


def test_only_the_generation_that_the_log_names_is_kept(bench: Bench) -> None:
    opened = bench.open()
    opened.journal.reset(LogIndex(9), Term(1), INITIAL_MEMBERS, generation=2)
    bench.apply_up_to(9, generation=2)
    bench.keyspaces.open(3)
    again = bench.open()
    assert bench.keyspaces.generations() == [2]
    assert (again.applied.index, again.applied.generation) == (9, 2)


def test_the_only_keyspace_is_kept_if_the_log_has_lost_the_switch_to_it(bench: Bench) -> None:
    opened = bench.open()
    append(opened, 2)
    opened.journal.switch_generation(2)
    bench.apply_up_to(3, generation=2)
    bench.keyspaces.remove(1)
    bench.disk.rot(WAL / segment_name(1), HEADER_BYTES + opened.wal.position - 1)
    with pytest.raises(DamagedDataDirectory, match=r"names keyspace\.1, .* only keyspace\.2"):
        bench.open()
    assert bench.keyspaces.generations() == [2]


def test_a_member_starts_at_the_checkpoint_of_its_keyspace(bench: Bench) -> None:
    append(bench.open(), 5)
    bench.apply_up_to(3)
    txn = bench.keyspaces.open(1).begin_write()
    meta.set_applied(txn, meta.Applied(LogIndex(5), Term(1)))
    txn.commit()
    assert bench.open().applied.index == 3


def test_a_recorded_sync_failure_is_logged_once(
    bench: Bench, caplog: pytest.LogCaptureFixture
) -> None:
    bench.open()
    record_failure(bench.disk, WAL, "a sync failed")
    bench.open()
    bench.open()
    logged = [record.message for record in caplog.records]
    assert logged == ["an earlier run ended with a failed sync"]


def test_a_recovering_member_is_not_forced_into_a_new_cluster(bench: Bench) -> None:
    mark = bench.open().recovery_mark
    with pytest.raises(WrongDataDirectory, match=f"remove {mark.path}"):
        bench.open(is_alone=True)
    assert bench.open().journal.membership == INITIAL_MEMBERS

    bench.disk.unlink(mark.path)
    opened = bench.open(is_alone=True)
    assert opened.journal.is_alone
    assert not opened.recovery_mark.is_set


def test_a_fetch_does_not_hide_a_start_without_data(bench: Bench) -> None:
    bench.open().recovery_mark.set_for_fetch()
    assert RecoveryMark(bench.disk, WAL).started_empty


def test_a_start_without_data_overrides_the_mark_of_a_fetch(bench: Bench) -> None:
    bench.disk.make_directory(WAL)
    RecoveryMark(bench.disk, WAL).set_for_fetch()
    assert not RecoveryMark(bench.disk, WAL).started_empty
    bench.open()
    bench.disk.crash(SeededEntropy(Random(1)))
    assert RecoveryMark(bench.disk, WAL).started_empty
