from collections.abc import Callable

import pytest

from kvstore.auth import AuthStore
from kvstore.base.errors import NoLeader, RpcError
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import Limits
from kvstore.rpc.call import Caller, StreamCall, StreamHandler
from kvstore.rpc.grants import Grant
from kvstore.rpc.pipeline import GuardedStream
from kvstore.rpc.services.watch import WatchService
from kvstore.rpc.streams import FailStream
from kvstore.watch import WatchHub
from kvstore.wire.pb import rpc_pb2
from tests.support.rpc.fake_calls import FakeStreamCall
from tests.support.rpc.watch_world import ListHistory, ManualEntropy, catch_up_fully, header


class FakeRegistry:
    """A fake stream registry."""

    def __init__(self) -> None:
        self.open: list[FailStream] = []

    def __call__(self, call: StreamCall, end: FailStream) -> Callable[[], None]:
        self.open.append(end)
        return lambda: self.open.remove(end)


class Access:
    """A fake access check that allows every read unless `refusal` is set."""

    def __init__(self) -> None:
        self.refusal: RpcError | None = None

    def check_range(self, caller: Caller, keys: KeyRange) -> None:
        if self.refusal is not None:
            raise self.refusal

    def check_watcher(self, user: str, watchers: int) -> None:
        pass

    def grant(self, caller: Caller) -> Grant:
        return Grant(AuthStore(), "", has_token=False)


class World:
    def __init__(self) -> None:
        self.history = ListHistory()
        self.deferred: list[bytes] = []
        self.hub = WatchHub(self.history, header, Limits(), ManualEntropy(), flush=self._flush)
        self.register = FakeRegistry()
        self.access = Access()
        self.service = WatchService(self.hub, self.register, self.access)

    def _flush(self) -> None:
        while self.deferred:
            self.put(self.deferred.pop())

    def open(self) -> tuple[FakeStreamCall, StreamHandler]:
        call = FakeStreamCall()
        return call, GuardedStream(call, self.service.open_watch)

    def put(self, key: bytes) -> None:
        self.hub.publish([self.history.put(key)])


@pytest.fixture
def world() -> World:
    return World()


def create(**fields: object) -> bytes:
    request = rpc_pb2.WatchCreateRequest(**fields)  # type: ignore[arg-type]
    return rpc_pb2.WatchRequest(create_request=request).SerializeToString()


def received(call: FakeStreamCall) -> list[rpc_pb2.WatchResponse]:
    return [rpc_pb2.WatchResponse.FromString(message) for message in call.messages]


def test_a_new_watch_starts_after_deferred_changes(world: World) -> None:
    call, handler = world.open()
    world.deferred.append(b"k")

    handler.message_received(create(key=b"k"))
    world.put(b"k")

    events = [event.kv.mod_revision for response in received(call) for event in response.events]
    assert events == [world.history.revision]


def test_every_field_of_a_create_takes_effect(world: World) -> None:
    call, handler = world.open()
    world.put(b"b1")
    handler.message_received(
        create(
            key=b"b",
            range_end=b"c",
            start_revision=2,
            prev_kv=True,
            watch_id=5,
            filters=[rpc_pb2.WatchCreateRequest.NODELETE],
            progress_notify=True,
            fragment=True,
        )
    )
    catch_up_fully(world.hub)
    world.put(b"b1")
    world.hub.publish([world.history.delete(b"b1")])
    world.hub.tick(0.0)
    world.hub.tick(700.0)
    world.hub.tick(1400.0)
    created, replay, live, progress = received(call)
    assert created.watch_id == 5
    assert replay.events[0].kv.key == b"b1"
    assert live.events[0].prev_kv.mod_revision == 2
    assert not progress.events
    assert progress.header.revision == 4


def test_an_empty_key_means_the_first_one(world: World) -> None:
    call, handler = world.open()
    handler.message_received(create(key=b"", range_end=b"\x00"))
    handler.message_received(create(key=b""))
    world.put(b"anything")
    _, _, event = received(call)
    assert event.watch_id == 0


def test_cancel_and_progress_reach_the_stream(world: World) -> None:
    call, handler = world.open()
    handler.message_received(create(key=b"k", watch_id=3))
    progress = rpc_pb2.WatchRequest(progress_request=rpc_pb2.WatchProgressRequest())
    handler.message_received(progress.SerializeToString())
    cancel = rpc_pb2.WatchRequest(cancel_request=rpc_pb2.WatchCancelRequest(watch_id=3))
    handler.message_received(cancel.SerializeToString())
    handler.message_received(cancel.SerializeToString())
    created, progressed, canceled = received(call)
    assert created.created
    assert progressed.watch_id == -1
    assert canceled.canceled


def test_a_request_of_no_known_kind_is_ignored(world: World) -> None:
    call, handler = world.open()
    handler.message_received(b"")
    assert call.messages == []
    assert call.status is None


def test_a_malformed_request_ends_the_stream(world: World) -> None:
    call, handler = world.open()
    handler.message_received(create(key=b"k"))
    handler.message_received(b"\xff")
    assert call.status is not None
    assert call.status[0] == 13
    assert world.hub.watcher_count == 0
    world.put(b"k")
    handler.message_received(create(key=b"k"))
    assert len(call.messages) == 1


def test_half_closing_keeps_the_watchers_and_closing_frees_them(world: World) -> None:
    call, handler = world.open()
    handler.message_received(create(key=b"k"))
    handler.half_closed()
    world.put(b"k")
    assert len(call.messages) == 2
    handler.closed()
    handler.closed()
    world.put(b"k")
    assert len(call.messages) == 2
    assert call.status is None
    assert world.hub.watcher_count == world.hub.stream_count == 0
    assert world.register.open == []


def test_draining_resumes_a_stalled_stream(world: World) -> None:
    call, handler = world.open()
    handler.message_received(create(key=b"k"))
    call.unsent_bytes = 100 * 1024 * 1024
    world.hub.publish([world.history.put(b"k", b"x" * 5_000_000)])
    world.put(b"k")
    stalled = len(call.messages)
    call.unsent_bytes = 0
    handler.drained()
    catch_up_fully(world.hub)
    assert len(call.messages) > stalled
    assert received(call)[-1].events[-1].kv.mod_revision == 3


def test_the_registry_can_fail_a_stream(world: World) -> None:
    call, handler = world.open()
    handler.message_received(create(key=b"k"))
    [end] = world.register.open
    end(NoLeader())
    end(NoLeader())
    assert call.status == (14, "etcdserver: no leader")
    assert world.hub.watcher_count == 0
    assert world.register.open == []


def test_requests_are_not_read_while_their_responses_pile_up(world: World) -> None:
    call, handler = world.open()
    handler.message_received(create(key=b"k"))
    paused = [call.is_paused]
    call.unsent_bytes = 17 << 20
    handler.message_received(create(key=b"k"))
    paused.append(call.is_paused)
    call.unsent_bytes = 0
    handler.drained()
    assert [*paused, call.is_paused] == [False, True, False]
    assert (call.status, len(call.messages)) == (None, 2)
