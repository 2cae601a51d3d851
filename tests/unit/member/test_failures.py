from collections.abc import Callable
from typing import TypeVar

from kvstore.base.errors import RpcError
from kvstore.member.failures import FailStopScheduler, FailStopWorker, deliver_result

_Result = TypeVar("_Result")


class Owner:
    def __init__(self) -> None:
        self.failure: BaseException | None = None

    def stop(self, failure: BaseException) -> None:
        self.failure = self.failure or failure


class Loop:
    """A scheduler that only collects its callbacks."""

    def __init__(self) -> None:
        self.steps: list[Callable[[], None]] = []

    def soon(self, action: Callable[[], None]) -> None:
        self.steps.append(action)

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        self.steps.append(action)


class InlineWorker:
    def submit(
        self, work: Callable[[], _Result], done: Callable[[_Result | BaseException], None]
    ) -> None:
        done(work())


def fail(*_: object) -> None:
    raise ValueError("unexpected")


def test_a_step_that_fails_stops_its_member() -> None:
    owner, loop = Owner(), Loop()
    FailStopScheduler(loop, owner).soon(fail)
    loop.steps[0]()
    assert isinstance(owner.failure, ValueError)


def test_scheduled_callbacks_do_not_run_after_a_stop() -> None:
    owner, loop, ran = Owner(), Loop(), list[int]()
    scheduler = FailStopScheduler(loop, owner)
    scheduler.soon(lambda: ran.append(1))
    scheduler.later(1.0, lambda: ran.append(2))
    loop.steps[0]()
    owner.stop(ValueError())
    loop.steps[1]()
    assert ran == [1]


def test_a_workers_callback_runs_after_a_stop_and_stops_the_member_if_it_raises() -> None:
    owner, ran = Owner(), list[object]()
    worker = FailStopWorker(InlineWorker(), owner)
    worker.submit(lambda: 5, fail)
    assert isinstance(owner.failure, ValueError)
    worker.submit(lambda: 6, ran.append)
    assert ran == [6]


def test_a_response_that_raises_fails_only_its_request(caplog) -> None:
    results = []

    def respond(result):
        results.append(result)
        fail()

    deliver_result(respond, "result")
    assert results[0] == "result"
    assert isinstance(results[1], RpcError)
    assert "could not send the error response of a failed request" in caplog.messages
