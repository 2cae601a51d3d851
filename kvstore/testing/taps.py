"""Records what a client sends and receives on each gRPC stream. No I/O.

Every retry and every hedged copy of a request has its own stream, and thus is its own operation. So
an idempotent write that was applied twice is explained, and so is a recipe's background traffic.
Only the copies of a write with a request ID are one operation, which the connection records.
"""

import itertools
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, replace
from typing import NamedTuple

from google.protobuf.message import Message

from kvstore.base.errors import RequestRefused, SpaceExceeded, Unavailable
from kvstore.check import Recorder, ResponseKind, Watch
from kvstore.check.json_value import Fields
from kvstore.check.recorder import Call
from kvstore.client import calls
from kvstore.client.calls import REQUIRE_LEADER, WATCH_METHOD, Effect
from kvstore.client.endpoints import Metadata
from kvstore.client.errors import AttemptFailed, error_of, has_no_leader
from kvstore.client.http2_calls import Responses
from kvstore.client.leasing import new_lease_id
from kvstore.testing.history_fields import arguments_of, result_of, watch_of, watch_response_of
from kvstore.wire.pb import rpc_pb2 as pb


class _Method(NamedTuple):
    kind: str
    request: type[Message]
    response: type[Message]


_KV, _LEASE = "/etcdserverpb.KV/", "/etcdserverpb.Lease/Lease"
_METHODS = {
    f"{_KV}Range": _Method("get", pb.RangeRequest, pb.RangeResponse),
    f"{_KV}RangeStream": _Method("get", pb.RangeRequest, pb.RangeStreamResponse),
    f"{_KV}Put": _Method("put", pb.PutRequest, pb.PutResponse),
    f"{_KV}DeleteRange": _Method("delete", pb.DeleteRangeRequest, pb.DeleteRangeResponse),
    f"{_KV}Txn": _Method("txn", pb.TxnRequest, pb.TxnResponse),
    f"{_KV}Compact": _Method("compact", pb.CompactionRequest, pb.CompactionResponse),
    f"{_LEASE}Grant": _Method("grant", pb.LeaseGrantRequest, pb.LeaseGrantResponse),
    f"{_LEASE}Revoke": _Method("revoke", pb.LeaseRevokeRequest, pb.LeaseRevokeResponse),
    f"{_LEASE}KeepAlive": _Method(
        "keep_alive", pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse
    ),
    f"{_LEASE}TimeToLive": _Method(
        "time_to_live", pb.LeaseTimeToLiveRequest, pb.LeaseTimeToLiveResponse
    ),
}
REQUEST_KINDS = frozenset(method.kind for method in _METHODS.values())
"""The kinds of operations that a client's requests are recorded as."""
_watch_numbers = itertools.count(1)


@dataclass(slots=True)
class _OpenCall:
    """An operation that the user records by hand, which may consist of many requests."""

    kind: str
    writes: int = 0
    """How many of its requests may have changed the store."""


_open_calls: ContextVar[tuple[_OpenCall, ...]] = ContextVar("open_calls", default=())


@dataclass(frozen=True, slots=True)
class Taps:
    """Where one client's streams are recorded, and under which name."""

    recorder: Recorder
    name: str
    endpoint: str
    has_revisions: bool

    def tap(self, path: str, metadata: Metadata, endpoint: str) -> "RequestTap | WatchTap | None":
        """Return the tap for a new stream; None if the checker has no use for its method."""
        if path == WATCH_METHOD:
            return WatchTap(self, endpoint) if self.has_revisions else None
        method = _METHODS.get(path)
        if method is None or any(call.kind == method.kind for call in _open_calls.get()):
            return None  # in the latter case, the user records this very request
        return RequestTap(self, method, needs_leader=REQUIRE_LEADER in metadata)

    @contextmanager
    def operation(self, kind: str, arguments: Fields) -> Iterator[Call]:
        """Record a block as an operation. If it raises, record the outcome that this implies."""
        call = self.recorder.invoke(self.name, kind, arguments, endpoint=self.endpoint)
        opened = _OpenCall(kind)
        token = _open_calls.set((*_open_calls.get(), opened))
        try:
            yield call
        except BaseException as error:
            # An error of the last request says nothing about the writes before it.
            end = call.refused if _had_no_effect(error) and not opened.writes else call.unknown
            end(str(error) or type(error).__name__)
            raise
        finally:
            opened.kind = ""  # a task that the block started keeps a copy of the context
            _open_calls.reset(token)


def _had_no_effect(error: BaseException) -> bool:
    # etcd checks its quota twice, and may report it after applying the write.
    return isinstance(error, RequestRefused | Unavailable) and not isinstance(error, SpaceExceeded)


