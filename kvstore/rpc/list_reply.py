"""Sends range results of any size without buffering them in full.

A short response is read in one step from the shared view, without taking an LMDB reader slot. A
long one is read in slices from a pinned view: once to measure it, and what is too much to buffer a
second time, at the client's pace. The scan worker does the reading, if the C kernel can.
"""

from collections.abc import Callable, Generator
from functools import partial
from typing import Final

from kvstore.apply import Reply
from kvstore.apply.deferred import MESSAGE_BYTES_MAX, MeasuredBody
from kvstore.apply.slicing import Sliced
from kvstore.base.errors import Code, OutcomeUnknown, RpcError, TooManyRequests
from kvstore.base.fair_queue import Requester
from kvstore.base.limits import KIB, MIB
from kvstore.member import Member
from kvstore.mvcc import Handoff, ReadView
from kvstore.rpc.access import AccessControl
from kvstore.rpc.call import UnaryCall
from kvstore.rpc.header import ResponseHeaders
from kvstore.rpc.slow_clients import STALL_CHECK_INTERVAL_S, ClientStalled, StallDetector
from kvstore.rpc.step_queue import StepQueue
from kvstore.rpc.steps import fail_call, run_step, step_later
from kvstore.wire.http import Body

SHORT_BYTES_MAX: Final = 1 * MIB
"""The largest response that is read in one step."""
SHORT_SLICES: Final = 16
"""The most slices read in one step: a few thousand keys, in about a millisecond."""
FEW_SLICES: Final = 4
"""This many slices (a few hundred keys) are read in one step regardless of the deadline."""
KEPT_BYTES_MAX: Final = 4 * MIB
"""This much of a response is buffered, and so read only once."""
_KEEPING_READERS_MAX: Final = 16
"""`KEPT_BYTES_MAX` applies only while at most this many readers are open.

To the only reader of a connection it applies up to twice as many, so that a flood leaves room.
"""
_KEPT_BYTES_MIN: Final = 32 * KIB
"""The buffering limit when more readers are open."""
EMPTY_SLICES_MAX: Final = 8
"""The most slices without matching keys that are read in one step: about a millisecond."""

Read = Callable[[ReadView], Sliced[Reply]]
"""Computes the parts of a response from a view; may be called again with another view."""


class ResponseDropped(OutcomeUnknown):
    """The write was applied, but no reader slot is free for its long response."""

    message = (
        "the request was applied, but its response was dropped: too many clients are slow to read"
        " long responses; read the keys again"
    )


class ResponseTooLarge(OutcomeUnknown):
    """The write was applied, so its oversized response must not look like a rejection."""

    message = "the request was applied, but its response exceeds 2 GiB; read the keys in pages"


class _PinnedView:
    """A reference-counted read view; write responses of one loop iteration can share it."""

    def __init__(self, queue: StepQueue, requester: Requester, *, is_for_read: bool) -> None:
        self.view = queue.readers.open(requester, is_for_read=is_for_read)
        self.iteration = queue.iteration
        self.users = 1
        self.is_for_read = is_for_read
        self._opener = requester
        self._queue = queue

    def release(self) -> None:
        """Close the view if this was its last user."""
        self.users -= 1
        if self.users == 0:
            self._queue.readers.close(self._opener, self.view)
            self._queue.reader_freed()


