"""Finds the globals that several workers use, and that real processes would each have their own of.

Those are the ones that change during a run, look like a process's identity, or keep others out.
"""

import asyncio
import functools
import itertools
import os
import re
import socket
import sys
import threading
import uuid
from collections import defaultdict, deque
from collections.abc import Iterator
from types import FrameType, ModuleType

from kvstore.simulation.fakes.frames import is_application
from kvstore.simulation.fakes.locks import REAL_TYPES, AsyncModuleLock, Lock, ModuleLock
from kvstore.simulation.fakes.loop import Process, VirtualLoop

_RANDOM_ID = re.compile(r"(?=\d*[a-f])[0-9a-f]{8}")
_OWN_LOCKS = ModuleLock, AsyncModuleLock
_SHARED_LOCKS = threading.Semaphore, threading.Condition, asyncio.Semaphore, asyncio.Condition
_LATE_LOCKS = Lock, *REAL_TYPES
"""Assigned after their module was searched, so not replaced."""
_CACHED_FUNCTION = type(functools.cache(int))
"""It gives all workers one object, which may be a lock or a client."""
_NAMES_MAX = 5


class SharedState:
    """Watches the globals that the application's functions name. Libraries are left out."""

    def __init__(self, loop: VirtualLoop) -> None:
        self._loop = loop
        self._identity = re.compile(rf"\b({re.escape(socket.gethostname())}|{os.getpid()})\b")
        self._users: dict[str, set[Process]] = defaultdict(set)
        self._first_seen: dict[str, object] = {}
        self._suspects: set[str] = set()

    @property
    def names(self) -> list[str]:
        """The qualified names of what has been found so far."""
        return sorted(name for name in self._suspects if len(self._users[name]) > 1)

    def note(self, frame: FrameType) -> None:
        """Look at a function that begins, waits or returns."""
        process = self._loop.current_process
        if not (process.is_worker and is_application(frame)):
            return
        for variable, value in _named_by(frame):
            name = f"what {variable} guards" if issubclass(type(value), _OWN_LOCKS) else variable
            if issubclass(type(value), (_OWN_LOCKS, _SHARED_LOCKS, _LATE_LOCKS, _CACHED_FUNCTION)):
                self._suspects.add(name)
            self._users[name].add(process)
            now = summary(value)
            if self._first_seen.setdefault(name, now) != now or self._is_identity(value):
                self._suspects.add(name)

    def _is_identity(self, value: object) -> bool:
        text = str(value) if type(value) in {str, bytes, int, uuid.UUID} else ""
        return bool(_RANDOM_ID.search(text) or self._identity.search(text))


def _named_by(frame: FrameType) -> Iterator[tuple[str, object]]:
    """Yield a function's globals, and those of their attributes that it may use."""
    names, module = frame.f_code.co_names, frame.f_globals.get("__name__")
    for name in frame.f_globals.keys() & names:
        value = frame.f_globals[name]
        qualified = value.__name__ if type(value) is ModuleType else f"{module}.{name}"
        yield qualified, value
        if issubclass(type(value), type | ModuleType) and qualified not in sys.stdlib_module_names:
            attributes = vars(value)
            yield from (
                (f"{qualified}.{key}", attributes[key]) for key in attributes.keys() & names
            )


def summary(value: object) -> object:
    """Return what tells whether a simple value or a container has changed."""
    if type(value) in {int, float, str, bytes, bool, itertools.count}:
        return repr(value)
    if issubclass(type(value), list | dict | set | deque):
        return len(value)  # type: ignore[arg-type]
    return type(value)


def described(names: list[str]) -> list[str]:
    """Return the line for a report, if there is anything to say."""
    more = f" and {len(names) - _NAMES_MAX} more" if len(names) > _NAMES_MAX else ""
    listed = ", ".join(names[:_NAMES_MAX]) + more
    return [f"shared by the workers, unlike by real processes: {listed}"] if names else []
