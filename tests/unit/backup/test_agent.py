"""What a cluster writes to its target, and what it leaves alone, on virtual time."""

from collections.abc import Iterator
from dataclasses import replace

import pytest

from kvstore.apply.alarms import CORRUPT
from kvstore.backend.memory_backend import MemoryBackend, MemoryReadTxn
from kvstore.backend.schema import REVISIONS, Tree
from kvstore.backup.catalog import list_chains
from kvstore.backup.errors import NotRestorable
from kvstore.backup.planning import Goal, listings, plan_restore
from kvstore.backup.replay import replay
from kvstore.backup.verification import problems_of
from kvstore.base.errors import KeyspaceDamaged
from kvstore.base.limits import Limits
from kvstore.wire.pb import rpc_pb2
from tests.support.simulated.backup_lab import POLICY, BackupLab, problems, restored

pytestmark = pytest.mark.slow

SHORT_LOG = Limits(wal_segment_bytes=16 * 1024, journal_bytes_max=1024, checkpoint_interval_s=0.5)
EXPIRING = replace(POLICY, retention_s=10.0)


def manifests(lab: BackupLab) -> list[str]:
    return sorted(name for name in lab.target.stored if name.endswith(".end"))


def now_ms(lab: BackupLab) -> int:
    return int(1000 * lab.leader().node.member.clock.unix())


def test_only_the_leader_backs_up_and_its_successor_continues_the_chain() -> None:
    lab = BackupLab()
    lab.write(5)
    assert [agent for agent in lab.agents.values() if agent.is_active] == [lab.agent]
    lab.write(1, pause_s=0.01)
    lab.leader().kill()
    lab.write(5)
    lab.elapse(1.0)
    assert len(list_chains(lab.target)) == 1
    assert restored(lab.archive).store.revision == lab.store.revision == 12


def test_a_time_restores_the_changes_before_it() -> None:
    lab, moments = BackupLab(1), {}
    for _ in range(30):
        lab.write(1, pause_s=0.15)
        moments[now_ms(lab)] = lab.store.revision
        lab.elapse(0.01)
    lab.elapse(1.0)
    assert {
        moment: restored(lab.archive, Goal(unix_ms=moment)).store.revision for moment in moments
    } == moments


@pytest.mark.parametrize("fault", ["down", "full", "no response", "hang"])
def test_a_failing_target_delays_no_write_and_shows_as_lag(fault: str) -> None:
    lab = BackupLab(1)
    lab.target.fault = fault
    if fault == "hang":
        lab.hang_target(lab.leader(), 10.0)
    started = lab.sim.now
    lab.write(40)
    assert lab.sim.now - started == pytest.approx(40 * 0.21)
    assert lab.agent.lag_s == pytest.approx(lab.sim.now - started, abs=1.0)
    assert lab.agent.revision == 1
    assert (lab.agent.failures > 0) == (fault != "hang")
    lab.target.fault = ""
    lab.elapse(6.0)
    assert (lab.agent.lag_s, lab.agent.revision) == (0, 41)
    assert (len(list_chains(lab.target)), problems(lab.archive)) == (1, [])


def test_retries_repeat_one_piece_and_the_backlog_follows_in_small_ones() -> None:
    lab = BackupLab(1, policy=replace(POLICY, piece_bytes=10**6, piece_entries_max=5))
    before = set(lab.target.stored)
    lab.target.fault = "no response"
    lab.write(40)
    assert lab.agent.failures > 3
    assert len([name for name in lab.target.stored.keys() - before if "/changes/" in name]) == 1
    lab.target.fault = ""
    lab.elapse(6.0)
    assert (
        max(
            changes.end.index - changes.first + 1
            for changes in listings(lab.target)[0].all_changes()
        )
        == 5
    )
    assert restored(lab.archive).store.revision == 41


def test_verifying_does_not_report_what_expires_meanwhile() -> None:
    lab = BackupLab(1, policy=EXPIRING)
    lab.write(24, pause_s=0.5)
    (listing,) = listings(lab.target)
    changes, oldest = listing.all_changes(), listing.complete[0]
    lab.write(10, pause_s=0.5)
    assert oldest.manifest not in lab.target.stored
    del lab.target.stored[str(max(changes))]
    found = problems_of(lab.archive, listing, changes, lambda _: None)
    assert found == [f"{max(changes)} is missing"]
    assert listing.complete[0].manifest in lab.target.stored


def test_a_long_outage_does_not_grow_the_log_and_a_new_chain_follows() -> None:
    lab = BackupLab(1, SHORT_LOG)
    lab.target.fault = "down"
    lab.write(40)
    assert lab.leader().journal.last_index - lab.leader().journal.first_index < 15
    assert lab.agent.lag_s > 8
    lab.target.fault = ""
    lab.elapse(6.0)
    assert len(list_chains(lab.target)) == 2
    assert restored(lab.archive).store.revision == 41
    with pytest.raises(NotRestorable, match="does not reach revision 20"):
        restored(lab.archive, Goal(revision=20))


