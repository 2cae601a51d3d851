"""How the WAL keeps, creates and reuses files, and how it behaves on a full disk."""

import errno
import os
from pathlib import Path

import pytest

from kvstore.base.errors import StorageFull
from kvstore.base.limits import Limits
from kvstore.wal import WalBase
from kvstore.wal.directory import FAILURE_NAME
from kvstore.wal.segment import HEADER_BYTES
from tests.unit.wal.log_bench import DIRECTORY, Bench, append, indexes, run_maintenance


def test_a_released_segment_is_zeroed_and_becomes_the_next_one(bench: Bench) -> None:
    wal, _ = bench.open()
    append(wal, 1, 40)
    wal.sync()
    count = len(bench.paths())
    wal.release(40, 1, b"members")
    wal.sync()
    run_maintenance(wal)
    assert len(bench.paths()) < count
    (spare,) = bench.blanks()
    assert not bench.disk.read(spare).strip(b"\0")
    append(wal, 41, 20)
    wal.sync()
    assert not bench.blanks()
    _, recovered = bench.open()
    assert recovered.base == WalBase(40, 1, b"members", 0)
    assert indexes(recovered) == list(range(41, 61))


def test_a_restart_reuses_the_spare_of_the_last_run(bench: Bench) -> None:
    wal, _ = bench.open()
    run_maintenance(wal)
    spares = bench.blanks()
    strange = [DIRECTORY / f"{name}.blank" for name in ("fresh", "spare.2", "spare.x.2000")]
    for path in strange:
        bench.disk.create(path)
    wal, _ = bench.open()
    assert bench.blanks() == spares
    assert wal.begin_maintenance() is None
    made: list[Path] = []
    bench.disk.fault = lambda step, path: made.append(path) if step == "create" else None
    append(wal, 1, 20)
    wal.sync()
    assert not bench.blanks()
    assert not made
    assert indexes(bench.open()[1]) == list(range(1, 21))


def test_a_spare_with_a_leftover_segment_header_is_still_used(
    bench: Bench,
) -> None:
    wal, _ = bench.open()
    run_maintenance(wal)

    def refuse(step: str, _path: Path) -> None:
        if step == "rename":
            raise KeyboardInterrupt

    append(wal, 1, 20)
    bench.disk.fault = refuse
    with pytest.raises(KeyboardInterrupt):
        wal.sync()
    bench.disk.fault = None
    (spare,) = bench.blanks()
    assert bench.disk.read(spare).strip(b"\0")
    wal, recovered = bench.open()
    last = len(recovered.entries)
    append(wal, last + 1, 20)
    wal.sync()
    assert not bench.blanks()
    _, recovered = bench.open()
    assert indexes(recovered) == list(range(1, last + 21))
    assert not recovered.notes


def test_a_new_log_is_small_and_its_segments_grow() -> None:
    bench = Bench(limits=Limits(wal_first_segment_bytes=1000, wal_segment_bytes=10_000))
    wal, _ = bench.open()
    wal = bench.open()[0]  # the next one is four times as large after a restart, too
    for index in range(1, 201):
        append(wal, index, 1)
        wal.sync()
        if not bench.blanks():
            run_maintenance(wal)
    sizes = [len(bench.disk.read(path)) - HEADER_BYTES for path in bench.paths()]
    assert sizes == [1000, 4000, 10_000, 10_000, 10_000]
    assert indexes(bench.open()[1]) == list(range(1, 201))


def test_in_steady_state_segments_are_reused_and_no_file_is_created(bench: Bench) -> None:
    wal, _ = bench.open()
    made: list[Path] = []
    made_before = 0
    bench.disk.fault = lambda step, path: made.append(path) if step == "create" else None

    def run_all_maintenance() -> None:
        while (job := wal.begin_maintenance()) is not None:
            job.run()
            wal.finish_maintenance(job)

    for begin in range(1, 1001, 10):
        made_before = len(made)
        append(wal, begin, 10)
        wal.sync()
        run_all_maintenance()
        wal.release(begin, 1, b"")
        wal.sync()
        run_all_maintenance()
    assert 0 < len(made) == made_before
    assert len(bench.blanks()) <= 2