class RequestTap:
    """Records one request and its response as an operation."""

    def __init__(self, taps: Taps, method: _Method, *, needs_leader: bool) -> None:
        self._taps = taps
        self._method = method
        self._needs_leader = needs_leader
        self._request = method.request()
        self._call: Call | None = None
        self._is_write = False
        self._within = _open_calls.get()

    def sending(self, message: bytes) -> bytes:
        """Record the invocation, and return the message to send."""
        taps, request = self._taps, self._request
        request.ParseFromString(message)
        if isinstance(request, pb.LeaseGrantRequest) and not request.ID:
            # If the response were lost, the history could not name a lease that the server chose.
            request.ID = new_lease_id()
            message = request.SerializeToString()
        self._is_write = self._method.kind not in {"get", "keep_alive", "time_to_live"} and not (
            isinstance(request, pb.TxnRequest) and calls.txn_call(request).effect is Effect.NONE
        )
        self._count_writes(1)
        self._call = taps.recorder.invoke(
            taps.name, self._method.kind, arguments_of(request), endpoint=taps.endpoint
        )
        return message

    def ready(self, responses: Responses) -> None:
        """Record the response or the status, which has arrived."""
        call, self._call = self._call, None
        if call is None:
            return
        try:
            response = self._method.response.FromString(responses.reply())
        except AttemptFailed as failure:
            is_rejected = (self._needs_leader and has_no_leader(failure.text)) or _had_no_effect(
                error_of(failure.code, failure.text, is_write=True)
            )
            if is_rejected:
                self._count_writes(-1)
            self._without_response(call, is_rejected=is_rejected)(failure.text)
        else:
            call.ok(result_of(self._request, response, has_revisions=self._taps.has_revisions))

    def returned(self, response: Message) -> None:
        """Record the result of a method that stands for the request. It may lack a header."""
        assert self._call is not None
        result = result_of(self._request, response, has_revisions=self._taps.has_revisions)
        self._call.ok(
            {name: value for name, value in result.items() if value or name != "revision"}
        )

    def raised(self, error: BaseException) -> None:
        """Record the error of a method that stands for the request."""
        assert self._call is not None
        if is_rejected := _had_no_effect(error):
            self._count_writes(-1)
        end = self._without_response(self._call, is_rejected=is_rejected)
        end(str(error) or type(error).__name__)

    def received(self, message: bytes) -> None:
        """Do nothing: `ready` has seen the response."""

    def canceled(self) -> None:
        """Record that the client stopped waiting, unless the call has ended."""
        call, self._call = self._call, None
        if call is not None:
            self._without_response(call, is_rejected=False)("no response in time")

    def _without_response(self, call: Call, *, is_rejected: bool) -> Callable[[str], None]:
        return call.unknown if self._is_write and not is_rejected else call.refused

    def _count_writes(self, count: int) -> None:
        for opened in self._within if self._is_write else ():
            opened.writes += count


class WatchTap:
    """Records one stream of a watch. To the checker, a resumed watch is a new one."""

    def __init__(self, taps: Taps, endpoint: str) -> None:
        self._taps = taps
        self._endpoint = endpoint
        self._name = f"{taps.name}.watch{next(_watch_numbers)}"
        self._requested: Watch | None = None

    def sending(self, message: bytes) -> bytes:
        """Note what the watch asks for, and return the message to send."""
        request = pb.WatchRequest.FromString(message)
        if request.HasField("create_request"):
            create = request.create_request
            self._requested = watch_of(create, name=self._name, client=self._taps.name)
        return message

    def ready(self, responses: Responses) -> None:
        """Do nothing: a response counts when the client reads it."""

    def received(self, message: bytes) -> None:
        """Record a response, without what happened before the history began."""
        recorder = self._taps.recorder
        start = recorder.start_revision
        response = watch_response_of(
            pb.WatchResponse.FromString(message), time=recorder.now(), endpoint=self._endpoint
        )
        if (watch := self._requested) is not None:  # no guarantee applies before a response
            self._requested = None
            if start > 1 and (watch.start_revision or response.revision + 1) <= start:
                watch = replace(watch, start_revision=start + 1)
            recorder.watch(watch)
        events = tuple(event for event in response.events if event.revision > start)
        is_early = response.kind is ResponseKind.PROGRESS and response.revision < start
        if not is_early and (events or not response.events):
            recorder.told(self._name, replace(response, events=events))

    def canceled(self) -> None:
        """Do nothing: a watch may end at any time."""
