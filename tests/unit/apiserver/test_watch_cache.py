"""The watch cache, compared with a model: a dictionary and a list of all changes."""

import asyncio

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore.client import Event, Header, KeyValue
from kvstore_kube.apiserver.storage import watch_cache
from kvstore_kube.apiserver.storage.entries import Change, Entry
from kvstore_kube.apiserver.storage.store import WatchBatch
from kvstore_kube.apiserver.storage.watch_cache import IndexFilter, WatchCache, Watcher
from kvstore_kube.kube_api.objects import string_at

ROOT = "/r/"
_keys = st.sampled_from(["/r/a/x/1", "/r/a/x/2", "/r/a/y/1", "/r/b/1", "/r/b/10"])
_steps = st.lists(st.tuples(_keys, st.booleans()), max_size=30)


class NoStore:
    """A placeholder store; the tests feed changes to the cache directly."""


def batch(revision: int, *events: Event) -> WatchBatch:
    return WatchBatch(Header(1, 1, revision, 1), revision, events)


def change(revision: int, key: str, *, is_delete: bool) -> Event:
    value = b'{"apiVersion":"v1","kind":"A","metadata":{"name":"%d"}}' % revision
    return Event(is_delete, KeyValue(key.encode(), value, 1, revision, 1, 0), None)


def filled(
    steps: list[tuple[str, bool]],
) -> tuple[WatchCache, dict[str, int], list[tuple[int, str]]]:
    """Return a cache after some changes, its expected contents, and the list of changes."""
    cache = WatchCache(NoStore(), root=ROOT)  # type: ignore[arg-type]  # the store is unused
    model: dict[str, int] = {}
    happened = []
    for number, (key, is_delete) in enumerate(steps, 2):
        if is_delete and key not in model:
            continue
        cache._apply(batch(number, change(number, key, is_delete=is_delete)))
        happened.append((number, key))
        if is_delete:
            del model[key]
        else:
            model[key] = number
    return cache, model, happened


@given(_steps, st.sampled_from(["/r/a/", "/r/a/x/", "/r/b/", "/r/b/1", "/r/c/"]))
def test_a_range_yields_the_existing_keys_in_order(
    steps: list[tuple[str, bool]], prefix: str
) -> None:
    cache, model, _ = filled(steps)
    wanted = sorted((key, at) for key, at in model.items() if key.startswith(prefix))
    assert [(entry.key, entry.revision) for entry in cache.range(prefix)] == wanted
    assert cache.count(prefix) == len(wanted)


@pytest.mark.slow
@given(_steps, st.sampled_from(["/r/a/", "/r/a/x/", "/r/b/"]), st.integers(0, 31))
def test_a_watch_in_the_window_receives_every_later_change_once(
    steps: list[tuple[str, bool]], prefix: str, after: int
) -> None:
    cache, _, happened = filled(steps)
    watcher = cache.watch(prefix, after=after)
    assert watcher is not None
    cache._apply(batch(99, change(99, f"{prefix}new", is_delete=False)))
    received = [(event.revision, event.entry.key) for event in asyncio.run(watcher.take(0))]
    wanted = [(at, key) for at, key in happened if key.startswith(prefix) and at > after]
    assert received == [*wanted, (99, f"{prefix}new")]


def test_a_watch_from_before_the_window_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch_cache, "WINDOW_CHANGES_MAX", 3)
    cache, _, _ = filled([("/r/a/x/1", False)] * 6)  # revisions 2 to 7: the window has 5, 6, 7
    assert cache.watch("/r/a/", after=3) is None
    watcher = cache.watch("/r/a/", after=4)
    assert watcher is not None
    assert [event.revision for event in asyncio.run(watcher.take(0))] == [5, 6, 7]


def test_a_slow_watcher_is_terminated_and_removed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(watch_cache, "WATCHER_CHANGES_MAX", 2)
    cache, _, _ = filled([])
    watcher = cache.watch("/r/a/", after=None)
    assert isinstance(watcher, Watcher)
    for revision in range(2, 6):
        cache._apply(batch(revision, change(revision, "/r/a/1", is_delete=False)))
    assert watcher.has_ended
    assert asyncio.run(watcher.take(0)) == []


def test_a_deletion_carries_the_last_value_at_its_own_revision() -> None:
    cache, _, _ = filled([("/r/a/1", False)])
    watcher = cache.watch("/r/a/", after=None)
    assert watcher is not None
    cache._apply(batch(9, change(9, "/r/a/1", is_delete=True)))
    (gone,) = asyncio.run(watcher.take(0))
    assert gone.is_delete
    assert gone.revision == 9
    assert gone.entry.decoded()["metadata"]["name"] == "2"


async def test_waiting_for_a_revision_ends_when_the_cache_reaches_it() -> None:
    cache, _, _ = filled([])
    waiting = asyncio.ensure_future(cache.wait_until(5, timeout_s=30))
    await asyncio.sleep(0)
    cache._apply(batch(5))
    assert await waiting
    assert not await cache.wait_until(6, timeout_s=0.01)