def test_a_shutdown_uploads_the_last_changes() -> None:
    lab = BackupLab(1, policy=replace(POLICY, interval_s=100.0))
    lab.write(3)
    lab.agent.stop()
    lab.elapse(0.2)
    assert lab.agent.is_stopped
    assert restored(lab.archive).store.revision == 4


def test_retention_keeps_its_period_restorable_and_deletes_the_rest() -> None:
    lab = BackupLab(1, policy=EXPIRING)
    lab.write(60, pause_s=0.5)
    assert 3 <= len(manifests(lab)) <= 5
    assert len([name for name in lab.target.stored if "/changes/" in name]) < 40
    lab.assert_original(restored(lab.archive, Goal(unix_ms=now_ms(lab) - 10_000)))
    assert problems(lab.archive) == []
    with pytest.raises(NotRestorable):
        restored(lab.archive, Goal(revision=5))


def test_a_rarely_written_cluster_keeps_no_more_than_its_retention_needs() -> None:
    lab = BackupLab(1, policy=EXPIRING)
    lab.write(4, pause_s=1.5 * EXPIRING.retention_s)
    assert len(manifests(lab)) == 2


def test_an_idle_cluster_keeps_its_backup_beyond_the_retention() -> None:
    lab = BackupLab(1, policy=EXPIRING)
    lab.write(3)
    lab.elapse(320.0)
    assert restored(lab.archive).store.revision == 4


def test_an_earlier_chain_of_the_cluster_expires() -> None:
    lab = BackupLab(1, SHORT_LOG, policy=EXPIRING)
    (first,) = list_chains(lab.target)
    lab.target.fault = "down"
    lab.write(20)
    lab.target.fault = ""
    lab.write(30, pause_s=0.6)
    assert first not in list_chains(lab.target)
    lab.assert_original(restored(lab.archive))


@pytest.mark.parametrize("writes", [0, 30])
def test_another_cluster_with_the_same_id_neither_continues_nor_deletes_a_chain(
    writes: int,
) -> None:
    first = BackupLab(1, seed=2, policy=EXPIRING)
    first.write(writes)
    first.elapse(1.0)
    (chain,), before = list_chains(first.target), dict(first.target.stored)
    second = BackupLab(1, seed=3, policy=EXPIRING, target=first.target)
    second.write(25, pause_s=1.0)
    assert {name: first.target.stored[name] for name in first.target.files(str(chain))} == before
    (other,) = set(list_chains(first.target)) - {chain}
    first.assert_original(restored(first.archive, chain=chain.id))
    second.assert_original(restored(first.archive, chain=other.id))
    if writes:
        with pytest.raises(NotRestorable, match="ambiguous; choose with --chain"):
            restored(first.archive)


def test_an_emptied_target_is_filled_again() -> None:
    lab = BackupLab(1)
    lab.write(3)
    lab.target.stored.clear()
    lab.write(10, pause_s=0.6)
    assert restored(lab.archive).store.revision == lab.store.revision


def test_no_full_backup_is_taken_during_a_corruption_alarm() -> None:
    lab = BackupLab(1)
    lab.write(3)
    alarm = rpc_pb2.AlarmRequest(action=rpc_pb2.AlarmRequest.ACTIVATE, memberID=1, alarm=CORRUPT)  # type: ignore[arg-type]  # the same numbers
    lab.call(lab.leader(), "Maintenance/Alarm", alarm, rpc_pb2.AlarmResponse)
    before = manifests(lab)
    lab.elapse(10.0)
    assert manifests(lab) == before
    recipe = plan_restore(lab.target, Goal())
    assert replay(lab.archive, recipe, MemoryBackend(), lambda _: None).has_alarms


def test_damage_that_a_full_backup_finds_stops_it_before_its_manifest(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    lab = BackupLab(1, policy=replace(POLICY, full_interval_s=15.0))
    lab.write(50)
    before, member, scan = manifests(lab), lab.leader().node.member, MemoryReadTxn.scan

    def damaged(
        txn: MemoryReadTxn, tree: Tree, start: bytes = b"", end: bytes | None = None
    ) -> Iterator[tuple[bytes, bytes]]:
        for count, item in enumerate(scan(txn, tree, start, end)):
            if tree is REVISIONS and count == 40:
                raise KeyspaceDamaged("a checksum is wrong")
            yield item

    stopped: list[BaseException] = []
    with monkeypatch.context() as patch:
        patch.setattr(MemoryReadTxn, "scan", damaged)
        patch.setattr(member, "_stopped", stopped.append)
        lab.elapse(10.0)
    assert [type(failure) for failure in stopped] == [KeyspaceDamaged]
    assert manifests(lab) == before
    assert listings(lab.target)[0].fulls[-1].parts is None
    lab.assert_original(restored(lab.archive))
