"""Steps that evaluate CEL leave the event loop when they turn out to be long."""

import asyncio
import threading

import pytest

from kvstore_kube.apiserver.request.evaluation import INLINE_UNITS, evaluated, on_loop
from kvstore_kube.kube_api.cel.effort import UNITS_MAX, Interrupted, spend
from kvstore_kube.kube_api.errors import ApiError


@pytest.mark.parametrize(("units", "is_aside"), [(1, False), (INLINE_UNITS + 1, True)])
async def test_a_long_step_runs_in_a_thread_and_reads_state_on_the_loop(
    units: int, *, is_aside: bool
) -> None:
    home, read = threading.get_ident(), on_loop(lambda _: threading.get_ident())

    def step() -> tuple[bool, int]:
        spend(units)
        return threading.get_ident() != home, read(None)

    assert await evaluated(step) == (is_aside, home)


async def test_many_short_steps_let_other_requests_run() -> None:
    other = asyncio.ensure_future(asyncio.sleep(0))
    for _ in range(10):
        await evaluated(lambda: spend(INLINE_UNITS // 2))
    assert other.done()


async def test_a_step_that_needs_too_much_effort_fails_the_request() -> None:
    with pytest.raises(ApiError, match="too much time or memory"):
        await evaluated(lambda: spend(UNITS_MAX + 1))


async def test_a_step_stops_when_its_request_is_cancelled() -> None:
    loop, started, stopped = asyncio.get_running_loop(), asyncio.Event(), asyncio.Event()
    cancelled = threading.Event()

    def step() -> None:
        loop.call_soon_threadsafe(started.set)
        cancelled.wait()
        with pytest.raises(Interrupted):
            spend(1)
        loop.call_soon_threadsafe(stopped.set)

    request = asyncio.ensure_future(evaluated(step, is_large=True))
    await started.wait()
    request.cancel()
    await asyncio.wait([request])
    cancelled.set()
    await stopped.wait()