async def test_concurrent_waiters_share_one_progress_request() -> None:
    cache, _, _ = filled([])
    requests = []
    cache._request_progress = lambda: requests.append(cache.revision)
    waiting = [cache.wait_until(5, timeout_s=3 * watch_cache.PROGRESS_PAUSE_S) for _ in range(50)]
    assert await asyncio.gather(*waiting) == [False] * 50
    assert 0 < len(requests) <= 4


def test_windows_and_queues_are_also_limited_in_bytes(monkeypatch: pytest.MonkeyPatch) -> None:
    size = len(change(2, "/r/a/x/1", is_delete=False).kv.value)
    monkeypatch.setattr(watch_cache, "WINDOW_BYTES_MAX", 3 * size)
    monkeypatch.setattr(watch_cache, "WATCHER_BYTES_MAX", 2 * size)
    cache, _, _ = filled([("/r/a/x/1", False)] * 6)  # revisions 2 to 7: the window has 5, 6, 7
    assert cache.watch("/r/a/", after=3) is None
    slow, quick = cache.watch("/r/a/", after=4), cache.watch("/r/a/", after=4)
    assert slow is not None
    assert quick is not None
    for revision in (8, 9, 10):
        cache._apply(batch(revision, change(revision, "/r/a/x/1", is_delete=False)))
        assert len(asyncio.run(quick.take(0))) == (4 if revision == 8 else 1)
    assert slow.has_ended
    assert not quick.has_ended


@pytest.mark.slow
@given(
    st.lists(st.tuples(st.sampled_from("xyz"), st.sampled_from(["", "n1", "n2", "no JSON"]))),
    st.sampled_from(["", "n1", "n3"]),
)
def test_an_indexed_watcher_receives_changes_that_have_or_had_its_value(
    steps: list[tuple[str, str]], value: str
) -> None:
    def value_of(entry: Entry) -> str:
        return string_at(entry.decoded(), "node")

    cache, _, _ = filled([])
    watcher = cache.watch("/r/a/", after=None, wanted=IndexFilter("node", value, value_of))
    assert watcher is not None
    wanted, before = [], dict.fromkeys("xyz", "none")
    for revision, (name, node) in enumerate(steps, 2):
        stored = node.encode() if node == "no JSON" else b'{"node":"%s"}' % node.encode()
        put = Event(False, KeyValue(b"/r/a/" + name.encode(), stored, 1, revision, 1, 0), None)
        cache._apply(batch(revision, put))
        if {value, "no JSON"} & {before[name], node}:
            wanted.append(revision)
        before[name] = node
    cache.unwatch(watcher)
    cache._apply(batch(99, change(99, "/r/a/x", is_delete=True)))
    assert [event.revision for event in asyncio.run(watcher.take(0))] == wanted


def one_change(revision: int) -> Change:
    return Change(Entry("/r/a/1", b"{}", revision), None, is_delete=False)


async def test_changes_are_sent_directly_until_one_has_to_be_queued() -> None:
    """All later changes are then queued behind it, to preserve the order."""
    watcher = Watcher("/r/a/", [])
    sent: list[int] = []

    def send(change: Change) -> bool:
        is_taken = change.revision != 4
        if is_taken:
            sent.append(change.revision)
        return is_taken

    taking = asyncio.ensure_future(watcher.take(30, send))
    await asyncio.sleep(0)
    for revision in range(2, 7):
        watcher.offer(one_change(revision))
    assert [event.revision for event in await taking] == [4, 5, 6]
    assert sent == [2, 3]
    watcher.offer(one_change(7))  # no reader is waiting, so it is queued
    assert [event.revision for event in await watcher.take(0, send)] == [7]


async def test_a_change_that_arrives_at_the_timeout_is_returned() -> None:
    """Otherwise the next bookmark would cover it, and a client that resumed there would miss it."""
    watcher = Watcher("/r/a/", [])
    taking = asyncio.ensure_future(watcher.take(0))
    await asyncio.sleep(0)  # the reader starts waiting
    await asyncio.sleep(0)  # its timeout has fired, but it has not resumed yet
    assert not taking.done()
    watcher.offer(one_change(2))
    assert [event.revision for event in await taking] == [2]


async def test_progress_is_requested_later_if_it_may_overtake_events() -> None:
    """A list that trusted early progress could lack the client's own last write."""
    is_loading = asyncio.Event()

    class EarlyEtcd:
        async def has_ordered_progress(self) -> bool:
            return False

        async def list(self, *_: object, **__: object) -> None:
            is_loading.set()
            await asyncio.Event().wait()

    cache = WatchCache(EarlyEtcd(), root=ROOT)  # type: ignore[arg-type]  # only these methods are used
    running = asyncio.ensure_future(cache.run())
    await is_loading.wait()
    running.cancel()
    requests: list[None] = []
    cache._request_progress = lambda: requests.append(None)
    assert not await cache.wait_until(5, timeout_s=5 * watch_cache.PROGRESS_DELAY_S)
    assert not requests
