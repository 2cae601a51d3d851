"""What leaders record about the descent of their chains, on virtual time with clock steps."""

from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from kvstore.backup.archive import Archive
from kvstore.backup.catalog import list_chains
from kvstore.backup.envelope import Key
from kvstore.backup.errors import NotRestorable
from kvstore.backup.names import Origin
from kvstore.backup.planning import Goal, listings, plan_restore
from kvstore.backup.source import SOURCE_FILE, Source, stored_source
from kvstore.base.limits import Limits
from kvstore.simulation.fakes.simulator import DriftingClock, SeededEntropy
from tests.support.simulated.backup_lab import POLICY, BackupLab, problems, restored

pytestmark = pytest.mark.slow

SHORT_LOG = Limits(wal_segment_bytes=16 * 1024, journal_bytes_max=1024, checkpoint_interval_s=0.5)
HOUR_S = 3600


class WallClock:
    """The error of all members' clocks."""

    offset_s = 0.0


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> WallClock:
    wall, unix = WallClock(), DriftingClock.unix
    monkeypatch.setattr(DriftingClock, "unix", lambda clock: unix(clock) + wall.offset_s)
    return wall


def now_ms(lab: BackupLab) -> int:
    return int(1000 * lab.leader().node.member.clock.unix())


def origins(lab: BackupLab) -> list[Origin]:
    found = [listing.origin for listing in listings(lab.target)]
    assert all(found)
    return sorted(filter(None, found), key=lambda origin: origin.number)


def write_with_offset(lab: BackupLab, clock: WallClock, offset_s: float, count: int) -> None:
    clock.offset_s = offset_s
    lab.write(count)
    lab.elapse(1.0)


def test_a_chain_whose_clock_was_ahead_gives_way_to_its_successor(clock: WallClock) -> None:
    lab = BackupLab(1)
    write_with_offset(lab, clock, 0, 3)
    before = now_ms(lab)
    write_with_offset(lab, clock, 2 * HOUR_S, 1)
    write_with_offset(lab, clock, 0, 5)
    first, second = origins(lab)
    assert (second.parent, second.history) == (first.chain.id, first.chain.id)
    now = now_ms(lab)
    for goal, revision in ((Goal(), 10), (Goal(unix_ms=now), 10), (Goal(unix_ms=before), 4)):
        assert restored(lab.archive, goal, now_ms=now).store.revision == revision
    assert problems(lab.archive) == []


def test_a_time_that_two_chains_have_seen_needs_a_choice(clock: WallClock) -> None:
    lab = BackupLab(1)
    write_with_offset(lab, clock, 0, 3)
    twice = now_ms(lab) - 1200
    write_with_offset(lab, clock, -2 * HOUR_S, 3)
    write_with_offset(lab, clock, 0, 3)
    with pytest.raises(NotRestorable, match=r"ambiguous; choose with --chain(.|\n)*succeeded by"):
        plan_restore(lab.target, Goal(unix_ms=twice), now_ms=now_ms(lab))
    assert restored(lab.archive).store.revision == 10


def test_chains_without_an_origin_need_a_choice_after_a_clock_step(clock: WallClock) -> None:
    lab = BackupLab(1)
    write_with_offset(lab, clock, 2 * HOUR_S, 1)
    write_with_offset(lab, clock, 0, 5)
    lab.target.delete([str(origin) for origin in origins(lab)])
    for goal in (Goal(), Goal(unix_ms=now_ms(lab))):
        with pytest.raises(NotRestorable, match="choose with --chain"):
            plan_restore(lab.target, goal, now_ms=now_ms(lab))


def test_a_full_backup_from_the_future_hides_no_later_changes(clock: WallClock) -> None:
    lab = BackupLab(1, policy=replace(POLICY, full_interval_s=HOUR_S))
    write_with_offset(lab, clock, 0, 3)
    write_with_offset(lab, clock, 5 * HOUR_S, 0)
    write_with_offset(lab, clock, 0, 3)
    assert restored(lab.archive).store.revision == 7
    assert len(origins(lab)) == 2  # or no full backup would be due for six hours


