"""Disk errors at each step of the log's work, and files that do not belong where they are."""

import errno
import itertools

import pytest

from kvstore.base.errors import CorruptWal, StorageFull, WalFailed
from kvstore.wal.directory import FAILURE_NAME
from kvstore.wal.record import RecordType, Seal, encode
from kvstore.wal.segment import HEADER_BYTES
from kvstore.wal.segment_reader import SegmentReader
from tests.unit.wal.log_bench import DIRECTORY, Bench, append, indexes


def failing_once(step, number):
    steps = itertools.count()

    def fault(_operation, _path):
        if next(steps) == step:
            raise OSError(number, "injected")

    return fault


def reopen(bench, _wal):
    bench.open()


def make_space(_bench, wal):
    wal.ensure_space(1900)


def maintain(_bench, wal):
    job = wal.begin_maintenance()
    job.run()
    wal.finish_maintenance(job)


def write(_bench, wal):
    append(wal, 13, 20)
    wal.sync()


@pytest.mark.parametrize(("number", "error"), [(errno.EIO, WalFailed), (errno.ENOSPC, StorageFull)])
@pytest.mark.parametrize("work", [reopen, make_space, maintain, write])
def test_a_disk_error_at_any_step_is_classified_and_loses_nothing(work, number, error):
    failures = 0
    for step in itertools.count():
        bench = Bench()
        wal, _ = bench.open()
        append(wal, 1, 12)
        wal.sync()
        before, bench.disk.fault = bench.disk.operations, failing_once(step, number)
        try:
            work(bench, wal)
        except error:
            failures += 1
        else:
            if bench.disk.operations - before <= step:
                break
            assert number == errno.ENOSPC, "an I/O error is never ignored"
        bench.disk.fault = None
        bench.disk.crash(bench.rng)
        assert indexes(bench.open()[1])[:12] == list(range(1, 13))
    assert failures


def test_an_io_error_while_space_is_made_fails_the_log_for_good(bench):
    wal, _ = bench.open()
    append(wal, 1, 3)
    wal.sync()
    bench.disk.fault = failing_once(0, errno.EIO)
    with pytest.raises(WalFailed, match="injected"):
        wal.ensure_space(2000)
    with pytest.raises(WalFailed):
        append(wal, 4, 1)
    assert indexes(bench.open()[1]) == [1, 2, 3]


@pytest.mark.parametrize("name", [".hidden.wal", "old.wal"])
def test_a_stray_file_is_named_and_the_log_opens_without_it(bench, name):
    wal, _ = bench.open()
    append(wal, 1, 3)
    wal.sync()
    bench.disk.create(DIRECTORY / name)
    with pytest.raises(CorruptWal, match=f"{name}: not the name of a log segment; move it"):
        bench.open()
    bench.disk.unlink(DIRECTORY / name)
    assert indexes(bench.open()[1]) == [1, 2, 3]


def test_a_renamed_segment_is_refused_with_its_real_name(bench):
    bench.open()
    (path,) = bench.paths()
    bench.disk.rename(path, path.with_stem("f" * len(path.stem)))
    with pytest.raises(CorruptWal, match=f"the header is that of {path.name}"):
        bench.open()


def test_a_last_segment_that_lost_its_records_is_not_taken_for_a_new_log(bench):
    wal, _ = bench.open()
    append(wal, 1, 30)
    wal.sync()
    *released, last = bench.paths()
    for path in released:
        bench.disk.unlink(path)
    bench.disk.open(last).write_zeros(HEADER_BYTES, len(bench.disk.read(last)) - HEADER_BYTES)
    with pytest.raises(CorruptWal, match="preceding segments were already released"):
        bench.open()


@pytest.mark.parametrize(
    ("record_type", "index", "problem"),
    [
        (RecordType.ENTRY, 3, "entry 3 follows entry 1"),
        (RecordType.TRUNCATION, 0, "truncation at 0, at or below the base"),
        (RecordType.STATE, 0, "a state record that is too short"),
        (99, 0, "unknown record type 99"),
    ],
)
def test_an_intact_record_that_contradicts_the_log_is_refused(bench, record_type, index, problem):
    wal, _ = bench.open()
    last_offset = HEADER_BYTES + wal.position
    append(wal, 1, 1)
    wal.sync()
    (path,) = bench.paths()
    image = bench.disk.read(path)
    seal = Seal.of(int.from_bytes(image[16:24], "little"))
    previous = SegmentReader(bench.disk, path, 4096).record_at(seal, last_offset).crc
    record, _ = encode(seal, record_type, 1, index, 1, b"", previous, 0)
    offset = HEADER_BYTES + wal.position
    bench.disk.open(path).write(record, offset)
    with pytest.raises(CorruptWal, match=f"{path.name}: offset {offset}: {problem}"):
        bench.open()


def test_a_failure_that_cannot_be_forgotten_is_a_failure(bench):
    bench.open()
    bench.disk.create(DIRECTORY / FAILURE_NAME)
    wal, _ = bench.open()
    bench.disk.fault = failing_once(0, errno.EIO)
    with pytest.raises(WalFailed, match="injected"):
        wal.forget_failure()
