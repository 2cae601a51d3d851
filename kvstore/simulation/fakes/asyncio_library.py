"""Makes asyncio, anyio and aiohttp behave as if each process had a loop, and alike in every run.

All async jobs share one loop, so that a test can hand them an `asyncio.Event` or a queue. A thread
may also run one of asyncio's own loops, which is called an inner loop here.
"""
# ruff: noqa: SLF001  # these modules have no public way to do this

import asyncio
import contextlib
import dis
import importlib
import importlib.util
import inspect
import sys
from collections.abc import Iterable, Iterator
from functools import cache
from types import FrameType
from typing import Any

from kvstore.simulation.fakes.loop import NumberedFuture, NumberedTask, Process
from kvstore.simulation.fakes.patches import Patch, either
from kvstore.simulation.fakes.threads import here

# --- what belongs to a process


def _all_tasks(loop: Any = None, real: Any = asyncio.all_tasks) -> set[asyncio.Task[Any]]:
    ours, loop = here.loop, loop or asyncio.get_running_loop()
    if ours is None or loop is not ours or not ours.current_process.is_worker:
        return set(real(loop))
    return {task for task in ours.current_process.tasks if not task.done()}


def _running_loop_or_none(real: Any = asyncio.events._get_running_loop) -> object:
    """Hide the simulation's loop from `asyncio.run` in a plain function."""
    loop = real()
    return None if here.thread is not None and loop is here.loop else loop


def _running_loop(real: Any = asyncio.get_running_loop) -> object:
    """Tell a plain function that no loop runs, if it is prepared for that.

    Otherwise it gets the simulation's: it may be building an awaitable to return or to wait for.
    """
    loop = real()
    if here.thread is not None and loop is here.loop and _catches_runtime_error(sys._getframe(1)):
        raise RuntimeError("no running event loop")
    return loop


def _catches_runtime_error(frame: FrameType) -> bool:
    code: Any = dis.Bytecode(frame.f_code)
    is_guarded = any(each.start <= frame.f_lasti < each.end for each in code.exception_entries)
    return is_guarded and "RuntimeError" in frame.f_code.co_names


# --- inner loops


def _create_future(inner: Any) -> object:
    assert here.loop is not None
    return NumberedFuture.of(inner, next(here.loop.inner_numbers))


def _create_task(
    inner: Any, coro: Any, real: Any = asyncio.BaseEventLoop.create_task, **options: Any
) -> Any:
    """Number a task, and keep its exception from being lost if nobody awaits it."""
    loop = here.loop
    assert loop is not None
    if inner.get_task_factory() is None and not inner.is_closed():
        task = NumberedTask(next(loop.inner_numbers), coro, loop=inner, **options)
    else:
        task = real(inner, coro, **options)
    if not loop.has_guest:
        loop.current_process.inner_task_created(task)
    return task


def _handle_exception(
    inner: Any, context: Any, real: Any = asyncio.BaseEventLoop.default_exception_handler
) -> None:
    """Keep the exception of a callback from being only logged."""
    thread = here.thread
    if thread is not None and thread.process.is_alive and not thread.loop.has_guest:
        thread.loop.default_exception_handler(context)
    real(inner, context)


def close_inner_tasks(process: Process) -> None:
    """Unwind the tasks that a dead process's loops have left, or the collector would, later."""
    for task in process.inner_tasks:
        if not task.done() and (coroutine := task.get_coro()) is not None:
            task._log_destroy_pending = False  # type: ignore[attr-defined]
            # Their cleanup fails without a loop. A real process would not have run it at all.
            with contextlib.suppress(Exception, SystemExit, asyncio.CancelledError):
                process.context.copy().run(coroutine.close)


# --- sets of objects that are hashed by their addresses


