"""Short write transactions share one of the engine: who sees them, and when they are committed."""

from collections.abc import Iterable, Iterator
from itertools import cycle, islice
from pathlib import Path
from random import Random
from threading import Thread

import pytest

from kvstore.backend.backend import Backend
from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.backend.schema import Tree
from kvstore.base.errors import MemberFailed, StorageFull
from kvstore.base.limits import GIB, MIB


@pytest.fixture(params=["memory", "lmdb"])
def backend(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Backend]:
    opened = MemoryBackend() if request.param == "memory" else open_at(tmp_path)
    yield opened
    opened.close()


def open_at(directory: Path, *, reserve_bytes: int = 0) -> LmdbBackend:
    return LmdbBackend(directory, quota_bytes=GIB, reserve_bytes=reserve_bytes)


def put(backend: Backend, key: bytes, value: bytes = b"v") -> None:
    backend.reserve(len(key) + len(value), 1)
    txn = backend.begin_write(is_short=True)
    txn.put(Tree.KEYS, key, value)
    txn.commit()


def commits_of(backend: LmdbBackend) -> int:
    return backend.env.info()["last_txnid"]


def test_every_view_shows_them_and_keeps_what_it_showed(backend: Backend) -> None:
    put(backend, b"a")
    look = backend.look()
    assert look.get(Tree.KEYS, b"a") == b"v"
    view = backend.begin_read()
    assert look.get(Tree.KEYS, b"a") == b"v", "it goes on when what it sees is committed"
    look.close()
    put(backend, b"b")
    assert view.get(Tree.KEYS, b"b") is None
    view.close()
    for later in (backend.look(), backend.begin_read()):
        assert [key for key, _ in later.scan(Tree.KEYS)] == [b"a", b"b"]
        later.close()


def test_a_look_ends_with_the_next_one(backend: Backend) -> None:
    put(backend, b"a")
    look = backend.look()
    put(backend, b"b")
    with pytest.raises((AttributeError, KeyError)):
        look.get(Tree.KEYS, b"a")


def test_a_long_write_leaves_others_what_was_before(backend: Backend) -> None:
    put(backend, b"a")
    look = backend.look()
    txn = backend.begin_write()
    txn.delete(Tree.KEYS, b"a")
    for reader in (look, backend.look(), backend.begin_read()):
        assert reader.get(Tree.KEYS, b"a") == b"v"
        reader.close()
    txn.abort()
    put(backend, b"b")
    view = backend.begin_read()
    assert view.count(Tree.KEYS) == 2
    view.close()


@pytest.mark.parametrize("is_aborted", [True, False])
def test_half_of_one_is_shown_to_nobody(backend: Backend, *, is_aborted: bool) -> None:
    put(backend, b"a")
    txn = backend.begin_write(is_short=True)
    txn.put(Tree.KEYS, b"b", b"")
    if is_aborted:
        txn.abort()
    for use in (backend.look, backend.begin_read, backend.begin_checkpoint, backend.commit_shared):
        with pytest.raises(MemberFailed):
            use()
    if not is_aborted:
        txn.abort()


def test_what_is_not_committed_at_the_end_is_left_to_the_log(tmp_path: Path) -> None:
    backend = open_at(tmp_path)
    put(backend, b"saved")
    backend.save()
    put(backend, b"not saved")
    backend.begin_write(is_short=True).put(Tree.KEYS, b"half", b"")
    backend.close()
    backend = open_at(tmp_path)
    assert [key for key, _ in backend.look().scan(Tree.KEYS)] == [b"saved"]
    backend.close()


def test_many_share_a_commit_but_not_too_many(tmp_path: Path) -> None:
    backend = open_at(tmp_path)
    backend.shared_pages_max = 4000
    before = commits_of(backend)
    for number in range(100):
        put(backend, b"%d" % number)
    assert commits_of(backend) == before
    for number in range(5000):
        put(backend, b"%d" % number)
    assert before + 1 <= commits_of(backend) < before + 20
    put(backend, b"large", bytes(100 * MIB))
    assert backend._shared is None, "that much is not kept in memory"
    backend.close()


KEYS = [b"%08d" % number for number in range(100_000)]
TOGETHER, APART = KEYS[:100], Random(0).sample(KEYS, len(KEYS))
BOUND = 2000
"""A put counts for four pages, so this is reached after 500."""


