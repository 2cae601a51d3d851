"""The map fits the address space, and a generation that cannot be mapped fails alone."""

import errno
import gc
import os
from contextlib import closing
from pathlib import Path

import lmdb
import pytest

from kvstore.backend.address_space import wanted_map_bytes
from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.base.errors import StorageFull
from kvstore.base.limits import GIB, MIB, Limits
from kvstore.member.lmdb_keyspaces import LmdbKeyspaces
from tests.support.address_space import addresses_left
from tests.support.features import needs_proc


@pytest.fixture
def keyspaces(tmp_path: Path) -> LmdbKeyspaces:
    gc.collect()  # the maps of earlier tests must not become free in this one
    keyspaces = LmdbKeyspaces(tmp_path, Limits(quota_bytes=GIB))
    keyspaces.adds_checksums = True
    return keyspaces


@needs_proc
def test_one_generation_after_another_gets_the_largest_map_that_fits(keyspaces, caplog) -> None:
    with addresses_left(14 * GIB):
        backend = keyspaces.open(1)
        for generation in range(2, 5):
            with closing(backend):
                backend = keyspaces.copy(backend, generation)
            assert 2 * GIB < backend.env.info()["map_size"] <= 3 * GIB
        backend.close()
    assert caplog.text.count("the address space limits") == 1


@needs_proc
def test_too_few_addresses_are_explained_in_one_line(keyspaces) -> None:
    line = r"mmap: .*data.mdb .* quota of 1.00 GiB, and the limit is .* Raise `ulimit -v`.*$"
    with addresses_left(4 * GIB), pytest.raises(OSError, match=line):
        keyspaces.open(1)
    keyspaces.open(1).close()


@needs_proc
@pytest.mark.parametrize("maps_that_fit", [0, 1])
def test_a_copy_that_cannot_be_mapped_fails_alone(keyspaces, maps_that_fit: int) -> None:
    with closing(keyspaces.open(1)) as backend:
        left = maps_that_fit * backend.map_bytes + GIB
        with addresses_left(left), pytest.raises(StorageFull, match="ulimit -v"):
            keyspaces.copy(backend, 2)
        assert keyspaces.generations() == [1]
        keyspaces.copy(backend, 2).close()


def test_a_file_can_grow_after_its_quota_was_lowered() -> None:
    assert wanted_map_bytes(MIB, file_bytes=60 * GIB) > 120 * GIB


def test_a_filesystem_that_lmdb_cannot_use_is_named(tmp_path: Path, monkeypatch) -> None:
    def refuse(path: str, **_: object) -> None:
        raise lmdb.Error(f"{path}: {os.strerror(errno.ENOLCK)}")

    monkeypatch.setattr(lmdb, "open", refuse)
    with pytest.raises(OSError, match=r"mdb_env_open: .*use a local filesystem.*data\.mdb"):
        LmdbBackend(tmp_path, quota_bytes=MIB)
