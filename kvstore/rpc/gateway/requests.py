"""Converts JSON request bodies to protobuf; large ones in slices, so as not to block the loop."""

from collections import deque
from collections.abc import Callable, Generator
from functools import partial
from typing import Final

from kvstore.base.errors import Code, RpcError
from kvstore.base.limits import KIB
from kvstore.member.failures import deliver_result, request_failed
from kvstore.member.interfaces import Scheduler
from kvstore.rpc.gateway.protojson import SPACE, read_message, work_of
from kvstore.rpc.gateway.routes import GatewayRoute
from kvstore.rpc.local_calls import CallFailed
from kvstore.wire.meters import Meter

_SHORT_BODY_BYTES: Final = 8 * KIB
_STEP_WORK: Final = 2000
"""The budget of one step in units of `protojson.work_of`: about 10 ms."""

ParseCallback = Callable[[list[bytes] | RpcError], None]
"""Receives a body's requests (at least one), or the error that rejects it."""
_ParseJob = Generator[int, None, list[bytes]]


class RequestParser:
    """Parses small bodies immediately, and large ones one at a time.

    Parsed JSON can take thirty times the memory of its text, so large bodies are not interleaved.
    """

    def __init__(self, scheduler: Scheduler, message_bytes_max: int) -> None:
        """`message_bytes_max` limits the size of a request after conversion to protobuf."""
        self._scheduler = scheduler
        self._message_bytes_max = message_bytes_max
        self._queue: deque[tuple[_ParseJob, ParseCallback, Callable[[], bool], Meter]] = deque()

    def parse(
        self,
        route: GatewayRoute,
        body: bytes,
        done: ParseCallback,
        is_wanted: Callable[[], bool],
        meter: Meter,
    ) -> None:
        """Parse `body` and call `done`, now or later, unless `is_wanted` has become false.

        `meter` is charged for the time of both.
        """
        parsing = self._requests(route, body)
        if len(body) <= _SHORT_BODY_BYTES:
            meter.run(partial(_parse_whole, parsing, done))
            return
        if not self._queue:
            self._scheduler.soon(self._step)
        self._queue.append((parsing, done, is_wanted, meter))

    def _step(self) -> None:
        self._queue[0][3].run(self._advance_first)

    def _advance_first(self) -> None:
        parsing, done, is_wanted, _ = self._queue[0]
        is_abandoned = not is_wanted()
        outcome = None if is_abandoned else _advance(parsing)
        if is_abandoned or outcome is not None:
            self._queue.popleft()
        if self._queue:
            self._scheduler.soon(self._step)
        if outcome is not None:
            deliver_result(done, outcome)

    def _requests(self, route: GatewayRoute, body: bytes) -> _ParseJob:
        """Parse the requests in a body: one for a unary RPC, any number for a stream.

        Raises:
            ValueError: the body is not valid JSON for this RPC.
            CallFailed: a request is too large.
        """
        try:
            text = body.decode().strip(SPACE)
        except UnicodeDecodeError as problem:
            raise ValueError(f"invalid UTF-8: {problem}") from problem
        requests, position = [], 0
        while position < len(text):
            message = route.request()
            position = yield from read_message(text, position, message)
            raw, most = message.SerializeToString(), self._message_bytes_max
            if len(raw) > most:
                refusal = f"grpc: received message larger than max ({len(raw)} vs. {most})"
                raise CallFailed(Code.RESOURCE_EXHAUSTED, refusal)
            requests.append(raw)
            yield work_of(len(raw))
            if not route.is_stream:
                break  # as in etcd, text after the first object is ignored
            while position < len(text) and text[position] in SPACE:
                position += 1
        return requests or [b""]


def _parse_whole(parsing: _ParseJob, done: ParseCallback) -> None:
    while (outcome := _advance(parsing)) is None:
        pass
    deliver_result(done, outcome)


def _advance(parsing: _ParseJob) -> list[bytes] | RpcError | None:
    """Parse for one step; return the result, or None if parsing is not finished."""
    work = 0
    try:
        while work < _STEP_WORK:
            work += next(parsing)
    except StopIteration as end:
        requests: list[bytes] = end.value
        return requests
    except ValueError as problem:
        return CallFailed(Code.INVALID_ARGUMENT, f"proto: {problem}")
    except Exception as cause:  # an error fails only this call
        return request_failed(cause)
    return None
