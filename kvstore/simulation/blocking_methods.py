"""Lets a plain function call an async method of the world without `await`.

A job, or a test of `simulate`, may instead be a plain function that returns an awaitable, as
`lambda world: wait_for(world.run(job), 5)` does. That one needs the coroutine.
"""

import dis
import sys
from collections.abc import Callable
from functools import partial
from itertools import pairwise
from types import CodeType, FrameType
from typing import Any

from kvstore.simulation.fakes import threads

_CONSTANTS = frozenset({"LOAD_CONST", "LOAD_SMALL_INT", "LOAD_COMMON_CONSTANT"})
_NO_USE_OF_A_COROUTINE = frozenset({"POP_TOP", "UNPACK_SEQUENCE", "UNPACK_EX"})


def for_caller(method: Callable[..., Any]) -> Callable[..., Any]:
    """Return an async method that blocks if a simulated thread calls it for its result."""
    if threads.here.thread is None:
        return method

    def call(*args: Any, **options: Any) -> Any:
        caller = sys._getframe(1)  # noqa: SLF001  # documented
        if threads.here.thread is None or (_keeps_result(caller) and _may_be_awaited(caller)):
            return method(*args, **options)
        return threads.wait_for(f"{method.__name__}()", partial(method, *args, **options))

    return call


def _keeps_result(caller: FrameType) -> bool:
    instructions = dis.get_instructions(caller.f_code)
    following = next(each for each in instructions if each.offset > caller.f_lasti)
    return following.opname not in _NO_USE_OF_A_COROUTINE


def _may_be_awaited(frame: FrameType | None) -> bool:
    """Whether each function returns a value, up to the one whose result the loop awaits."""
    while frame is not None and frame.f_globals is not vars(threads):
        # Under `@simulated`, a plain test or rule always blocks.
        is_decorator = frame.f_globals.get("__package__") == __package__
        if is_decorator or not _returns_a_value(frame.f_code):
            return False
        frame = frame.f_back
    loop_call = threads.ThreadLoop.call.__qualname__
    return frame is not None and frame.f_code.co_qualname.startswith(loop_call)


def _returns_a_value(code: CodeType) -> bool:
    return any(
        last.opname == "RETURN_VALUE" and before.opname not in _CONSTANTS
        for before, last in pairwise(dis.get_instructions(code))
    )
