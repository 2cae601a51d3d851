"""A watch hub over an in-memory history."""

from kvstore.base.ids import WatchId
from kvstore.base.key_range import KeyRange
from kvstore.base.limits import Limits
from kvstore.watch import WatchHub, WatchSpec, WatchStream
from kvstore.wire.pb import rpc_pb2
from tests.support.rpc.watch_world import (
    ListHistory,
    ManualEntropy,
    SlowSink,
    catch_up_fully,
    header,
)

ALL = KeyRange.of(b"\x00", b"\x00")
K = KeyRange.single(b"k")


class World:
    """A hub over an in-memory history, with one open stream."""

    def __init__(self, limits: Limits | None = None) -> None:
        self.history = ListHistory()
        self.hub = WatchHub(self.history, header, limits or Limits(), ManualEntropy(0.5))
        self.sink = SlowSink()
        self.stream = self.hub.open(self.sink)

    def put(self, key: bytes, value: bytes = b"v") -> int:
        revision, events = self.history.put(key, value)
        self.hub.publish([(revision, events)])
        return revision

    def delete(self, key: bytes) -> int:
        revision, events = self.history.delete(key)
        self.hub.publish([(revision, events)])
        return revision

    def watch(self, keys: KeyRange = K, watch_id: int = 0, **options: object) -> None:
        self.stream.create(WatchSpec(keys=keys, **options), WatchId(watch_id))  # type: ignore[arg-type]

    def other_stream(self) -> tuple[WatchStream, SlowSink]:
        sink = SlowSink()
        return self.hub.open(sink), sink

    def new(self) -> list[rpc_pb2.WatchResponse]:
        catch_up_fully(self.hub)
        return self.sink.take_new()