def _as_completed(fs: Iterable[Any], real: Any = asyncio.as_completed, **options: Any) -> object:
    """Start coroutines in a fixed order; asyncio puts them into a set first."""
    if inspect.isawaitable(fs):
        return real(fs, **options)  # which says what is wrong
    ordered = sorted(fs, key=_code_and_arguments) if isinstance(fs, set | frozenset) else fs
    return real([asyncio.ensure_future(each) for each in dict.fromkeys(ordered)], **options)


def _code_and_arguments(awaitable: object) -> tuple[str, int, str]:
    if (frame := getattr(awaitable, "cr_frame", None)) is None:
        return "", 0, ""
    arguments = [each for each in frame.f_locals.values() if isinstance(each, str | bytes | int)]
    return frame.f_code.co_qualname, frame.f_code.co_firstlineno, repr(arguments)


class _OrderedSet(dict[object, None]):
    add = dict.setdefault
    remove = dict.__delitem__

    def discard(self, item: object) -> None:
        self.pop(item, None)


class _PerProcess:
    """Takes the place of a module's object, and gives each process a new one of its class."""

    def __init__(self, shared: object) -> None:
        self._shared = shared

    def __getattr__(self, name: str) -> Any:
        shared, loop = self._shared, here.loop
        return getattr(loop.current_process.own(shared, type(shared)) if loop else shared, name)


def _anyio_patches() -> Iterator[Patch]:
    """Give each process its own thread pool and limiters, and cancel scopes in a fixed order.

    Its versions differ in which of these private names they have.
    """
    variable = importlib.import_module("anyio.lowlevel").RunVar
    backend = importlib.import_module("anyio._backends._asyncio")
    values_of_loop, initialize = vars(variable).get("_current_vars"), backend.CancelScope.__init__

    def values(self: object) -> object:
        if here.loop is None or here.thread is not None:
            return values_of_loop.fget(self)
        return here.loop.current_process.own(variable, dict)

    def init(self: Any, *args: object, **options: object) -> None:
        initialize(self, *args, **options)
        if hasattr(self, "_child_scopes"):
            self._child_scopes = _OrderedSet()

    yield backend.CancelScope, "__init__", init
    if values_of_loop is not None:
        yield variable, "_current_vars", property(values)
    if hasattr(backend, "_threadpool"):
        yield backend, "_threadpool", _PerProcess(backend._threadpool)


@cache
def _aiohttp_patches() -> list[Patch]:
    """Resolve names without c-ares, and close a session's connections in a fixed order."""
    connector: Any = sys.modules["aiohttp.connector"]
    threaded = sys.modules["aiohttp.resolver"].ThreadedResolver

    class NumberedHandler(connector.ResponseHandler):  # type: ignore[misc]
        def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
            super().__init__(loop)
            self._number = hash(loop.create_future())

        def __hash__(self) -> int:
            return self._number

    return [
        (connector, "DefaultResolver", either(connector.DefaultResolver, threaded)),
        (connector, "ResponseHandler", NumberedHandler),
    ]


REPLACEMENTS: list[tuple[object, object]] = [
    (asyncio.all_tasks, _all_tasks),
    (asyncio.get_running_loop, _running_loop),
    (asyncio.as_completed, either(asyncio.as_completed, _as_completed)),
]
"""What takes the place of these functions, under whatever name a module has imported them."""

_INNER = asyncio.BaseEventLoop
_PATCHES: list[Patch] = [
    (_INNER, "create_future", either(_INNER.create_future, _create_future)),
    (_INNER, "create_task", either(_INNER.create_task, _create_task)),
    (_INNER, "default_exception_handler", _handle_exception),
    (asyncio.events, "_get_running_loop", _running_loop_or_none),
    # httpx imports anyio only at its first request, when it would be too late.
    *(_anyio_patches() if importlib.util.find_spec("anyio") is not None else ()),
]


def patches() -> list[Patch]:
    """Return the replacements for one run."""
    return [*_PATCHES, *(_aiohttp_patches() if "aiohttp.connector" in sys.modules else ())]