@pytest.mark.parametrize("refused", [set(), {"rename"}], ids=["overwrite", "rename"])
def test_a_segment_that_cannot_be_reused_on_a_full_disk_is_removed(
    bench: Bench, refused: set[str]
) -> None:
    wal, _ = bench.open()
    append(wal, 1, 40)
    wal.release(40, 1, b"")
    wal.sync()

    def refuse(step: str, _path: Path) -> None:
        if step in {"allocate", "write_zeros", *refused}:
            raise OSError(errno.ENOSPC, "no space left")

    bench.disk.fault = refuse
    job = wal.begin_maintenance()
    assert job is not None
    with pytest.raises(StorageFull):
        job.run()
    wal.finish_maintenance(job)
    assert len(bench.paths()) == 1
    assert bench.blanks() == []
    bench.disk.fault = None
    run_maintenance(wal)
    assert indexes(bench.open()[1]) == []


def test_a_spare_that_waits_for_the_sync_thread_is_not_taken_for_the_next_one(
    bench: Bench,
) -> None:
    wal, _ = bench.open()
    run_maintenance(wal)
    append(wal, 1, 20)  # continues in the spare, which stays blank until the job has run
    waiting = wal.begin_sync()
    run_maintenance(wal)
    assert waiting is not None
    waiting.run()
    wal.finish_sync(waiting)
    append(wal, 21, 20)
    wal.sync()
    assert indexes(bench.open()[1]) == list(range(1, 41))


def test_a_segment_is_kept_until_the_release_is_durable(bench: Bench) -> None:
    wal, _ = bench.open()
    append(wal, 1, 40)
    wal.sync()
    paths = bench.paths()
    run_maintenance(wal)
    wal.release(40, 1, b"")
    assert wal.begin_maintenance() is None
    assert bench.paths() == paths


@pytest.mark.parametrize("is_reopened", [False, True])
def test_after_a_truncation_only_segments_that_the_base_covers_are_released(
    bench: Bench, is_reopened: bool
) -> None:
    wal, _ = bench.open()
    append(wal, 1, 60)
    wal.append_truncation(31)
    append(wal, 31, 60)
    wal.sync()
    if is_reopened:
        wal, _ = bench.open()
    wal.release(10, 1, b"")
    wal.sync()
    run_maintenance(wal)
    assert indexes(bench.open()[1]) == list(range(11, 91))
    wal, _ = bench.open()
    before = len(bench.paths())
    wal.release(40, 1, b"")
    wal.sync()
    run_maintenance(wal)
    # The truncated entries above 40 do not keep their segments.
    assert before - len(bench.paths()) == 4
    assert indexes(bench.open()[1]) == list(range(41, 91))


def test_a_full_disk_refuses_the_spare_but_not_the_log(bench: Bench) -> None:
    wal, _ = bench.open()
    bench.disk.free_bytes = 10
    job = wal.begin_maintenance()
    assert job is not None
    with pytest.raises(StorageFull):
        job.run()
    wal.finish_maintenance(job)
    append(wal, 1, 1)
    wal.sync()
    bench.disk.free_bytes = None
    run_maintenance(wal)
    assert len(bench.blanks()) == 1


def test_records_that_find_the_disk_full_are_written_later_without_a_failure(bench: Bench) -> None:
    wal, _ = bench.open()
    bench.disk.free_bytes = 10
    append(wal, 1, 100)  # more than the first segment holds
    job = wal.begin_sync()
    assert job is not None
    for _ in range(3):
        with pytest.raises(StorageFull):
            job.run()
        assert not job.is_durable
    assert bench.blanks() == [], "what it had got is given back"
    bench.disk.free_bytes = None
    job.run()
    wal.finish_sync(job)
    append(wal, 101, 1)
    wal.sync()
    assert FAILURE_NAME not in bench.disk.names(DIRECTORY)
    bench.disk.crash(bench.rng)
    assert indexes(bench.open()[1]) == list(range(1, 102))


def test_a_retried_write_does_not_overwrite_later_records(bench: Bench) -> None:
    wal, _ = bench.open()

    def refuse(step: str, _path: Path) -> None:
        if step == "sync":
            raise OSError(errno.ENOSPC, "no space left")

    append(wal, 1, 1)
    first = wal.begin_sync()
    append(wal, 2, 1)
    second = wal.begin_sync()
    assert first is not None
    assert second is not None
    bench.disk.fault = refuse
    with pytest.raises(StorageFull):
        first.run()
    bench.disk.fault = None
    for job in (second, first):
        job.run()
    for job in (first, second):
        wal.finish_sync(job)
    assert indexes(bench.open()[1]) == [1, 2]