def test_a_clock_that_steps_beyond_the_period_deletes_nothing(clock: WallClock) -> None:
    lab = BackupLab(1, policy=replace(POLICY, retention_s=HOUR_S))
    lab.write(6, pause_s=2.0)
    write_with_offset(lab, clock, 48 * HOUR_S, 1)
    lab.write(3, pause_s=2.0)
    write_with_offset(lab, clock, 0, 1)
    assert restored(lab.archive, Goal(revision=2)).store.revision == 2


def test_a_chain_from_the_future_expires_with_the_period(clock: WallClock) -> None:
    lab = BackupLab(1, policy=replace(POLICY, retention_s=10.0))
    write_with_offset(lab, clock, 1000 * HOUR_S, 1)
    write_with_offset(lab, clock, 0, 1)
    _, current = origins(lab)
    lab.write(30, pause_s=0.6)
    assert list_chains(lab.target) == [current.chain]


def test_a_chain_with_a_new_key_follows_the_one_that_it_cannot_read() -> None:
    lab = BackupLab(1)
    lab.write(3)
    (machine,) = lab.machines
    machine.kill()
    lab.archive = Archive(lab.target, Key(bytes(32)), SeededEntropy(Random(9)))
    lab.restart(machine)
    lab.write(3, pause_s=1.0)
    first, second = origins(lab)
    assert second.parent == first.chain.id
    assert restored(lab.archive).store.revision == 7


def test_the_same_members_on_an_old_disk_image_begin_a_history_of_their_own() -> None:
    original = BackupLab(1)
    original.write(10)
    original.elapse(1.0)
    image = BackupLab(1, seed=2, birth_seed=1, target=original.target)
    image.write(3)
    assert [origin.parent for origin in origins(image)] == ["", ""]


@pytest.mark.parametrize("source_goes_on", [False, True])
def test_a_restored_cluster_replaces_its_source_unless_that_goes_on(
    *, source_goes_on: bool
) -> None:
    first = BackupLab(1, seed=3)
    first.write(10)
    first.elapse(1.0)
    (chain,) = list_chains(first.target)
    second = BackupLab(1, SHORT_LOG, seed=2, target=first.target, source=Source(chain, 1, 1))
    second.target.fault = "down"
    second.write(20)
    second.target.fault = ""
    second.elapse(6.0)
    (begun,) = [origin for origin in origins(second) if origin.parent == chain.id]
    second.target.delete(list(second.target.files(str(begun.chain))))  # as retention would
    if source_goes_on:
        first.write(1, pause_s=1.0)
        with pytest.raises(NotRestorable, match="choose with --chain"):
            restored(first.archive)
    else:
        assert restored(first.archive).store.revision == 21


def test_leaders_keep_one_history_through_clock_steps_outages_and_elections(
    clock: WallClock, *, full: bool
) -> None:
    for seed in range(1, 31 if full else 3):
        clock.offset_s, rng = 0, Random(seed)
        lab = BackupLab(3, SHORT_LOG if seed % 2 else None, seed=seed, birth_seed=1)
        for _ in range(6):
            clock.offset_s = HOUR_S * rng.choice([0, 0, 2, -2, rng.uniform(-99, 99)])
            lab.target.fault = rng.choice(["", "", "down", "no response"])
            lab.write(rng.randint(0, 12))
            if rng.random() < 0.4:
                (leader := lab.leader()).kill()
                lab.elapse(rng.uniform(0.1, 2.0))
                lab.restart(leader)
        lab.target.fault = ""
        lab.elapse(15.0)
        assert len({origin.history for origin in origins(lab)}) == 1, seed
        assert restored(lab.archive).store.revision == lab.store.revision, seed


def test_a_damaged_note_of_a_restore_is_ignored_with_a_warning(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    assert (stored_source(tmp_path), caplog.messages) == (None, [])
    (tmp_path / "member").mkdir()
    (tmp_path / "member" / SOURCE_FILE).write_bytes(b"\xff\0")
    assert (stored_source(tmp_path), len(caplog.messages)) == (None, 1)
