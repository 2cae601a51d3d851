"""A gRPC proxy that gives a correct store one defect, to show that `kvstore verify` notices.

Each defect imitates what clients saw in a public report, not its cause. "After" marks one that
takes a report's symptom to another request or field, so that every guarantee has a defect.
"""

import contextlib
import random
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

import grpc

from kvstore.wire.pb import rpc_pb2 as pb
from kvstore.wire.pb import rpc_pb2_grpc as stubs

_TIMEOUT_S = 60


@dataclass(frozen=True)
class Defect:
    """`act` gets the proxy and a message of type `message`.

    For a request it returns a response, or None to forward the request, which it may have changed.
    For a watch's response it also gets a list that lasts as long as the stream, and returns the
    responses to send instead, or None.
    """

    message: Any
    guarantee: str
    """The row in which it shows."""
    source: str
    act: Callable[..., Any]


DEFECTS: dict[str, Defect] = {}


def defect(message: Any, guarantee: str, source: str) -> Callable[[Callable[..., Any]], None]:
    return lambda act: DEFECTS.update({act.__name__: Defect(message, guarantee, source, act)})


class Proxy(grpc.GenericRpcHandler):
    def __init__(self, channel: grpc.Channel, defect: Defect | None, chance: float) -> None:
        self.endpoint = ""
        self.strikes = 0
        self.kv, self.lease = stubs.KVStub(channel), stubs.LeaseStub(channel)
        self._channel = channel
        self._defect = defect
        self._chance = chance
        self._rng = random.Random()

    def strikes_now(self) -> bool:
        strikes = self._rng.random() < self._chance
        self.strikes += strikes
        return strikes

    def header(self) -> Any:
        return self.kv.Range(pb.RangeRequest(key=b"elsewhere")).header

    def before_last_change(self, request: Any) -> Any:
        """Return a read's result from before its newest key was written, if the defect strikes."""
        kvs = self.kv.Range(request).kvs
        if not kvs or not self.strikes_now():
            return None
        request.revision = max(kv.mod_revision for kv in kvs) - 1
        return self.kv.Range(request)

    def service(self, handler_call_details: Any) -> Any:
        path = handler_call_details.method
        if not path.startswith("/etcdserverpb."):
            return None  # as etcd: writes through kvstore's own services would miss the defect

        def serve(requests: Iterator[bytes], context: Any) -> Iterator[bytes]:
            if path.endswith("/Watch"):
                call = self._channel.stream_stream(path)(self._watch_requests(requests))
                context.add_callback(call.cancel)
                responses = self._watch_responses(call)
            else:
                responses = (self._respond(path, request) for request in requests)
            try:
                yield from responses
            except grpc.RpcError as error:
                if context.is_active():
                    context.abort(error.code(), error.details())

        return grpc.stream_stream_rpc_method_handler(serve)

    def _respond(self, path: str, raw: bytes) -> bytes:
        defect = self._defect
        if defect and defect.message.__name__ == f"{path.rpartition('/')[2]}Request":
            request = defect.message.FromString(raw)
            if (response := defect.act(self, request)) is not None:
                return bytes(response.SerializeToString())
            raw = request.SerializeToString()
        return bytes(self._channel.unary_unary(path)(raw, timeout=_TIMEOUT_S))

    def _watch_requests(self, requests: Iterator[bytes]) -> Iterator[bytes]:
        defect = self._defect
        with contextlib.suppress(grpc.RpcError):  # the client has closed its watch
            for request in map(pb.WatchRequest.FromString, requests):
                if (
                    defect
                    and defect.message is pb.WatchCreateRequest
                    and request.create_request.key
                ):
                    defect.act(self, request.create_request)
                yield request.SerializeToString()

    def _watch_responses(self, call: Iterator[bytes]) -> Iterator[bytes]:
        defect = self._defect
        earlier: list[Any] = []
        for response in map(pb.WatchResponse.FromString, call):
            instead = None
            if defect and defect.message is pb.WatchResponse and response.events:
                instead = defect.act(self, response, earlier)
            for each in [response] if instead is None else instead:
                yield each.SerializeToString()


