"""Decides whether an unforeseen exception ends one request, or the member.

While a request is read, checked, answered or encoded, the exception fails that request. Its client
gets `Internal`, the log gets the cause, and all others go on.

In the log, in the keyspace's write path, in apply, and in a member's own upkeep the exception stops
the member: after half of a step, going on could break a promise. Steps that run later or on a
thread need the guards below: a bare loop would only log their exception, and go on without that
part.
"""

import logging
from collections.abc import Callable
from functools import partial
from typing import Protocol, TypeVar

from kvstore.base.errors import RequestFailed, RpcError
from kvstore.member.ports import Scheduler, Worker

logger = logging.getLogger(__name__)

_Result = TypeVar("_Result")


def request_failed(cause: Exception) -> RpcError:
    """Return the error with which `cause` ends a request; log the cause if it is unforeseen."""
    if isinstance(cause, RpcError):
        return cause
    logger.error("a request failed", exc_info=cause)
    return RequestFailed()


def tell_request(done: Callable[[_Result | RpcError], None], result: _Result | RpcError) -> None:
    """Give a request its result; if it raises, tell it about that failure by a second call."""
    try:
        done(result)
    except Exception as cause:  # any error ends this request only
        fail_request(done, cause)


def fail_request(done: Callable[[RpcError], None], cause: Exception) -> None:
    """Tell a request that `cause` made it fail."""
    failure = request_failed(cause)
    try:
        done(failure)
    except Exception:
        logger.exception("a request that failed could not be answered")


class Stoppable(Protocol):
    """The part of a member that guarded steps need."""

    @property
    def failure(self) -> BaseException | None: ...

    def stop(self, failure: BaseException) -> None: ...


def run_guarded(owner: Stoppable, step: Callable[[], None]) -> None:
    """Run a step, unless its owner has stopped; stop it if the step fails."""
    if owner.failure is not None:
        return
    try:
        step()
    except Exception as failure:  # any error stops the member
        owner.stop(failure)


class GuardedScheduler:
    """A `Scheduler` whose failing steps stop the member; once it has stopped, no step runs."""

    def __init__(self, scheduler: Scheduler, owner: Stoppable) -> None:
        self._scheduler = scheduler
        self._owner = owner

    def soon(self, action: Callable[[], None]) -> None:
        """Run `action` in the next iteration."""
        self._scheduler.soon(partial(run_guarded, self._owner, action))

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        """Run `action` after a delay."""
        self._scheduler.later(delay_s, partial(run_guarded, self._owner, action))


class GuardedWorker:
    """A `Worker` whose failing `done` stops the member."""

    def __init__(self, worker: Worker, owner: Stoppable) -> None:
        self._worker = worker
        self._owner = owner

    def submit(
        self, work: Callable[[], _Result], done: Callable[[_Result | BaseException], None]
    ) -> None:
        """Run `work` off the loop, then `done` on it."""
        self._worker.submit(work, partial(self._take, done))

    def _take(
        self, done: Callable[[_Result | BaseException], None], result: _Result | BaseException
    ) -> None:
        try:
            done(result)
        except Exception as failure:  # any error stops the member
            self._owner.stop(failure)
