"""Tells the user's code from that of Python, of libraries and of kvstore, in a thread's stack."""

import sys
import traceback
from collections.abc import Iterator
from types import FrameType

_FAKES = "kvstore.simulation."


def outward(frame: FrameType | None) -> Iterator[FrameType]:
    """Yield a frame and its callers, up to the simulation's loop or the start of the thread."""
    while frame is not None:
        if _module(frame).startswith(_FAKES) and frame.f_code.co_name in {"run_until", "_main"}:
            return
        yield frame
        frame = frame.f_back


def _module(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__", ""))


def _is_ours(frame: FrameType) -> bool:
    package = _module(frame).partition(".")[0]
    return package == "kvstore" or package in sys.stdlib_module_names


def users_step() -> object:
    """Return a new value, or an equal one within one call of kvstore; None outside of user code."""
    is_in_kvstore = False
    for frame in outward(sys._getframe(1)):  # noqa: SLF001  # documented
        if not _is_ours(frame):
            return (frame.f_code, frame.f_lineno) if is_in_kvstore else object()
        is_in_kvstore |= _module(frame).startswith("kvstore.client.")
    return None


def is_application(frame: FrameType) -> bool:
    """Whether a frame runs the user's own code, rather than an installed package's."""
    is_library = "-packages" in frame.f_code.co_filename or _module(frame).startswith("kvstore_")
    return not (is_library or _is_ours(frame))


def describe_caller() -> str:
    """Return lines with the calling line of the user's code, and of the library that it called."""
    lines: list[str] = []
    for frame in outward(sys._getframe(1)):  # noqa: SLF001  # documented
        is_library = "-packages" in frame.f_code.co_filename
        if not _is_ours(frame) and not (is_library and lines):
            code = frame.f_code
            lines.append(f"\n  called at {code.co_filename}:{frame.f_lineno}, in {code.co_name}")
            if not is_library:
                break
    return "".join(lines)


def format_stack(ident: int | None) -> str:
    """Return the stack of a real thread as in a traceback, without the simulation's frames."""
    innermost = sys._current_frames().get(ident or 0)  # noqa: SLF001  # documented
    frames = [frame for frame in outward(innermost) if not _module(frame).startswith(_FAKES)]
    summary = traceback.StackSummary.extract((frame, frame.f_lineno) for frame in reversed(frames))
    return "".join(summary.format()).rstrip()


def packages_in_stack(ident: int | None) -> set[str]:
    """Return the top-level packages whose code a real thread is in."""
    innermost = sys._current_frames().get(ident or 0)  # noqa: SLF001  # documented
    return {_module(frame).partition(".")[0] for frame in outward(innermost)}
