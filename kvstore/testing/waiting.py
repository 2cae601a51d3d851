"""Polling helpers, for tests to wait on a condition instead of sleeping."""

import asyncio
import time
from collections.abc import Awaitable, Callable

_POLL_S = 0.02


def wait_until(
    condition: Callable[[], bool], *, timeout_s: float = 30.0, what: str, poll_s: float = _POLL_S
) -> None:
    """Poll until `condition()` is true.

    Raises:
        TimeoutError: it was not true within `timeout_s`; the message includes `what`.
    """
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {timeout_s:g} s for {what}")
        time.sleep(poll_s)


async def wait_until_async(
    condition: Callable[[], bool | Awaitable[bool]],
    *,
    timeout_s: float = 30.0,
    what: str,
    poll_s: float = _POLL_S,
) -> None:
    """Like `wait_until`, without blocking the event loop; `condition` may be async.

    Raises:
        TimeoutError: as in `wait_until`.
    """
    deadline = time.monotonic() + timeout_s
    while True:
        result = condition()
        if await result if isinstance(result, Awaitable) else result:
            return
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {timeout_s:g} s for {what}")
        await asyncio.sleep(poll_s)