class ListReplies:
    """Sends the potentially long responses of one service."""

    def __init__(
        self, member: Member, headers: ResponseHeaders, queue: StepQueue, access: AccessControl
    ) -> None:
        self._access = access
        self._member = member
        self._keyspace = member.keyspace
        self._headers = headers
        self._queue = queue
        self._last_write_view: _PinnedView | None = None

    def read(
        self, call: UnaryCall, authorize: Callable[[], None], read: Read, short_slices: int
    ) -> None:
        """Respond to a read, now or when the step queue reaches it.

        `authorize` is called in the same step that opens the view. A response that fits in
        `short_slices` does not take a reader slot.

        Raises:
            TooManyRequests: too many reads are already queued.
        """
        requester = self._access.requester(call)
        step = partial(self._begin_read, call, requester, authorize, read, short_slices)
        self._queue.start(requester, self._queue.paid_by(call, step), partial(fail_call, call))

    def finish_write(self, call: UnaryCall, reply: Reply) -> None:
        """Respond to a write that has deferred reads.

        Must be called in the step that committed the write, before a compaction can remove the
        versions that it reads.
        """
        if not call.is_open:
            return
        read, requester = partial(known_reply, reply), self._access.requester(call)
        has_time = self._queue.has_time_for(requester)
        if not (has_time and self._reply_short(call, requester, read, SHORT_SLICES)):
            self._reply_long(call, requester, read, self._pin_for_write(requester))

    def _begin_read(
        self,
        call: UnaryCall,
        requester: Requester,
        authorize: Callable[[], None],
        read: Read,
        short_slices: int,
    ) -> None:
        if not call.is_open:
            self._queue.reader_freed()  # pass on the slot that it may have been woken for
            return
        authorize()
        if self._reply_short(call, requester, read, short_slices):
            return
        try:
            pinned = _PinnedView(self._queue, requester, is_for_read=True)
        except TooManyRequests:
            step = partial(self._begin_read, call, requester, authorize, read, 0)
            self._queue.when_reader_is_free(
                requester, self._queue.paid_by(call, step), partial(fail_call, call)
            )
            return
        self._reply_long(call, requester, read, pinned)

    def _reply_short(
        self, call: UnaryCall, requester: Requester, read: Read, slices_max: int
    ) -> bool:
        """Try to respond in this step; return False if the response is too long."""
        member = self._member
        started = member.clock.monotonic()
        view = self._keyspace.view()
        body = MeasuredBody(view, SHORT_BYTES_MAX)
        slices = _measure(read, view, body)
        deadline = started + member.config.limits.slice_s
        for taken in range(1, slices_max + 1):
            try:
                next(slices)
            except StopIteration as end:
                if not body.is_whole:
                    return False
                member.metrics.ranges.observe(member.clock.monotonic() - started)
                self._queue.sent(requester, body.size_bytes)
                call.reply(self._headers.field(end.value, member.consensus.term) + body.whole())
                return True
            self._queue.spend(requester)
            if body.size_bytes > SHORT_BYTES_MAX or (
                taken >= FEW_SLICES and member.clock.monotonic() >= deadline
            ):
                break
        slices.close()
        return False

    def _reply_long(
        self, call: UnaryCall, requester: Requester, read: Read, pinned: _PinnedView
    ) -> None:
        _LongReply(
            self._member, self._headers, self._queue, call, pinned, requester=requester
        ).begin(read)

    def _pin_for_write(self, requester: Requester) -> _PinnedView:
        last, current = self._last_write_view, self._keyspace.view()
        if (
            last is not None
            and last.users > 0
            and last.iteration == self._queue.iteration
            and last.view.revision == current.revision
        ):
            last.users += 1
            return last
        try:
            pinned = _PinnedView(self._queue, requester, is_for_read=False)
        except TooManyRequests as cause:
            raise ResponseDropped from cause
        self._last_write_view = pinned
        return pinned


def known_reply(reply: Reply, _view: ReadView) -> Sliced[Reply]:
    """A `Read` for a response whose parts do not depend on the view."""
    yield from ()
    return reply


def _measure(read: Read, view: ReadView, body: MeasuredBody) -> Sliced[int]:
    """Measure the response into `body`; return its revision, which defaults to the view's."""
    reply = yield from read(view)
    yield from body.measure(reply.parts or (reply.body,))
    return reply.revision or view.revision