@contextlib.contextmanager
def wrong_store(endpoint: str, defect: Defect | None, chance: float = 1 / 20) -> Iterator[Proxy]:
    """Yield a proxy for `endpoint`, whose defect takes each opportunity with this probability."""
    with grpc.insecure_channel(endpoint) as channel, ThreadPoolExecutor(256) as threads:
        proxy = Proxy(channel, defect, chance)
        server = grpc.server(threads, handlers=[proxy])
        proxy.endpoint = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        server.start()
        try:
            yield proxy
        finally:
            server.stop(None).wait()


# --- keys


@defect(pb.PutRequest, "linearizable reads", "etcd-io/etcd#14370")
def loses_a_write(proxy: Proxy, request: Any) -> Any:
    if not proxy.strikes_now():
        return None
    header = proxy.header()
    header.revision += 1
    return pb.PutResponse(header=header)


@defect(pb.PutRequest, "writes", "after etcd-io/etcd#14370")
def undoes_a_write(proxy: Proxy, request: Any) -> Any:
    response = proxy.kv.Put(request)
    if request.value and proxy.strikes_now():
        proxy.kv.DeleteRange(pb.DeleteRangeRequest(key=request.key))
    return response


@defect(pb.PutRequest, "writes", "Jepsen on jetcd 0.8.2; etcd-io/jetcd#1444")
def applies_a_write_twice(proxy: Proxy, request: Any) -> None:
    if proxy.strikes_now():
        proxy.kv.Put(request)


@defect(pb.PutRequest, "writes", "etcd-io/etcd#17780")
def lowers_the_revision(proxy: Proxy, request: Any) -> Any:
    response = proxy.kv.Put(request)
    if request.value and proxy.strikes_now():
        response.header.revision = max(response.header.revision - 2, 1)
    return response


@defect(pb.RangeRequest, "linearizable reads", "Jepsen on etcd, 2014; etcd-io/etcd#20418")
def serves_a_stale_read(proxy: Proxy, request: Any) -> Any:
    if request.serializable or request.revision:
        return None
    if (response := proxy.before_last_change(request)) is not None:
        response.header.revision = request.revision
    return response


@defect(pb.RangeRequest, "linearizable reads", "k3s-io/kine#391")
def misses_a_key_under_a_new_revision(proxy: Proxy, request: Any) -> Any:
    return None if request.serializable or request.revision else proxy.before_last_change(request)


@defect(pb.RangeRequest, "serializable reads", "etcd-io/etcd#13766")
def has_a_diverged_member(proxy: Proxy, request: Any) -> Any:
    return proxy.before_last_change(request) if request.serializable else None


@defect(pb.RangeRequest, "immutable history", "after k3s-io/kine#391")
def misses_a_key_in_the_past(proxy: Proxy, request: Any) -> Any:
    return proxy.before_last_change(request) if request.revision else None


@defect(pb.TxnRequest, "transactions", "after etcd-io/etcd#18667")
def takes_the_wrong_branch(proxy: Proxy, request: Any) -> None:
    if request.failure and proxy.strikes_now():
        del request.compare[:]


@defect(pb.TxnRequest, "writes", "Jepsen on jetcd 0.8.2; etcd-io/jetcd#1444")
def commits_and_reports_failure(proxy: Proxy, request: Any) -> None:
    if request.compare and proxy.strikes_now():
        proxy.kv.Txn(request)


# --- watches


def _with(response: Any, events: Any) -> Any:
    return pb.WatchResponse(header=response.header, watch_id=response.watch_id, events=events)


@defect(pb.WatchCreateRequest, "watch: Filter", "etcd-io/etcd#20221")
def starts_a_watch_early(proxy: Proxy, request: Any) -> None:
    if request.start_revision and proxy.strikes_now():
        request.start_revision = max(request.start_revision - 20, 1)


