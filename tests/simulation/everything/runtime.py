"""What the server gets in place of its operating system. Only the files are real."""

import asyncio
import logging
import signal
import socket
import sys
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from random import Random
from types import SimpleNamespace
from typing import NamedTuple
from unittest.mock import patch

import bcrypt

from kvstore.backup.agent import BackupAgent
from kvstore.base.clock import SystemClock
from kvstore.base.entropy import SystemEntropy
from kvstore.ctl.commands import backups
from kvstore.member.node import Node
from kvstore.server import continuous_backup, server
from kvstore.server.lifecycle import process as process_steps
from kvstore.server.net.resolver import run_in_thread
from kvstore.server.net.sockets import ListeningSockets
from kvstore.server.runtime import ThreadWorker
from kvstore.simulation.fakes.loop import Process
from kvstore.simulation.fakes.simulator import DriftingClock, Simulator
from kvstore.simulation.fakes.sockets import NetworkLoop

_LATENCY_S = (0.0002, 0.003)
_JOB_S = (0.0002, 0.004)
_HANDLERS = {signal.SIGTERM: "terminate", signal.SIGINT: "terminate", signal.SIGUSR1: "leave"}
_SALT = bcrypt.gensalt(4, prefix=b"2a")[:7] + b"." * 22


class Destination(NamedTuple):
    """Takes the place of a bound socket."""

    host: str
    port: int


class ServerProcess(Process):
    """One run of `kvstored`, and the parts of it that the simulation looks at."""

    def __init__(self, host, rng: Random, started_at: float) -> None:
        super().__init__(host.name, rng, is_user_code=False)
        self.host = host
        self.started_at = started_at
        self.node: Node | None = None
        self.agent: BackupAgent | None = None
        self.terminate: Callable[[], None] | None = None
        """The handler of SIGTERM."""
        self.leave: Callable[[], None] | None = None
        """The handler of SIGUSR1."""


class Loop(NetworkLoop):
    """Adds partitions between hosts, signals, and the server's way to listen."""

    def __init__(self, sim: Simulator, failed: Callable[[BaseException], None]) -> None:
        super().__init__(sim, failed, _LATENCY_S)
        self.cuts: list[set[str]] = []
        """The pairs of hosts that cannot connect."""

    async def create_server(self, factory, *, sock: Destination):
        process, is_open = self.current_process, [True]

        def accept(client: Process):
            is_reachable = is_open and {client.name, process.name} not in self.cuts
            return (factory, process) if is_reachable else None

        self.acceptors[sock.host, sock.port] = accept
        return SimpleNamespace(close=is_open.clear)

    def add_signal_handler(self, sig, callback, *args) -> None:
        setattr(self.current_process, _HANDLERS[sig], callback)


class _Worker:
    """A thread's jobs, each run in one step after a delay."""

    def __init__(self, loop: Loop, name: str) -> None:
        self._loop = loop
        self._process = loop.current_process
        self._jobs = deque()

    def submit(self, work, done) -> None:
        self._jobs.append((work, done))
        if len(self._jobs) == 1:
            self._run_later()

    def close(self) -> None:
        while self._jobs and self._process.is_alive:
            self._run()

    def abandon(self) -> None:
        self._jobs.clear()

    def _run_later(self) -> None:
        self._loop.call_later(self._process.rng.uniform(*_JOB_S), self._run)

    def _run(self) -> None:
        if not (self._jobs and self._process.is_alive):
            return
        work, done = self._jobs.popleft()
        try:
            result = work()
        except Exception as problem:  # passed to the loop, as a real worker does
            result = problem
        self._loop.call_soon(done, result)
        if self._jobs:
            self._run_later()


class _ClientPort:
    """Takes the place of `Listener`: clients call the handlers, without HTTP/2."""

    def __init__(self, methods, http, **settings) -> None:
        self._host = asyncio.get_running_loop().current_process.host
        self._handlers = methods, http

    async def listen(self, sockets) -> None:
        self._host.open_port(*self._handlers)

    def begin_closing(self) -> None:
        """Do nothing: there are no connections to drain."""

    async def close(self, *, grace_s: float) -> None:
        self._host.close_port()

    def flush(self) -> None:
        """Do nothing: responses are not buffered."""


class _Sockets:
    """Takes the place of `ListeningSockets`."""

    def __init__(self, urls, reserved) -> None:
        """Bind nothing."""

    def at(self, host: str, port: int) -> list[Destination]:
        return [Destination(host, port)]

    def close(self) -> None:
        """Do nothing."""


class _Trace(logging.Handler):
    def __init__(self, loop: Loop) -> None:
        super().__init__()
        self._loop = loop
        self._standard = vars(logging.makeLogRecord({})).keys()

    def emit(self, record: logging.LogRecord) -> None:
        fields = {name: value for name, value in vars(record).items() if name not in self._standard}
        cause = repr(record.exc_info[1]) if record.exc_info else ""
        self._loop.sim.log(self._loop.current_process.name, record.getMessage(), fields, cause)


async def _run_at_once(lookup):
    return lookup()


def _wherever_imported(original, replacement) -> list[tuple[object, str, object]]:
    return [
        (module, original.__name__, replacement)
        for name, module in list(sys.modules.items())
        if name.startswith("kvstore.server.") and name != original.__module__
        if vars(module).get(original.__name__) is original
    ]


@contextmanager
def simulated(loop: Loop, seed: int) -> Iterator[None]:
    """Make the server and the restore commands run on `loop`, with the randomness of `seed`."""
    sim, rng, clock = loop.sim, Random(f"entropy {seed}"), DriftingClock(loop.sim)

    def unix() -> float:
        process = loop.current_process
        return clock.unix() + (0 if process is loop.kernel else process.host.clock_error_s)

    def noting(attribute: str, build):
        def built(*arguments, **options):
            setattr(loop.current_process, attribute, part := build(*arguments, **options))
            return part

        return built

    logger = logging.getLogger("kvstore")
    replacements = [
        (SystemClock, "monotonic", staticmethod(clock.monotonic)),
        (SystemClock, "unix", staticmethod(unix)),
        (SystemEntropy, "fraction", staticmethod(rng.random)),
        (SystemEntropy, "bits", staticmethod(rng.getrandbits)),
        (bcrypt, "gensalt", lambda *_, **__: _SALT),
        (backups, "time", SimpleNamespace(time=unix, monotonic=clock.monotonic)),
        (server, "Node", noting("node", Node)),
        (server, "Listener", _ClientPort),
        (server.Server, "_metrics", lambda *_: bytes),
        *(
            (server, name, lambda *_: None)
            for name in ("tune_interpreter", "give_back_memory", "notify_systemd")
        ),
        (process_steps, "collect_former_member", lambda: None),
        (continuous_backup, "BackupAgent", noting("agent", BackupAgent)),
        *_wherever_imported(ThreadWorker, _Worker),
        *_wherever_imported(ListeningSockets, _Sockets),
        *_wherever_imported(run_in_thread, _run_at_once),
        (socket.socket, "__init__", lambda *_, **__: loop.refuse("a real socket")),
        (socket, "getaddrinfo", lambda *_, **__: loop.refuse("a real DNS lookup")),
        (logger, "handlers", [_Trace(loop)]),
        (logger, "propagate", False),
    ]
    with ExitStack() as undo:
        for owner, name, replacement in replacements:
            undo.enter_context(patch.object(owner, name, replacement))
        undo.callback(logger.setLevel, logger.level)
        logger.setLevel(logging.CRITICAL + 1 if sim.trace is None else logging.INFO)
        yield