class _LongReply:
    """Streams one response from a pinned view, and releases the view afterwards."""

    def __init__(  # noqa: PLR0913  # the call and injected dependencies
        self,
        member: Member,
        headers: ResponseHeaders,
        queue: StepQueue,
        call: UnaryCall,
        pinned: _PinnedView,
        *,
        requester: Requester,
    ) -> None:
        self._requester = requester
        self._member = member
        self._headers = headers
        self._queue = queue
        self._call = call
        self._pinned: _PinnedView | None = pinned
        self._started = member.clock.monotonic()
        readers_max = _KEEPING_READERS_MAX * (2 if queue.readers.held_by(requester) == 1 else 1)
        is_quiet = member.keyspace.readers <= readers_max and pinned.users == 1
        kept_bytes_max = KEPT_BYTES_MAX if is_quiet else _KEPT_BYTES_MIN
        self._handoff = Handoff()
        self._measured = MeasuredBody(pinned.view, kept_bytes_max, self._handoff)
        self._measuring: Generator[None, None, int] | None = None
        self._pieces: Generator[bytes, None, None] | None = None
        self._body: Body | None = None
        self._is_waiting = False
        self._stall_detector = StallDetector(member)
        self._is_check_scheduled = False
        # The low-water mark at which the wire layer calls `drained`.
        self._unsent_bytes_max = member.config.limits.watch_unsent_bytes_max // 4

    def begin(self, read: Read) -> None:
        """Queue the first step; each step schedules the next."""
        assert self._pinned is not None
        self._measuring = _measure(read, self._pinned.view, self._measured)
        self._queue.soon(
            self._requester, self._queue.paid_by(self._call, self._measure), self._fail
        )

    def _measure(self) -> None:
        """Measure one slice, or several empty ones; start sending after the last."""
        if not self._call.is_open or self._measuring is None:
            self._release()
            return
        before = self._measured.size_bytes
        try:
            for _ in range(EMPTY_SLICES_MAX):
                next(self._measuring)
                has_grown = self._measured.size_bytes > before
                if has_grown or self._handoff.call is not None or not self._queue.has_time:
                    break
                self._queue.spend(self._requester)
        except StopIteration as end:
            self._begin_sending(end.value)
            return
        self._continue(self._measure)

    def _continue(self, step: Callable[[], None]) -> None:
        paid = self._queue.paid_by(self._call, step)
        resume = partial(self._queue.soon, self._requester, paid, self._fail)
        self._member.scans.then(self._handoff, resume, self._requester)

    def _begin_sending(self, revision: int) -> None:
        self._member.metrics.ranges.observe(self._member.clock.monotonic() - self._started)
        header = self._headers.field(revision, self._member.consensus.term)
        size = len(header) + self._measured.size_bytes
        if size > MESSAGE_BYTES_MAX:
            if self._pinned is not None and not self._pinned.is_for_read:
                raise ResponseTooLarge
            self._release()
            text = f"trying to send message larger than max ({size} vs. {MESSAGE_BYTES_MAX})"
            self._call.fail(Code.RESOURCE_EXHAUSTED, text)
            return
        self._body = body = self._call.begin(size, self)
        body.write(header)
        self._pieces = pieces = self._measured.pieces()
        if self._measured.is_whole and size <= KEPT_BYTES_MAX:
            # Already buffered, so do not keep the view open for a slow client.
            for piece in pieces:
                body.write(piece)
            self._queue.sent(self._requester, size)
        run_step(self._send, self._fail)

    def _send(self) -> None:
        """Send one slice, then pause if the client is not keeping up."""
        body, pieces = self._body, self._pieces
        if body is None or pieces is None:
            self._release()
            return
        piece = next(pieces, None)
        if piece is None:
            body.end()
            self.closed()
            return
        if piece:
            body.write(piece)
            self._queue.sent(self._requester, len(piece))
        if body.unsent_bytes > self._unsent_bytes_max:
            self._is_waiting = True
            self._schedule_stall_check()
        else:
            self._continue(self._send)

    def _schedule_stall_check(self) -> None:
        """Schedule a check that the blocked client is still reading."""
        if not self._is_check_scheduled:
            self._is_check_scheduled = True
            step_later(
                self._member.scheduler, STALL_CHECK_INTERVAL_S, self._check_stall, self._fail
            )

    def _check_stall(self) -> None:
        self._is_check_scheduled = False
        if self._body is None or not self._is_waiting:
            return
        if self._stall_detector.has_timed_out(self._body.unsent_bytes):
            raise ClientStalled
        self._schedule_stall_check()

    # --- `BodyEvents`

    def drained(self) -> None:
        """Resume sending now that the client has caught up."""
        if self._is_waiting:
            self._is_waiting = False
            self._continue(self._send)

    def closed(self) -> None:
        """Stop sending and release the view."""
        self._body = None
        self._release()

    def _fail(self, error: RpcError) -> None:
        """Fail the call, even if part of the response has been sent."""
        self.closed()
        self._call.fail(error.code, error.message)

    def _release(self) -> None:
        self._handoff.finish(None)  # again, if the worker's result has arrived since
        pinned, self._pinned = self._pinned, None
        if pinned is None:
            return
        # The stream and this object form a reference cycle, so free the data explicitly. Closing
        # the generators also closes their LMDB cursors.
        if self._measuring is not None:
            self._measuring.close()
        if self._pieces is not None:
            self._pieces.close()
        self._measuring = self._pieces = None
        self._measured.kept = []
        pinned.release()
