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
from contextvars import copy_context
from typing import TypeVar

from kvstore_kube.kube_api.cel.effort import Effort, Interrupted, bounded
from kvstore_kube.kube_api.errors import internal

Argument = TypeVar("Argument")
Result = TypeVar("Result")

INLINE_UNITS = 100_000
"""Some tens of milliseconds."""
_LOOP_TIMEOUT_S = 30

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
        with suppress(Interrupted), bounded(Effort(INLINE_UNITS)):
            return step()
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
