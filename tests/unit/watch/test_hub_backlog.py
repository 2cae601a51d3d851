"""Watchers that fall behind: slow readers, compactions and snapshots."""

import pytest

from kvstore.base.fair_queue import Requester
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import Limits
from kvstore.watch import WatchSpec
from tests.support.rpc.watch_world import (
    SlowSink,
    Write,
    catch_up_fully,
    revisions,
)
from tests.unit.watch.hub_world import ALL, K, World


@pytest.fixture
def world() -> World:
    return World()


# --- compaction -----------------------------------------------------------------------------------


def test_a_compacted_start_is_created_and_then_cancelled_with_the_compact_revision(
    world: World,
) -> None:
    for _ in range(5):
        world.put(b"k")
    world.history.compact(4)
    world.watch(start_revision=3, watch_id=8)
    created, canceled = world.new()
    assert created.created
    assert not created.canceled
    assert canceled.canceled
    assert not canceled.created
    assert canceled.watch_id == 8
    assert canceled.compact_revision == 4
    assert canceled.header.revision == 0
    assert canceled.cancel_reason == ""
    assert world.stream.watcher_count == 0


def test_a_start_at_the_compact_revision_is_served(world: World) -> None:
    for _ in range(5):
        world.put(b"k")
    world.history.compact(4)
    world.watch(start_revision=4)
    assert revisions(world.new()) == [4, 5, 6]


def test_compaction_does_not_affect_a_synced_watcher(world: World) -> None:
    world.watch()
    world.put(b"k")
    world.history.compact(2)
    world.put(b"k")
    assert revisions(world.new()) == [2, 3]


def test_compaction_past_a_stalled_watcher_cancels_it_when_it_drains() -> None:
    world = World(Limits(watch_unsent_bytes_max=100))
    world.watch()
    for _ in range(9):
        world.put(b"k", b"x" * 60)
    world.history.compact(9)
    sent = world.sink.take_new()
    world.stream.drained()
    [canceled] = world.new()
    assert canceled.canceled
    assert canceled.compact_revision == 9
    assert revisions(sent) == list(range(2, 2 + len(revisions(sent))))


# --- slow readers ---------------------------------------------------------------------------------


def test_a_slow_reader_blocks_nothing_and_loses_nothing() -> None:
    world = World(Limits(watch_unsent_bytes_max=1000))
    world.watch()
    fast, fast_sink = world.other_stream()
    fast.create(WatchSpec(keys=K))
    for _ in range(50):
        world.put(b"k", b"x" * 100)
        fast_sink.take()
    assert revisions(fast_sink.messages) == list(range(2, 52))
    assert world.sink.unsent_bytes < 1000 + 200
    assert world.hub.behind_count == 1
    assert not world.hub.has_backlog
    seen = world.sink.take_new()
    while world.hub.behind_count:
        world.stream.drained()
        seen += world.new()
    assert revisions(seen) == list(range(2, 52))
    world.put(b"k")
    assert revisions(world.new()) == [52]


def test_idle_watchers_of_a_full_stream_stay_synced() -> None:
    world = World(Limits(watch_unsent_bytes_max=100))
    world.watch(K)
    world.watch(KeyRange.single(b"other"))
    for _ in range(5):
        world.put(b"k", b"x" * 100)
    assert world.hub.behind_count == 1


def test_a_large_replay_is_split_between_revisions() -> None:
    world = World(Limits(watch_response_bytes_max=1000))
    for _ in range(30):
        world.hub.publish([world.history.write(Write(b"k", b"x" * 200), Write(b"l", b"y" * 200))])
    world.watch(ALL, start_revision=2)
    seen = []
    while world.hub.behind_count:
        seen += world.new()
        world.stream.drained()
    replay = [response for response in seen if response.events]
    assert len(replay) > 5
    assert max(response.ByteSize() for response in replay) < 1000 + 50
    assert all(len(response.events) % 2 == 0 for response in replay)
    assert revisions(replay) == [revision for revision in range(2, 32) for _ in "kl"]