@pytest.fixture
def filled(tmp_path: Path) -> Iterator[LmdbBackend]:
    backend = open_at(tmp_path)
    backend.reserve(400 * len(KEYS), 0)
    txn = backend.begin_write()
    txn.append_many(Tree.KEYS, [(key, bytes(400)) for key in KEYS])
    txn.commit()
    backend.shared_pages_max = BOUND
    yield backend
    backend.close()


def puts_of_commits(backend: LmdbBackend, keys: Iterable[bytes], commits: int) -> list[int]:
    """Put keys until there were so many commits; return how many puts each had."""
    counts, last = [0], commits_of(backend)
    for key in cycle(keys):
        put(backend, key, bytes(400))
        counts[-1] += 1
        if commits_of(backend) != last:
            if len(counts) == commits:
                break
            last = commits_of(backend)
            counts.append(0)
    return counts


def about(*counts: int) -> object:
    return pytest.approx(list(counts), rel=0.1)


def test_more_writes_share_a_commit_if_their_keys_lie_together(filled: LmdbBackend) -> None:
    assert puts_of_commits(filled, TOGETHER, 3) == about(500, 1500, 1500)


def test_keys_that_lie_apart_have_the_usual_bound_after_one_commit(filled: LmdbBackend) -> None:
    puts_of_commits(filled, TOGETHER, 1)
    assert puts_of_commits(filled, APART, 3) == about(1500, 500, 500)


def test_new_pages_count_as_written(filled: LmdbBackend) -> None:
    before = commits_of(filled)
    for number in range(1000):  # each takes five pages, and counts for twenty
        put(filled, b"new %04d" % number, bytes(16_385))
    assert commits_of(filled) - before >= 9


def test_a_small_commit_brings_the_usual_bound_back(filled: LmdbBackend) -> None:
    puts_of_commits(filled, TOGETHER, 1)
    for key in islice(TOGETHER, 10):
        put(filled, key, bytes(400))
    filled.commit_shared()
    assert puts_of_commits(filled, TOGETHER, 1) == about(500)


def test_the_bound_is_stretched_only_if_the_disk_has_room(
    filled: LmdbBackend, monkeypatch: pytest.MonkeyPatch
) -> None:
    def require_free(_: int, size: int) -> None:
        if size > 2 * BOUND * filled.env.stat()["psize"]:
            raise StorageFull("no room")

    monkeypatch.setattr("kvstore.backend.lmdb_backend.require_free", require_free)
    assert puts_of_commits(filled, TOGETHER, 3) == about(500, 500, 500)


def test_sizes_count_them(tmp_path: Path) -> None:
    backend = open_at(tmp_path)
    size, live = backend.size_bytes, backend.live_bytes
    put(backend, b"a", bytes(MIB))
    assert backend.live_bytes >= live + MIB
    assert backend.size_bytes >= size + MIB
    backend.close()


def test_a_copy_made_by_another_thread_leaves_them_alone(tmp_path: Path) -> None:
    backend = open_at(tmp_path / "1")
    put(backend, b"a")
    backend.commit_shared()
    put(backend, b"b")
    thread = Thread(target=backend.copy_to, args=(tmp_path / "2",))
    thread.start()
    thread.join()
    put(backend, b"c")
    copy = open_at(tmp_path / "2")
    assert [key for key, _ in copy.look().scan(Tree.KEYS)] == [b"a"]
    assert backend.look().count(Tree.KEYS) == 3
    copy.close()
    backend.close()


def test_on_a_disk_that_is_nearly_full_each_is_committed_by_itself(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    backend = open_at(tmp_path)
    for number in range(100):
        put(backend, b"shared %d" % number)
    free = 10 * MIB

    def require_free(_descriptor: int, size: int) -> None:
        if size > free:
            raise StorageFull(f"{size} bytes wanted, {free} free")

    monkeypatch.setattr("kvstore.backend.lmdb_backend.require_free", require_free)
    monkeypatch.setattr("kvstore.backend.lmdb_backend.own_bytes", lambda _: 0)
    monkeypatch.setattr(backend, "can_preallocate", False)
    before = commits_of(backend)
    backend.reserve(0, 300)  # there is room for that, but not beside the worst case of the others
    assert commits_of(backend) == before + 1
    with pytest.raises(StorageFull):
        backend.reserve(0, 400)
    for number in range(5):
        put(backend, b"%d" % number)
    assert commits_of(backend) == before + 6
    backend.close()