@defect(pb.WatchResponse, "watch: Resumable", "etcd-io/etcd#18089")
def skips_the_start_revision(proxy: Proxy, response: Any, earlier: list[Any]) -> Any:
    earlier.append(response)
    if len(earlier) > 1 or not proxy.strikes_now():
        return None
    rest = [e for e in response.events if e.kv.mod_revision > response.events[0].kv.mod_revision]
    return [_with(response, rest)] if rest else []


@defect(pb.WatchResponse, "watch: Ordered", "etcd-io/etcd#15271")
def travels_back_in_time(proxy: Proxy, response: Any, earlier: list[Any]) -> Any:
    earlier.append(response)
    return [response, earlier[0]] if len(earlier) > 1 and proxy.strikes_now() else None


@defect(pb.WatchResponse, "watch: Unique", "etcd-io/etcd#17247")
def duplicates_an_event(proxy: Proxy, response: Any, _: list[Any]) -> None:
    if proxy.strikes_now():
        response.events.append(response.events[-1])


@defect(pb.WatchResponse, "watch: Atomic", "after etcd-io/etcd#15318, which forbids it")
def splits_a_revision(proxy: Proxy, response: Any, _: list[Any]) -> Any:
    if len(response.events) > 1 and proxy.strikes_now():
        return [_with(response, [event]) for event in response.events]
    return None


@defect(pb.WatchResponse, "watch: Reliable", "etcd-io/etcd#17529; k3s-io/kine#238")
def drops_an_event(proxy: Proxy, response: Any, _: list[Any]) -> None:
    if len(response.events) > 1 and proxy.strikes_now():
        del response.events[-2]


@defect(pb.WatchResponse, "watch: Bookmarkable", "etcd-io/etcd#15220; k3s-io/kine#731")
def announces_progress_early(proxy: Proxy, response: Any, _: list[Any]) -> Any:
    return [_with(response, []), response] if proxy.strikes_now() else None


@defect(pb.WatchResponse, "watch: PrevKV", "kubernetes/kubernetes#76675, on etcd's events")
def omits_the_previous_value(proxy: Proxy, response: Any, _: list[Any]) -> None:
    if any(event.HasField("prev_kv") for event in response.events) and proxy.strikes_now():
        for event in response.events:
            event.ClearField("prev_kv")


@defect(pb.WatchResponse, "watch: IsCreate", "after kubernetes/kubernetes#76675")
def reports_an_update_as_a_create(proxy: Proxy, response: Any, _: list[Any]) -> None:
    updates = [event.kv for event in response.events if event.kv.version > 1]
    if updates and proxy.strikes_now():
        updates[0].create_revision = updates[0].mod_revision


# --- leases and locks


@defect(pb.LeaseKeepAliveRequest, "lease safety", "etcd-io/etcd#15247")
def revokes_a_live_lease(proxy: Proxy, request: Any) -> None:
    left = proxy.lease.LeaseTimeToLive(pb.LeaseTimeToLiveRequest(ID=request.ID))
    if left.TTL > 0 and proxy.strikes_now():
        proxy.lease.LeaseRevoke(pb.LeaseRevokeRequest(ID=request.ID))


@defect(pb.LeaseKeepAliveRequest, "lease expiry", "after etcd-io/etcd#15247")
def forgets_a_renewal(proxy: Proxy, request: Any) -> Any:
    left = proxy.lease.LeaseTimeToLive(pb.LeaseTimeToLiveRequest(ID=request.ID))
    if left.TTL < 0 or not proxy.strikes_now():
        return None
    return pb.LeaseKeepAliveResponse(header=left.header, ID=request.ID, TTL=left.grantedTTL)


@defect(pb.LeaseRevokeRequest, "lease safety", "etcd-io/etcd#11369")
def keeps_the_keys_of_a_revoked_lease(proxy: Proxy, _: Any) -> Any:
    return pb.LeaseRevokeResponse(header=proxy.header()) if proxy.strikes_now() else None


@defect(pb.TxnRequest, "lock safety", "Jepsen on etcd 3.4.3; etcd-io/etcd#11456")
def grants_a_held_lock(proxy: Proxy, request: Any) -> None:
    if request.compare and request.success[0].request_put.lease and proxy.strikes_now():
        del request.compare[:]
