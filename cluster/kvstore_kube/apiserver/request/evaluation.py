"""Runs the steps of a request that compile or evaluate CEL, without holding up other requests.

The size of the input does not tell how long such a step takes: a short expression can use up a
cost budget, which takes seconds. So a step starts on the loop with little effort, and if that runs
out it starts again in a thread.
"""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from contextvars import ContextVar, copy_context
from typing import TypeVar

from kvstore_kube.kube_api.cel.effort import Effort, Interrupted, bounded
from kvstore_kube.kube_api.errors import internal

Argument = TypeVar("Argument")
Result = TypeVar("Result")

INLINE_UNITS = 100_000
"""Some tens of milliseconds."""
_UNITS_PER_STEP = 500
_LOOP_TIMEOUT_S = 30

_inline_units: ContextVar[int] = ContextVar("inline_units", default=0)
"""What a request's steps have spent on the loop since it last let others run."""

# Two, so that one costly step does not make all others wait. More would slow down the loop, which
# competes with them for the GIL. The queue is bounded by the seats of flow control.
_workers = ThreadPoolExecutor(max_workers=2, thread_name_prefix="expressions")


async def evaluated(step: Callable[[], Result], *, is_large: bool = False) -> Result:
    """Return the result of `step`, which must have no side effects: it may be run twice.

    If the caller is cancelled, the step stops too.

    Raises:
        ApiError: 500, it needs more effort than a request may have.
    """
    if not is_large:
        if _inline_units.get() > INLINE_UNITS:  # there is a step for each binding and parameter
            _inline_units.set(0)
            await asyncio.sleep(0)
        effort = Effort(INLINE_UNITS, is_cautious=True)
        with suppress(Interrupted), bounded(effort):
            result = step()
            spent = _UNITS_PER_STEP + INLINE_UNITS - effort.remaining
            _inline_units.set(_inline_units.get() + spent)
            return result
    effort = Effort()
    with bounded(effort):
        context = copy_context()
    try:
        return await asyncio.get_running_loop().run_in_executor(_workers, context.run, step)
    except Interrupted as error:
        raise internal(f"{error}: the CEL expressions need too much time or memory") from None
    finally:
        effort.is_abandoned = True


def on_loop(function: Callable[[Argument], Result]) -> Callable[[Argument], Result]:
    """Wrap a function that reads the server's state, so that a step can call it from a thread."""
    loop, home = asyncio.get_running_loop(), threading.get_ident()

    async def call(argument: Argument) -> Result:
        return function(argument)

    def wrapper(argument: Argument) -> Result:
        if threading.get_ident() == home:
            return function(argument)
        answer: Future[Result] = asyncio.run_coroutine_threadsafe(call(argument), loop)
        return answer.result(_LOOP_TIMEOUT_S)  # the loop may have stopped

    return wrapper