@pytest.mark.parametrize("prev_kv", [False, True])
@pytest.mark.parametrize("unsent_bytes_max", [2000, 1_000_000])
def test_a_large_batch_is_split_between_revisions_even_if_it_fills_the_stream(
    unsent_bytes_max: int, prev_kv: bool
) -> None:
    world = World(Limits(watch_response_bytes_max=1000, watch_unsent_bytes_max=unsent_bytes_max))
    world.watch(ALL, prev_kv=prev_kv)
    writes = Write(b"k", b"x" * 200), Write(b"l", b"y" * 200)
    world.hub.publish([world.history.write(*writes) for _ in range(30)])
    assert world.hub.behind_count == (unsent_bytes_max == 2000)
    seen = world.new()
    while world.hub.behind_count:
        world.stream.drained()
        seen += world.new()
    assert max(response.ByteSize() for response in seen) < 1000 + 50
    assert all(len(response.events) % 2 == 0 for response in seen)
    assert revisions(seen) == [revision for revision in range(2, 32) for _ in "kl"]


def test_a_revision_above_the_response_limit_is_sent_whole_and_alone() -> None:
    world = World(Limits(watch_response_bytes_max=1000))
    world.watch(ALL)
    small, large = [Write(b"k", b"")], [Write(b"k", b"x" * 900), Write(b"l", b"y" * 900)]
    world.hub.publish([world.history.write(*writes) for writes in (small, small, large, small)])
    _, *responses = world.new()
    assert [revisions([response]) for response in responses] == [[2, 3], [4, 4], [5]]
    assert [response.header.revision for response in responses] == [3, 4, 5]


def test_a_stream_that_fills_within_a_slice_stalls_the_rest_and_loses_nothing() -> None:
    world = World(Limits(watch_unsent_bytes_max=500))
    world.put(b"k", b"")
    for _ in range(40):
        world.watch(start_revision=2)
    world.sink.take()
    world.stream.drained()
    world.hub.catch_up()
    assert world.stream.is_full
    assert 0 < world.hub.behind_count < 40
    while world.hub.behind_count:
        world.sink.take()
        world.stream.drained()
        catch_up_fully(world.hub)
    events = [response for response in world.sink.messages if response.events]
    assert sorted(response.watch_id for response in events) == list(range(40))


# --- snapshots


def test_after_a_snapshot_watchers_resume_at_their_next_revision(world: World) -> None:
    world.watch()
    world.watch(start_revision=5)
    world.put(b"k")
    for _ in range(4):
        world.history.put(b"k")
    world.hub.rebase(world.history)
    world.put(b"k")
    responses = world.new()
    assert revisions([r for r in responses if r.watch_id == 0]) == [2, 3, 4, 5, 6, 7]
    assert revisions([r for r in responses if r.watch_id == 1]) == [5, 6, 7]


def test_after_a_snapshot_that_compacted_their_next_revision_watchers_are_cancelled(
    world: World,
) -> None:
    world.watch()
    for _ in range(4):
        world.history.put(b"k")
    world.history.compact(4)
    world.hub.rebase(world.history)
    _, canceled = world.new()
    assert canceled.compact_revision == 4


def test_publish_asserts_that_no_revision_is_skipped(world: World) -> None:
    world.watch()
    world.history.put(b"k")
    with pytest.raises(AssertionError, match="skipped"):
        world.hub.publish([world.history.put(b"k")])


# --- turns ----------------------------------------------------------------------------------------


def test_a_watcher_does_not_wait_for_each_watcher_of_another_client() -> None:
    world = World(Limits(catch_up_revisions_max=2))
    for _ in range(200):
        last = world.put(b"k")
    for start in range(2, 100, 2):
        world.watch(start_revision=start)
    sink = SlowSink()
    polite = world.hub.open(sink, requester=Requester("polite", 1))
    polite.create(WatchSpec(keys=K, start_revision=last - 9))

    for _ in range(2 * 5 + 1):
        world.hub.catch_up()

    assert revisions(sink.take_new()) == list(range(last - 9, last + 1))


def test_a_watcher_that_is_canceled_while_its_slice_is_read_gets_none_of_it() -> None:
    world = World()
    world.watch(watch_id=7, start_revision=world.put(b"k"))
    world.history.is_slow = True
    world.hub.catch_up()
    world.stream.cancel(7)
    world.history.finish_read()
    world.put(b"k")
    assert [len(response.events) for response in world.new()] == [0, 0]
