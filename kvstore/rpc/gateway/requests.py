"""Converts JSON request bodies to protobuf; large ones in slices, so as not to block the loop."""

from collections import deque
from collections.abc import Callable, Generator
from functools import partial
from typing import Final, NamedTuple

from kvstore.base.errors import Code, RpcError
from kvstore.base.fair_queue import FairQueue, Requester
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


def _by_host(meter: Meter) -> Requester:
    return Requester(meter.origin.anonymous, meter.origin)


class BodyLimits(NamedTuple):
    """What stops the parsing of a body."""

    message_bytes_max: int = 2**31 - 1
    """The size of a request after conversion to protobuf."""
    txn_ops_max: int = 2**31 - 1
    admit: Callable[[Meter], Requester] = _by_host
    """Names the client of a long body, or raises its refusal; asked again when its turn comes."""


class _Body(NamedTuple):
    parsing: _ParseJob
    done: ParseCallback
    is_wanted: Callable[[], bool]
    meter: Meter


class RequestParser:
    """Parses short bodies immediately, and long ones in turns.

    Parsed JSON can take thirty times the memory of its text. So only one body of each size class
    is under way, and each class is four times the one before. The classes take turns by step, and
    within each the clients take turns by body.
    """

    def __init__(self, scheduler: Scheduler, limits: BodyLimits) -> None:
        self._scheduler = scheduler
        self._limits = limits
        self._waiting: dict[int, FairQueue[_Body]] = {}
        """Has the size classes that are under way."""
        self._under_way: deque[tuple[int, _Body]] = deque()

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
        try:
            requester = self._limits.admit(meter)
        except RpcError as refusal:
            meter.run(partial(deliver_result, done, refusal))
            return
        job = _Body(self._admitted(meter, parsing), done, is_wanted, meter)
        size_class = len(body).bit_length() // 2
        if size_class in self._waiting:
            self._waiting[size_class].add(requester, job)
            return
        if not self._under_way:
            self._scheduler.soon(self._step)
        self._waiting[size_class] = FairQueue()
        self._under_way.append((size_class, job))

    def _admitted(self, meter: Meter, parsing: _ParseJob) -> _ParseJob:
        self._limits.admit(meter)
        return (yield from parsing)

    def _step(self) -> None:
        size_class, job = self._under_way.popleft()
        job.meter.run(partial(self._take_turn, size_class, job))

    def _take_turn(self, size_class: int, job: _Body) -> None:
        is_wanted = job.is_wanted()
        outcome = _advance(job.parsing) if is_wanted else None
        if is_wanted and outcome is None:
            self._under_way.append((size_class, job))
        elif self._waiting[size_class]:
            self._under_way.append((size_class, self._waiting[size_class].pop()[1]))
        else:
            del self._waiting[size_class]
        if self._under_way:
            self._scheduler.soon(self._step)
        if outcome is not None:
            deliver_result(job.done, outcome)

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
            position = yield from read_message(text, position, message, self._limits.txn_ops_max)
            raw, most = message.SerializeToString(), self._limits.message_bytes_max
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
