"""Runs an administrator's long read of the keyspace, such as a hash."""

from collections.abc import Callable, Generator
from functools import partial
from typing import Generic, TypeVar

from kvstore.base.errors import RpcError
from kvstore.member import Member
from kvstore.mvcc import Handoff, ReadView
from kvstore.rpc.call import UnaryCall
from kvstore.rpc.steps import run_step, step_soon

_Result = TypeVar("_Result")


class ViewJob(Generic[_Result]):
    """Reads a view that includes every write acknowledged before the request.

    The work is done in steps; the view stays open until the last one.
    """

    def __init__(
        self,
        member: Member,
        call: UnaryCall,
        read: Callable[[ReadView, Handoff], Generator[None, None, _Result]],
        done: Callable[[_Result, float], None],
    ) -> None:
        """`done` receives the result and the elapsed seconds."""
        self._member = member
        self._call = call
        self._read = read
        self._done = done
        self._view: ReadView | None = None
        self._slices: Generator[None, None, _Result] | None = None
        self._handoff = Handoff()
        self._started = 0.0

    def begin(self) -> None:
        """Catch up with the writes that other members have acknowledged, then start reading."""
        self._member.read_best_effort(partial(run_step, self._open, self._fail))

    def _open(self) -> None:
        self._started = self._member.clock.monotonic()
        self._view = self._member.keyspace.open_view()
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
            resume = partial(step_soon, self._member.scheduler, self._step, self._fail)
            self._member.scans.then(self._handoff, resume)

    def _fail(self, error: RpcError) -> None:
        self._release()
        self._call.fail(error.code, error.message)

    def _release(self) -> None:
        view, self._view = self._view, None
        if self._slices is not None:
            self._slices.close()
        if view is not None:
            self._member.keyspace.close(view)
