"""What the blocking client needs once gevent or eventlet has turned threads into greenlets."""

import queue
import select
import socket
import sys
from typing import cast

_POLL_S_MAX = 3600.0


def are_threads_green() -> bool:
    """Whether a wait in a C extension, such as grpcio, would stop all of the program's threads."""
    gevent = sys.modules.get("gevent.monkey")
    return bool(gevent and gevent.is_anything_patched()) or _has_eventlet()


def _has_eventlet() -> bool:
    patcher = sys.modules.get("eventlet.patcher")
    return bool(patcher and patcher.already_patched)


def new_waiter() -> "queue.SimpleQueue[None]":
    """Return a queue to wait on. eventlet patches every kind but the simple one."""
    if _has_eventlet():
        return cast("queue.SimpleQueue[None]", queue.Queue())
    return queue.SimpleQueue()


def ready_sockets(
    readers: list[socket.socket], writer: socket.socket | None, timeout_s: float
) -> list[socket.socket]:
    """Wait until any of `readers` has data, or `writer`, which is one of them, has room."""
    timeout_s = min(timeout_s, _POLL_S_MAX)
    if sys.platform != "win32" and hasattr(select, "poll"):  # eventlet removes it
        poll = select.poll()  # unlike epoll, it shares no state with a forked child
        for reader in readers:
            poll.register(reader, select.POLLIN | (select.POLLOUT if reader is writer else 0))
        ready = dict(poll.poll(timeout_s * 1000))
        return [reader for reader in readers if reader.fileno() in ready]
    # The `select` of Windows and that of eventlet take any descriptor.
    readable, writable, _ = select.select(readers, [writer] if writer else [], [], timeout_s)
    return readable + writable
