"""Makes Python's clocks show virtual time. Each process has a wall clock of its own.

The functions of `time` are replaced by name. `datetime.now` cannot be, and neither can a function
that has been stored, as in `def __init__(self, clock=time.time)`. For the wall clock, the library
time-machine redirects those. The rest is reported by `clock_detector`.
"""

import contextlib
import datetime
import time
from collections.abc import Callable
from functools import cache
from types import FrameType, ModuleType
from typing import Any

from kvstore.base.clock import SystemClock
from kvstore.simulation.errors import NotSimulated
from kvstore.simulation.fakes.patches import Patch
from kvstore.simulation.fakes.simulator import DriftingClock
from kvstore.simulation.fakes.threads import ThreadLoop, here, is_importing, is_logging_or_importing

_READS_MAX = 200_000


def _monotonic(loop: ThreadLoop) -> float:
    now = loop.time()
    loop.clock_reads = loop.clock_reads + 1 if now == loop.clock_read_at else 0
    loop.clock_read_at = now
    if loop.clock_reads > _READS_MAX:
        loop.refuse(
            "a loop waits for the clock, but virtual time passes only at an `await` or a blocking"
            " call. Sleep in the loop"
        )
    return now


def _unix(loop: ThreadLoop) -> float:
    _monotonic(loop)
    process = loop.current_process
    process.reads_wall_clock = process.reads_wall_clock or not is_logging_or_importing()
    return DriftingClock(loop.sim).unix() + process.clock_offset_s


def _clock(real: Callable[[], Any], read: Callable[[ThreadLoop], float]) -> Callable[[], Any]:
    in_nanoseconds = real.__name__.endswith("_ns")

    # Takes `self`, in case it is stored as a class attribute: a built-in would not be bound.
    def virtual(*_: object) -> Any:
        if (loop := here.loop) is None:
            return real()
        return int(read(loop) * 1e9) if in_nanoseconds else read(loop)

    return virtual


def _any_clock(real: Callable[[int], Any]) -> object:
    def virtual(clock: int) -> Any:
        if (loop := here.loop) is None:
            return real(clock)
        now = _unix(loop) if clock == vars(time)["CLOCK_REALTIME"] else _monotonic(loop)
        return int(now * 1e9) if real.__name__.endswith("_ns") else now

    return staticmethod(virtual)


def _calendar(real: Callable[..., Any]) -> object:
    def virtual(seconds: float | None = None) -> Any:
        return real(_unix(here.loop) if seconds is None and here.loop is not None else seconds)

    return staticmethod(virtual)  # as `logging.Formatter.converter` must not be bound


def _formatter(real: Callable[..., str], arguments_with_time: int) -> object:
    def virtual(*args: object) -> str:
        if here.loop is not None and len(args) < arguments_with_time:
            return real(*args, time.localtime(_unix(here.loop)))
        return real(*args)

    return staticmethod(virtual)


_WALL = (time.time, time.time_ns)
_MONOTONIC = (time.monotonic, time.monotonic_ns, time.perf_counter, time.perf_counter_ns)
_BY_ID = [real for name, real in vars(time).items() if name.startswith("clock_gettime")]
REPLACEMENTS: list[tuple[object, object]] = [
    *((real, _clock(real, _unix)) for real in _WALL),
    *((real, _clock(real, _monotonic)) for real in _MONOTONIC),
    *((real, _any_clock(real)) for real in _BY_ID),
    *((real, _calendar(real)) for real in (time.gmtime, time.localtime, time.ctime)),
    (time.strftime, _formatter(time.strftime, 2)),
    (time.asctime, _formatter(time.asctime, 1)),
]
"""What takes the place of these functions, under whatever name a module has imported them."""

PATCHES: list[Patch] = [
    (SystemClock, "monotonic", staticmethod(_clock(time.monotonic, _monotonic))),
    (SystemClock, "unix", staticmethod(_clock(time.time, _unix))),
]


@cache
def _time_machine() -> ModuleType | None:
    try:
        import time_machine  # noqa: PLC0415  # an optional dependency
    except ImportError:
        return None
    return time_machine


def redirect_wall_clock(undo: contextlib.ExitStack) -> None:
    """Redirect `datetime.now` and stored references to `time.time`, until `undo` is closed."""
    library = _time_machine()
    if library is None or datetime.datetime.__name__ == "FakeDatetime":  # it rejects freezegun
        return

    def time_ns() -> int:
        loop = here.loop
        return int(library.escape_hatch.time.time_ns() if loop is None else _unix(loop) * 1e9)

    # Its own traveller has one time for all threads.
    undo.enter_context(library.travel(0, tick=False)).time_ns = time_ns


def clock_detector(failed: Callable[[BaseException], None]) -> Callable[[Any, str, Any], None]:
    """Return a profile function that reports calls of real clocks that cannot be replaced."""
    is_redirected = _time_machine() is not None
    names = {each.__name__ for each in (_MONOTONIC if is_redirected else _MONOTONIC + _WALL)}
    names |= {"process_time", "process_time_ns", "thread_time", "thread_time_ns", "sleep"}

    def profile(frame: FrameType, event: str, function: Any) -> None:
        if event != "c_call":
            return
        owner, name = function.__self__, function.__name__
        if owner is time and name in names:
            advice = "Call time.time(), time.monotonic() or time.sleep() there, by that name"
        elif not is_redirected and name in {"now", "utcnow", "today"} and _is_date(owner):
            advice = "To simulate it: pip install time-machine"
        else:
            return
        if here.loop is not None and not is_importing():
            where = f"{frame.f_code.co_filename}:{frame.f_lineno}"
            failed(
                NotSimulated(
                    f"{owner.__name__}.{name}() reads the real clock, at {where}. {advice}"
                )
            )

    return profile


def _is_date(owner: object) -> bool:
    return isinstance(owner, type) and issubclass(owner, datetime.date)
