"""Long values in pieces: readers see whole records, and writers never search the freelist."""

from contextlib import closing
from itertools import chain, count
from random import Random

import pytest

from kvstore.backend.backend import WHOLE
from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.backend.lmdb_page import HEADER_BYTES
from kvstore.backend.pieces import piece_key
from kvstore.backend.schema import REVISIONS
from kvstore.base.limits import GIB
from tests.support.features import PAGE_BYTES
from tests.support.rpc import kernel

PIECE = PAGE_BYTES - HEADER_BYTES


def opened(directory, *, has_checksums=True):
    backend = LmdbBackend(directory, quota_bytes=GIB, has_checksums=has_checksums)
    backend.splits_values = True
    return closing(backend)


def nodes(backend):
    backend.commit_shared()
    with backend.env.begin() as txn:
        return txn.stat(backend._trees[REVISIONS])["entries"]


def drawn_value(rng):
    pieces = 130 if rng.random() < 0.02 else rng.choice((0, 1, 1, 2, 3))
    rest = rng.choice((-1, 0, 0, 1, PIECE // 3, rng.randrange(PIECE)))
    return rng.randbytes(max(pieces * PIECE + rest, 0))


def change(txn, model, numbers, rng):
    records = [(next(numbers).to_bytes(16), drawn_value(rng)) for _ in range(rng.randint(1, 30))]
    txn.append(REVISIONS, *records[0])
    txn.append_many(REVISIONS, records[1:])
    model.update(records)
    first, second = ((rng.choice(list(model)), drawn_value(rng)) for _ in range(2))
    txn.put(REVISIONS, *first)
    txn.put_many(REVISIONS, [second])
    model.update([first, second])
    gone = rng.sample(list(model), int(len(model) * rng.choice((0, 0.3, 0.3, 1))))
    txn.delete_many(REVISIONS, gone)
    for key in gone:
        del model[key]


def compare(txn, model, rng):
    assert txn.count(REVISIONS) == len(model)
    keys = [b"\x00", b"\xff", *model, *(piece_key(key, rng.randint(1, 2)) for key in model)]
    assert txn.get_many(REVISIONS, keys) == [model.get(key) for key in keys]
    for start, end in ((b"", b"\xff"), sorted(rng.sample(keys, 2))):
        inside = [(key, value) for key, value in model.items() if start <= key < end]
        assert list(txn.scan(REVISIONS, start, end)) == inside
        assert list(txn.scan_back(REVISIONS, end, start)) == inside[::-1]
        assert list(chain(*txn.scan_values(REVISIONS, start, end))) == list(dict(inside).values())
        cut, step = rng.choice((0, 13, PIECE, PIECE + 1, 2 * PIECE, WHOLE)), rng.choice((1, -1))
        slices = txn.scan_slices(REVISIONS, start, end, reverse=step < 0, value_bytes_max=cut)
        found = [record for some in slices for record in zip(*some, strict=True)]
        assert found == [(key, value[:cut]) for key, value in inside[::step]]
        values = chain(*txn.get_slices(REVISIONS, keys, value_bytes_max=cut))
        assert list(values) == [model[key][:cut] if key in model else None for key in keys]


def follow_model(directory, seed, native):
    rng, model, numbers = Random(seed), {}, count(1)
    for generation in range(2):
        with opened(directory / str(generation)) as backend:
            kernel.use(backend, native)
            for _ in range(5):
                backend.splits_values = rng.random() < 0.8
                ending, changed = rng.choice(("short", "short", "long", "abort")), dict(model)
                txn = backend.begin_write(is_short=ending == "short")
                change(txn, changed, numbers, rng)
                compare(txn, changed, rng)
                if ending == "abort":
                    txn.abort()
                else:
                    txn.commit()
                    model = changed
            with closing(backend.begin_read()) as view:
                compare(view, model, rng)
            backend.copy_to(directory / str(generation + 1))
            txn = backend.begin_write()
            txn.delete_many(REVISIONS, list(model))
            txn.commit()
            assert nodes(backend) == 0, "no piece outlives its record"


@pytest.mark.parametrize("seed", range(3))
def test_reads_equal_a_model(tmp_path, seed):
    follow_model(tmp_path, seed, None)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(12))
def test_the_kernels_reads_equal_a_model(tmp_path, seed):
    follow_model(tmp_path, seed, kernel.built_kernel())


def test_a_keyspace_without_checksums_stores_values_whole(tmp_path):
    with opened(tmp_path, has_checksums=False) as backend:
        txn = backend.begin_write()
        txn.append(REVISIONS, bytes(16), bytes(3 * PIECE))
        txn.commit()
        assert nodes(backend) == 1


@pytest.mark.slow
def test_a_long_value_takes_scattered_pages_and_leaves_the_rest_of_the_freelist(tmp_path):
    keys = [number.to_bytes(16) for number in range(4000)]
    with opened(tmp_path) as backend:
        txn = backend.begin_write()
        txn.append_many(REVISIONS, [(key, bytes(PIECE)) for key in keys])
        txn.commit()
        backend.save()
        for start in range(0, len(keys), 100):
            txn = backend.begin_write()
            txn.delete_many(REVISIONS, keys[start : start + 100 : 2])
            txn.commit()
        backend.save()
    with opened(tmp_path) as backend:
        file, size = backend._checks.file, backend.size_bytes
        before = set(file.last.freelist.entries())
        txn = backend.begin_write()
        txn.append(REVISIONS, b"\xff" * 16, bytes(250 * PIECE))
        txn.commit()
        assert backend.size_bytes == size
        assert len(before - set(file.last.freelist.entries())) < len(before) / 4


def test_pieces_cost_no_more_quota_than_whole_values(tmp_path):
    used = []
    for splits in (False, True):
        with opened(tmp_path / str(splits)) as backend:
            backend.splits_values = splits
            txn = backend.begin_write()
            txn.append(REVISIONS, bytes(16), bytes(100 * PIECE))
            txn.commit()
            used.append(backend.live_bytes - backend.slack_bytes)
    assert used[0] == used[1]
