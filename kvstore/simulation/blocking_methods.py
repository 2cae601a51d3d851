"""Lets a plain function call an async method of the world without `await`."""

import dis
import sys
from collections.abc import Callable
from functools import partial
from types import FrameType
from typing import Any

from kvstore.simulation.fakes import threads

_CONSUMING = ("POP_", "STORE_", "JUMP_IF", "FOR_ITER", "YIELD_", "RAISE_")


def for_caller(method: Callable[..., Any]) -> Callable[..., Any]:
    """Return an async method as the caller of `__getattribute__` needs it.

    In a simulated thread it blocks. But a test or a job may be a plain function that returns an
    awaitable, as `lambda world: wait_for(world.run(job), 5)` does, and that needs the coroutine.
    """
    if threads.here.thread is None or _is_returned(sys._getframe(2)):  # noqa: SLF001  # documented
        return method

    def block(*args: Any, **options: Any) -> Any:
        return threads.wait_for(f"{method.__name__}()", partial(method, *args, **options))

    return block


def _is_returned(frame: FrameType | None) -> bool:
    """Whether each frame is in a `return` statement, up to the one that awaits the result."""
    while frame is not None and _is_returning(frame):
        frame = frame.f_back
        if frame is not None and frame.f_globals is vars(threads):
            return frame.f_code.co_qualname.startswith(threads.ThreadLoop.call.__qualname__)
    return False


def _is_returning(frame: FrameType) -> bool:
    if frame.f_code.co_name == "<lambda>":
        return True
    for instruction in dis.get_instructions(frame.f_code):
        name = instruction.opname
        if instruction.offset > frame.f_lasti and name.startswith(("RETURN_", *_CONSUMING)):
            return name == "RETURN_VALUE"
    return False
