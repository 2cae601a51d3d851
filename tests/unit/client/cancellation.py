"""Cancels a coroutine at a chosen `await`."""

import asyncio
from collections.abc import Coroutine, Generator
from typing import Any


async def cancel_at(point: int, coroutine: Coroutine[Any, Any, object]) -> bool:
    """Run `coroutine` in a task, and cancel it at one point. Return False if it ends earlier.

    Its n-th suspension has the points 2n, when it starts to wait, and 2n + 1, when the result has
    arrived but the task has not seen it. A cancellation must not be swallowed.
    """
    stepper = _Stepper(coroutine, point)

    async def run() -> None:
        await stepper

    task = asyncio.get_running_loop().create_task(run())
    await asyncio.wait([task])
    if not task.cancelled():
        task.result()
    assert task.cancelled() == stepper.has_canceled, f"cancellation at point {point} was swallowed"
    return stepper.has_canceled


class _Stepper:
    def __init__(self, coroutine: Coroutine[Any, Any, object], point: int) -> None:
        self.has_canceled = False
        self._coroutine = coroutine
        self._suspension, self._is_late = divmod(point, 2)

    def __await__(self) -> Generator[Any, None, None]:
        task = asyncio.current_task()
        assert task is not None

        def cancel(_: object = None) -> None:
            self.has_canceled = task.cancel()

        error: BaseException | None = None
        while True:
            try:
                awaited = self._coroutine.throw(error) if error else self._coroutine.send(None)
            except StopIteration:
                return
            if self._suspension == 0 and self._is_late and awaited is not None:
                awaited.add_done_callback(cancel)  # runs before the task's own callback
            elif self._suspension == 0:
                task.get_loop().call_soon(cancel)
            self._suspension -= 1
            try:
                error = yield awaited
            except BaseException as thrown:  # passed on to the coroutine
                error = thrown
