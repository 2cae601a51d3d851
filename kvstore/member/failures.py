"""Decides whether an unexpected exception fails one request or stops the member.

An exception while a request is parsed, checked or served fails only that request: the client gets
`Internal`, and the cause is logged.

An exception in the WAL, in apply, in the keyspace's write path or in maintenance stops the member,
because continuing after half a step could violate safety. Scheduled callbacks and worker results
need the wrappers below for that: the event loop would only log their exceptions.
"""

import logging
from collections.abc import Callable
from functools import partial
from typing import Protocol, TypeVar

from kvstore.base.errors import KeyspaceDamaged, RequestFailed, RequestHitDamage, RpcError
from kvstore.member.interfaces import Scheduler, Worker

logger = logging.getLogger(__name__)

_Result = TypeVar("_Result")


def request_failed(cause: Exception) -> RpcError:
    """Return the error to send to the client for `cause`, and log `cause` if it is unexpected."""
    if isinstance(cause, RpcError):
        return cause
    if isinstance(cause, KeyspaceDamaged):  # logged when the member stops, at its next tick
        return RequestHitDamage()
    logger.error("a request failed", exc_info=cause)
    return RequestFailed()


def deliver_result(done: Callable[[_Result | RpcError], None], result: _Result | RpcError) -> None:
    """Call `done` with `result`. If it raises, call it again with the resulting error."""
    try:
        done(result)
    except Exception as cause:  # any error fails only this request
        fail_request(done, cause)


def fail_request(done: Callable[[RpcError], None], cause: Exception) -> None:
    """Call `done` with the error for `cause`."""
    failure = request_failed(cause)
    try:
        done(failure)
    except Exception:
        logger.exception("could not send the error response of a failed request")


class Stoppable(Protocol):
    """The part of a member that the fail-stop wrappers use."""

    @property
    def failure(self) -> BaseException | None: ...

    def stop(self, failure: BaseException) -> None: ...


def run_or_stop(owner: Stoppable, step: Callable[[], None]) -> None:
    """Run `step` unless `owner` has stopped; stop `owner` if it raises."""
    if owner.failure is not None:
        return
    try:
        step()
    except Exception as failure:  # any error stops the member
        owner.stop(failure)


class FailStopScheduler:
    """A `Scheduler` that stops the member if a callback raises, and runs none after that."""

    def __init__(self, scheduler: Scheduler, owner: Stoppable) -> None:
        self._scheduler = scheduler
        self._owner = owner

    def soon(self, action: Callable[[], None]) -> None:
        """Run `action` in the next iteration."""
        self._scheduler.soon(partial(run_or_stop, self._owner, action))

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        """Run `action` after a delay."""
        self._scheduler.later(delay_s, partial(run_or_stop, self._owner, action))


class FailStopWorker:
    """A `Worker` that stops the member if a `done` callback raises."""

    def __init__(self, worker: Worker, owner: Stoppable) -> None:
        self._worker = worker
        self._owner = owner

    def submit(
        self, work: Callable[[], _Result], done: Callable[[_Result | BaseException], None]
    ) -> None:
        """Run `work` on the worker thread, then `done` on the event loop."""
        self._worker.submit(work, partial(self._take, done))

    def _take(
        self, done: Callable[[_Result | BaseException], None], result: _Result | BaseException
    ) -> None:
        try:
            done(result)
        except Exception as failure:  # any error stops the member
            self._owner.stop(failure)