@pytest.mark.parametrize("number", [errno.ENOSPC, errno.EDQUOT, errno.EFBIG])
def test_a_write_is_retried_after_any_kind_of_out_of_space_error(bench: Bench, number: int) -> None:
    wal, _ = bench.open()
    append(wal, 1, 3)

    def fault(operation: str, path: Path) -> None:
        if operation == "sync":
            raise OSError(number, os.strerror(number))

    bench.disk.fault = fault
    with pytest.raises(StorageFull):
        wal.sync()
    bench.disk.fault = None
    wal.sync()
    bench.disk.crash(bench.rng)
    assert indexes(bench.open()[1]) == [1, 2, 3]


def test_records_of_a_sync_on_a_full_disk_join_the_next_job(bench: Bench) -> None:
    wal, _ = bench.open()
    append(wal, 1, 100)  # more than the first segment holds
    bench.disk.free_bytes = 10
    with pytest.raises(StorageFull):
        wal.sync()
    append(wal, 101, 1)
    bench.disk.free_bytes = None
    job = wal.begin_sync()
    assert job is not None
    job.run()
    wal.finish_sync(job)
    bench.disk.crash(bench.rng)
    assert indexes(bench.open()[1]) == list(range(1, 102))


def test_lack_of_space_is_reported_before_a_synchronous_record_is_appended(bench: Bench) -> None:
    wal, _ = bench.open()
    sequence = wal.sequence
    bench.disk.free_bytes = 10
    with pytest.raises(StorageFull):
        wal.ensure_space(1 << 20)
    append(wal, 1, 100)
    job = wal.begin_sync()
    assert job is not None
    with pytest.raises(StorageFull):
        job.run()
    operations = bench.disk.operations
    with pytest.raises(StorageFull, match="appended records are waiting"):
        wal.ensure_space(0)
    assert bench.disk.operations == operations, "nothing is tried in vain"
    assert wal.sequence == sequence + 100
    bench.disk.free_bytes = None
    job.run()
    wal.finish_sync(job)
    wal.ensure_space(0)
    bench.disk.free_bytes = 10
    wal.append_hard_state(7, 1)
    wal.sync()
    bench.disk.crash(bench.rng)
    assert (bench.open()[1].term, len(bench.open()[1].entries)) == (7, 100)


def test_a_record_larger_than_a_segment_leaves_the_prepared_spare(bench: Bench) -> None:
    wal, _ = bench.open()
    wal.ensure_space(bench.limits.wal_segment_bytes)
    for index, size in enumerate((2 * bench.limits.wal_segment_bytes, 100, 100), 1):
        append(wal, index, 1, size)
        wal.sync()
    bench.disk.crash(bench.rng)
    assert indexes(bench.open()[1]) == [1, 2, 3]


def test_without_space_for_a_segment_the_rest_of_the_last_is_kept_for_votes(bench: Bench) -> None:
    wal, _ = bench.open()
    wal.require_space(1 << 20)  # the disk is not known to be full yet
    bench.disk.free_bytes = 10
    job = wal.begin_maintenance()
    assert job is not None
    with pytest.raises(StorageFull):
        job.run()
    wal.finish_maintenance(job)
    append(wal, 1, 10)
    wal.require_space(100)
    append(wal, 11, 1)
    with pytest.raises(StorageFull, match="no space for the next segment"):
        wal.require_space(100)
    for term in range(1, 6):
        wal.append_hard_state(term, 1)
        wal.sync()
    bench.disk.free_bytes = None
    run_maintenance(wal)
    wal.require_space(100)


def test_a_spare_that_is_used_during_maintenance_does_not_mean_a_full_disk(bench: Bench) -> None:
    wal, _ = bench.open()
    append(wal, 1, 40)
    wal.sync()
    run_maintenance(wal)
    wal.release(40, 1, b"members")
    wal.sync()
    for segment in wal._retired:
        segment.capacity += 1  # as while segments still grow: it is removed, not reused
    job = wal.begin_maintenance()
    assert job is not None
    append(wal, 41, 20)
    wal.sync()
    job.run()
    wal.finish_maintenance(job)
    assert not bench.blanks()
    wal.require_space(bench.limits.wal_segment_bytes)


def test_an_entry_larger_than_a_segment_gets_one_of_its_own_size(bench: Bench) -> None:
    wal, _ = bench.open()
    append(wal, 1, 1, size=9000)
    append(wal, 2, 1)
    wal.sync()
    assert indexes(bench.open()[1]) == [1, 2]


def test_releasing_the_suggested_index_bounds_the_retained_bytes(bench: Bench) -> None:
    wal, _ = bench.open()
    append(wal, 1, 100)
    wal.sync()
    assert wal.index_to_retain(wal.retained_bytes) <= 0
    wal.release(wal.index_to_retain(6000), 1, b"")
    wal.sync()
    assert wal.retained_bytes <= 6000
