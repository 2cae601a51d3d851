"""`select` and `selectors` for simulated sockets. With them, a thread can run an asyncio loop."""

import asyncio
import math
import select
import selectors
import sys
from collections.abc import Iterable
from typing import Any

from kvstore.simulation.fakes.blocking_sockets import FIRST_DESCRIPTOR, Socket, network
from kvstore.simulation.fakes.patches import Patch, either
from kvstore.simulation.fakes.threads import here, wait_until

_POLLIN, _POLLOUT, _POLLNVAL = 1, 4, 32
"""As in `select`, which lacks them on Windows."""


def _descriptor(file: Any) -> int:
    descriptor = file if isinstance(file, int) else int(file.fileno())
    if descriptor < 0:
        raise ValueError(f"file descriptor cannot be a negative integer ({descriptor})")
    if descriptor < FIRST_DESCRIPTOR:
        network().refuse("polling a real file or pipe. Use a queue or socket.socketpair()")
    return descriptor


class _Poll:
    def __init__(self) -> None:
        self._masks: dict[int, int] = {}

    def register(self, file: Any, mask: int = _POLLIN | _POLLOUT) -> None:
        self._masks[_descriptor(file)] = mask

    modify = register

    def unregister(self, file: Any) -> None:
        del self._masks[_descriptor(file)]

    def poll(self, timeout: float | None = None) -> list[tuple[int, int]]:
        descriptors = network().descriptors
        changes = [descriptors[each].inbox.changes for each in self._masks if each in descriptors]
        # Rounded up as by the system call, so that a loop with a tiny timeout advances.
        timeout_s = None if timeout is None or timeout < 0 else math.ceil(timeout) / 1000
        if here.thread is not None:
            here.thread.polled()
        return wait_until("select()", self._events, changes, timeout_s)

    def _events(self) -> list[tuple[int, int]]:
        descriptors = network().descriptors
        events = ((each, _event(descriptors.get(each), mask)) for each, mask in self._masks.items())
        return [(descriptor, event) for descriptor, event in events if event]


def _event(sock: Socket | None, mask: int) -> int:
    if sock is None:
        return _POLLNVAL
    return mask & (_POLLIN * sock.is_readable | _POLLOUT * sock.is_writable)


def _select(
    readers: Iterable[Any], writers: Iterable[Any], _: Iterable[Any], timeout: float | None = None
) -> tuple[list[Any], list[Any], list[Any]]:
    readers, writers = list(readers), list(writers)
    masks = dict.fromkeys(map(_descriptor, readers), _POLLIN)
    for descriptor in map(_descriptor, writers):
        masks[descriptor] = masks.get(descriptor, 0) | _POLLOUT
    poll = _Poll()
    for descriptor, mask in masks.items():
        poll.register(descriptor, mask)
    events = dict(poll.poll(None if timeout is None else timeout * 1000))

    def ready(files: list[Any], event: int) -> list[Any]:
        return [file for file in files if events.get(_descriptor(file), 0) & event]

    return ready(readers, _POLLIN), ready(writers, _POLLOUT), []


_any_select = either(select.select, _select)

REPLACEMENTS: list[tuple[object, object]] = [(select.select, _any_select)]
"""What takes the place of these functions, under whatever name a module has imported them."""

PATCHES: list[Patch] = []

if sys.platform == "win32":
    # The default loop waits on a completion port, which takes only real sockets.
    def _become_selector_loop(loop: asyncio.AbstractEventLoop) -> None:
        loop.__class__ = asyncio.SelectorEventLoop
        loop.__init__()  # type: ignore[misc]

    if (_proactor := getattr(asyncio, "ProactorEventLoop", None)) is not None:
        PATCHES.append((_proactor, "__init__", either(_proactor.__init__, _become_selector_loop)))
else:

    def _become_poll_selector(selector: selectors.BaseSelector) -> None:
        selector.__class__ = selectors.PollSelector
        selector.__init__()  # type: ignore[misc]

    _poll = either(select.poll, _Poll)
    _initialize_selector = either(selectors.DefaultSelector.__init__, _become_poll_selector)
    REPLACEMENTS.append((select.poll, _poll))
    PATCHES += [
        (selectors.SelectSelector, "_select", staticmethod(_any_select)),
        (selectors.PollSelector, "_selector_cls", staticmethod(_poll)),
        (selectors.DefaultSelector, "__init__", _initialize_selector),
    ]
