"""Keeps large requests from holding up the others, and from exhausting memory together.

Their CPU-bound steps run in a thread, and those with very many values are served one at a time.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from contextvars import ContextVar, copy_context
from dataclasses import dataclass
from typing import TypeVar

Result = TypeVar("Result")

LARGE_BYTES = 64 * 1024
"""The size of input from which a step may take tens of milliseconds."""
_LARGE_PATHS = 500_000
"""The same for the number of values times their depth, which is the cost of managedFields."""
_BULK_VALUES = 100_000
"""From this many values, the decoded copies of an object take tens of megabytes."""

# More threads would only compete for the GIL. The queue is bounded by the seats of flow control,
# and a request that times out leaves it.
_worker = ThreadPoolExecutor(max_workers=1, thread_name_prefix="large-requests")


@dataclass(slots=True)
class _Turn:
    lock: asyncio.Lock
    is_held: bool = False


_turn: ContextVar[_Turn | None] = ContextVar("turn", default=None)


@asynccontextmanager
async def scope(lock: asyncio.Lock) -> AsyncIterator[None]:
    """Enclose one request, for which `weigh` may take the server's `lock` until the end."""
    turn = _Turn(lock)
    token = _turn.set(turn)
    try:
        yield
    finally:
        _turn.reset(token)
        if turn.is_held:
            lock.release()


async def weigh(data: bytes, *, may_expand: bool = False) -> int:
    """Return the size at which to reckon a body or stored object; wait if it needs a turn.

    The estimates are upper bounds, since they count punctuation in strings too.
    """
    commas, openings = data.count(b","), data.count(b"{") + data.count(b"[")
    turn = _turn.get()
    if turn is not None and not turn.is_held and (may_expand or commas + openings > _BULK_VALUES):
        turn.is_held = await turn.lock.acquire()
    return LARGE_BYTES if may_expand or commas * openings > _LARGE_PATHS else len(data)


async def computed(size_bytes: int, step: Callable[[], Result]) -> Result:
    """Return the result of `step`, which must touch no state that other requests change."""
    if size_bytes < LARGE_BYTES:
        return step()
    return await asyncio.get_running_loop().run_in_executor(_worker, copy_context().run, step)
