"""Short writes share one LMDB transaction: their visibility, and when they are committed."""

from collections.abc import Iterator
from pathlib import Path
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


def test_every_view_sees_short_writes_and_stays_unchanged(backend: Backend) -> None:
    put(backend, b"a")
    peeked = backend.peek()
    assert peeked.get(Tree.KEYS, b"a") == b"v"
    view = backend.begin_read()
    assert peeked.get(Tree.KEYS, b"a") == b"v", "a transient view survives the commit"
    peeked.close()
    put(backend, b"b")
    assert view.get(Tree.KEYS, b"b") is None
    view.close()
    for later in (backend.peek(), backend.begin_read()):
        assert [key for key, _ in later.scan(Tree.KEYS)] == [b"a", b"b"]
        later.close()


def test_a_transient_view_is_closed_by_the_next_short_write(backend: Backend) -> None:
    put(backend, b"a")
    peeked = backend.peek()
    put(backend, b"b")
    with pytest.raises((AttributeError, KeyError)):
        peeked.get(Tree.KEYS, b"a")


def test_readers_see_the_previous_state_during_a_long_write(backend: Backend) -> None:
    put(backend, b"a")
    peeked = backend.peek()
    txn = backend.begin_write()
    txn.delete(Tree.KEYS, b"a")
    for reader in (peeked, backend.peek(), backend.begin_read()):
        assert reader.get(Tree.KEYS, b"a") == b"v"
        reader.close()
    txn.abort()
    put(backend, b"b")
    view = backend.begin_read()
    assert view.count(Tree.KEYS) == 2
    view.close()


@pytest.mark.parametrize("is_aborted", [True, False])
def test_a_partial_short_write_is_never_visible(backend: Backend, *, is_aborted: bool) -> None:
    put(backend, b"a")
    txn = backend.begin_write(is_short=True)
    txn.put(Tree.KEYS, b"b", b"")
    if is_aborted:
        txn.abort()
    for use in (backend.peek, backend.begin_read, backend.begin_checkpoint, backend.commit_shared):
        with pytest.raises(MemberFailed):
            use()
    if not is_aborted:
        txn.abort()


def test_uncommitted_short_writes_are_discarded_on_close(tmp_path: Path) -> None:
    backend = open_at(tmp_path)
    put(backend, b"saved")
    backend.save()
    put(backend, b"not saved")
    backend.begin_write(is_short=True).put(Tree.KEYS, b"half", b"")
    backend.close()
    backend = open_at(tmp_path)
    assert [key for key, _ in backend.peek().scan(Tree.KEYS)] == [b"saved"]
    backend.close()


@pytest.mark.slow
def test_short_writes_share_a_commit_up_to_a_limit(tmp_path: Path) -> None:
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


def test_long_values_are_committed_every_few_mib(tmp_path: Path) -> None:
    backend = open_at(tmp_path)
    before = commits_of(backend)
    for number in range(100):
        put(backend, b"%d" % number, bytes(MIB // 8))
    assert commits_of(backend) == before + 3
    backend.close()


def test_sizes_include_short_writes(tmp_path: Path) -> None:
    backend = open_at(tmp_path)
    size, live = backend.size_bytes, backend.live_bytes
    put(backend, b"a", bytes(MIB))
    assert backend.live_bytes >= live + MIB
    assert backend.size_bytes >= size + MIB
    backend.close()


def test_a_copy_by_another_thread_does_not_touch_the_shared_transaction(tmp_path: Path) -> None:
    backend = open_at(tmp_path / "1")
    put(backend, b"a")
    backend.commit_shared()
    put(backend, b"b")
    thread = Thread(target=backend.copy_to, args=(tmp_path / "2",))
    thread.start()
    thread.join()
    put(backend, b"c")
    copy = open_at(tmp_path / "2")
    assert [key for key, _ in copy.peek().scan(Tree.KEYS)] == [b"a"]
    assert backend.peek().count(Tree.KEYS) == 3
    copy.close()
    backend.close()


def test_on_a_nearly_full_disk_short_writes_are_committed_before_anything_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kvstore.backend.file_space.can_allocate", lambda _: False)
    backend = open_at(tmp_path)
    for number in range(80):
        put(backend, b"shared %d" % number, bytes(50_000))
    monkeypatch.setattr("kvstore.backend.file_space.free_bytes", lambda _: 8 * MIB)
    before = commits_of(backend)
    backend.reserve(MIB, 1)  # this fits, but not together with the shared transaction
    assert commits_of(backend) == before + 1
    with pytest.raises(StorageFull):
        backend.reserve(5 * MIB, 1)
    backend.close()
