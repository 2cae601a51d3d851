"""Runs the CPU-bound steps of large requests in a thread, so that the loop serves the others."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from typing import TypeVar

Result = TypeVar("Result")

LARGE_BYTES = 64 * 1024
"""The size of input from which a step may take tens of milliseconds."""

# More threads would only compete for the GIL, and multiply the memory in use. The queue is bounded
# by the seats of flow control, and a request that times out leaves it.
_worker = ThreadPoolExecutor(max_workers=1, thread_name_prefix="large-requests")


async def computed(size_bytes: int, step: Callable[[], Result]) -> Result:
    """Return the result of `step`, which must touch no state that other requests change."""
    if size_bytes < LARGE_BYTES:
        return step()
    return await asyncio.get_running_loop().run_in_executor(_worker, copy_context().run, step)
