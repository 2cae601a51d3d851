"""KV/RangeStream (etcd 3.7): streams a range of any size in bounded messages, at one revision.

Only the last message has the header, `count` and `more`. Merging all messages gives the response
that Range would have returned.
"""

from kvstore.apply.reply import range_body, range_kvs
from kvstore.apply.requests import range_query
from kvstore.base.errors import InvalidMessage, RpcError, Stopped, TooManyRequests, Unimplemented
from kvstore.base.limits import MIB
from kvstore.mvcc import RangeQuery, RangeResult, RangeSlices, ReadView
from kvstore.rpc import kv_checks
from kvstore.rpc.call import IgnoredStream, StreamCall, StreamHandler
from kvstore.rpc.pipeline import decoded
from kvstore.rpc.service import Context, Service
from kvstore.rpc.slow_clients import ClientStalled, StallDetector
from kvstore.rpc.steps import Step, step_later
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.protobuf import message_field

_FIRST_KEYS = 10
"""The first message is small, to reduce the time to the first key."""
_UNSENT_BYTES_MAX = 2 * MIB
_DRAIN_POLL_S = 0.01
_ASCEND = rpc_pb2.RangeRequest.ASCEND


class RangeStreamService(Service):
    """Opens the streams of `/etcdserverpb.KV/RangeStream`."""

    def open_range_stream(self, call: StreamCall) -> StreamHandler:
        return _RangeStream(self._context, call)


class _RangeStream(IgnoredStream):
    """One RangeStream call; its view stays open until the stream closes."""

    def __init__(self, context: Context, call: StreamCall) -> None:
        self._call = call
        self._member = member = context.node.member
        self._headers, self._access, self._queue = context.headers, context.access, context.queue
        self._requester = self._access.requester(call)
        self._query: RangeQuery | None = None
        self._view: ReadView | None = None
        self._slices: RangeSlices | None = None
        self._waiting: list[bytes] = []
        self._waiting_bytes = 0
        self._has_sent = False
        self._is_closed = False
        self._stall_detector = StallDetector(member)
        self._chunk_bytes = member.config.limits.request_bytes_max // 2

    def message_received(self, message: bytes) -> None:
        """Validate the request and start reading, after a ReadIndex round unless serializable."""
        if self._query is not None or self._is_closed:
            return
        request = decoded(rpc_pb2.RangeRequest, message, InvalidMessage)
        kv_checks.check_range(request)
        if request.sort_order and (request.sort_order != _ASCEND or request.sort_target):
            raise Unimplemented("RangeStream does not support custom sort orders")
        request.ClearField("sort_target")  # meaningless without a sort order
        self._query = query = range_query(request)
        if query.has_filters:
            raise Unimplemented("RangeStream does not support revision filters")
        if request.serializable:
            self._begin(None)
        else:
            self._member.read(self._begin)

    def closed(self) -> None:
        """Release the view because the client has disconnected."""
        self._end()

    def _begin(self, error: RpcError | None) -> None:
        if self._is_closed:
            return
        try:
            if error is not None:
                raise error
            self._queue.start(self._requester, self._paid(self._open), self._fail)
        except RpcError as refusal:
            self._fail(refusal)

    def _paid(self, step: Step) -> Step:
        return self._queue.paid_by(self._call, step)

    def _open(self) -> None:
        if self._is_closed:
            return
        assert self._query is not None
        self._access.check_range(self._call, self._query.keys)
        self._grant = self._access.grant(self._call)
        try:
            self._view = self._queue.readers.open(self._requester)
        except TooManyRequests:
            self._queue.when_reader_is_free(self._requester, self._paid(self._open), self._fail)
            return
        self._slices = self._view.range_slices(self._query)
        self._step()

    def _resume(self) -> None:
        self._queue.soon(self._requester, self._paid(self._step), self._fail)

    def _step(self) -> None:
        """Read and send for one time slice, then yield to other requests."""
        if self._is_closed:
            return
        member, call = self._member, self._call
        if member.failure is not None:
            self._fail(Stopped())
            return
        assert self._query is not None
        self._grant.check(member.keyspace.applied_auth, self._query.keys)
        if call.unsent_bytes > _UNSENT_BYTES_MAX:
            if self._stall_detector.has_timed_out(call.unsent_bytes):
                raise ClientStalled
            step_later(member.scheduler, _DRAIN_POLL_S, self._resume, self._fail)
            return
        assert self._slices is not None
        deadline = member.clock.monotonic() + member.config.limits.slice_s / 10
        while True:  # read at least one slice, even if the deadline has already passed
            try:
                batch = next(self._slices)
            except StopIteration as end:
                self._finish(*end.value)
                return
            for key_value in batch:
                self._take(key_value)
            if member.clock.monotonic() >= deadline or call.unsent_bytes > _UNSENT_BYTES_MAX:
                break
        self._resume()

    def _take(self, key_value: bytes) -> None:
        is_first_full = not self._has_sent and len(self._waiting) >= _FIRST_KEYS
        if is_first_full or self._waiting_bytes + len(key_value) > self._chunk_bytes:
            self._send(range_kvs(self._waiting))
            self._waiting, self._waiting_bytes = [], 0
        self._waiting.append(key_value)
        self._waiting_bytes += len(key_value)

    def _finish(self, count: int, more: bool) -> None:  # noqa: FBT001  # unpacked from a generator's result
        assert self._view is not None
        result = RangeResult(self._waiting, count, more, self._view.revision)
        header = self._headers.field(result.revision, self._member.consensus.term)
        self._send(header + range_body(result))
        self._end()
        self._call.finish()

    def _send(self, body: bytes) -> None:
        self._has_sent = True
        self._queue.sent(self._requester, len(body))
        self._call.send(message_field(1, body))

    def _fail(self, refusal: RpcError) -> None:
        self._end()
        self._call.finish(refusal.code, refusal.message)

    def _end(self) -> None:
        if self._is_closed:
            return
        self._is_closed = True
        self._waiting = []
        if self._slices is not None:
            self._slices.close()
        if self._view is not None:
            self._queue.readers.close(self._requester, self._view)
            self._queue.reader_freed()
