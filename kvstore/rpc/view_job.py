"""Runs an administrator's long read of the keyspace, such as a hash, in its client's turns."""

from collections.abc import Callable, Generator
from functools import partial
from typing import Generic, TypeVar

from kvstore.base.errors import RpcError
from kvstore.mvcc import Handoff, ReadView
from kvstore.rpc.call import UnaryCall
from kvstore.rpc.service import Context
from kvstore.rpc.steps import run_step

_Result = TypeVar("_Result")


class ViewJob(Generic[_Result]):
    """Reads a view that has every write acknowledged before; it stays open until the last step."""

    def __init__(
        self,
        context: Context,
        call: UnaryCall,
        read: Callable[[ReadView, Handoff], Generator[None, None, _Result]],
        done: Callable[[_Result, float], None],
    ) -> None:
        """`done` receives the result and the elapsed seconds."""
        self._member, self._queue = context.node.member, context.queue
        self._call = call
        self._requester = context.access.requester(call)
        self._read = read
        self._done = done
        self._view: ReadView | None = None
        self._slices: Generator[None, None, _Result] | None = None
        self._handoff = Handoff()
        self._started = 0.0

    def begin(self) -> None:
        self._member.read_best_effort(partial(run_step, self._start, self._fail))

    def _start(self) -> None:
        self._queue.start(self._requester, self._queue.paid_by(self._call, self._open), self._fail)

    def _fail(self, error: RpcError) -> None:
        self._release()
        self._call.fail(error.code, error.message)

    def _open(self) -> None:
        self._started = self._member.clock.monotonic()
        self._view = self._queue.readers.open(self._requester)
        self._slices = self._read(self._view, self._handoff)
        self._step()

    def _step(self) -> None:
        if not self._call.is_open:
            self._release()
            return
        assert self._slices is not None
        try:
            next(self._slices)
        except StopIteration as end:
            self._done(end.value, self._member.clock.monotonic() - self._started)
            self._release()
        else:
            step = self._queue.paid_by(self._call, self._step)
            resume = partial(self._queue.soon, self._requester, step, self._fail)
            self._member.scans.then(self._handoff, resume, self._requester)

    def _release(self) -> None:
        view, self._view = self._view, None
        if self._slices is not None:
            self._slices.close()
        if view is not None:
            self._queue.readers.close(self._requester, view)
            self._queue.reader_freed()
