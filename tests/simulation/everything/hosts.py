"""A machine with a data directory, on which a supervisor runs `kvstored`."""

import asyncio
import shutil
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from random import Random

from kvstore.base.errors import ForeignDataDirectory, KvstoreError, MemberFailed, MemberRemoved
from kvstore.base.limits import KIB
from kvstore.base.phase import Phase, PhaseReport
from kvstore.server import server
from kvstore.server.config.settings import ConfigurationRefused, ServerConfig, load
from tests.simulation.everything.histories import Endpoint
from tests.simulation.everything.runtime import ServerProcess

PEER_PORT = 2380
_RESTART_S = (0.05, 0.5, 3.0)
_AFTER_FAILURE_S = 4.0
_STOP_TIMEOUT_S = 15.0
_POLL_S = 0.05


class _Killed(MemberFailed):
    """Keeps a member from writing anything more while its process unwinds."""


def initial_cluster(hosts: Sequence["Host"]) -> str:
    """Return the value of `--initial-cluster`."""
    return ",".join(f"{host.name}={host.peer_url}" for host in hosts)


class Host:
    """To `tests.simulation.members.calls`, this looks like a `Machine`."""

    def __init__(self, site, number: int) -> None:
        self.name = f"m{number}"
        self.address = f"192.0.2.{number}"
        self.peer_url = f"http://{self.address}:{PEER_PORT}"
        self.data_dir: Path = site.directory / self.name
        self.cluster_flags: list[str] = []
        self.clock_error_s = 0.0
        self.endpoint = Endpoint(site.history)
        self.process: ServerProcess | None = None
        self.is_enabled = False
        """Whether the supervisor restarts the server after a failure."""
        self.is_alive = False
        """Whether the client port is open."""
        self.phase = Phase.STOPPED
        self.methods = {}
        self.http = None
        self.connections: dict[object, Callable[[], None]] = {}
        self._starts = 0
        self._site = site
        self._loop = site.loop
        self._loop.acceptors[self.address, PEER_PORT] = lambda _: None

    def __repr__(self) -> str:
        return self.name

    def configure(self, members: Sequence["Host"], state: str = "new", *more: str) -> None:
        """Set the flags that describe the cluster, for the next start."""
        cluster = initial_cluster(members)
        self.cluster_flags = [f"--initial-cluster={cluster}", f"--initial-cluster-state={state}"]
        self.cluster_flags += more

    def command_line(self) -> list[str]:
        return [
            f"--name={self.name}",
            f"--data-dir={self.data_dir}",
            f"--listen-peer-urls={self.peer_url}",
            f"--initial-advertise-peer-urls={self.peer_url}",
            "--peer-insecure-bind",
            "--bcrypt-cost=4",
            "--busy-poll=0s",
            "--scrub-interval=5s",
            "--corrupt-check-time=10s",
            f"--backup-target={self._site.backup_target}",
            *self._site.flags,
            *self.cluster_flags,
        ]

    # --- the operator's commands

    def start(self) -> None:
        self.is_enabled = True
        self._spawn(self._starts)

    async def stop(self, *, is_graceful: bool = False) -> None:
        """Stop the server for good: by SIGTERM or, half of the time, by SIGKILL."""
        self.is_enabled, process, sim = False, self.process, self._loop.sim
        if process is None:
            return
        if process.terminate is not None and (is_graceful or self._site.rng.random() < 0.5):
            self.post(0.0, process.terminate)
        else:
            self.kill()
        end = sim.now + _STOP_TIMEOUT_S
        while self.process is not None:
            if sim.now > end:
                self._site.oracle.fail("a_signal_stops_a_server", f"{self} still runs")
            await asyncio.sleep(_POLL_S)
        await asyncio.sleep(_POLL_S)  # until the last responses have arrived

    def wipe(self) -> None:
        assert self.process is None
        shutil.rmtree(self.data_dir, ignore_errors=True)

    def kill(self) -> None:
        """Kill the process. What it has written survives, synced or not."""
        if (process := self.process) is not None and process.is_alive:
            self._loop.sim.log(self, "is killed")
            self.close_port()
            self._loop.kill(process)
            if process.node is not None:
                process.node.member.stop(_Killed())

    # --- the client port

    def open_port(self, methods, http) -> None:
        if self.process.is_alive:
            self.methods, self.http, self.is_alive = methods, http, True
            self._site.port_opened(self)

    def close_port(self) -> None:
        self.is_alive = False
        connections, self.connections = self.connections, {}
        for lost in connections.values():
            lost()

    def post(self, delay_s: float, action: Callable[..., None], *arguments: object) -> None:
        """Run `action` in the server's process, unless that ends first."""
        if (process := self.process) is not None:

            def act() -> None:
                if process.is_alive:
                    action(*arguments)

            self._loop.call_later(delay_s, act, context=process.context)

    # --- the supervisor, with systemd's `Restart=on-failure`

    def _spawn(self, starts: int) -> None:
        """Start the server, unless it has been started since there had been so many `starts`."""
        if self.is_enabled and self.process is None and starts == self._starts:
            self._starts += 1
            self._loop.sim.log(self, "starts")
            rng = Random(self._site.rng.getrandbits(64))
            self.process = process = ServerProcess(self, rng, self._loop.time())
            task = self._loop.create_task(self._run(), context=process.context.copy())
            task.add_done_callback(self._exited, context=self._loop.kernel.context)

    async def _run(self) -> None:
        await server.run(self._config(), {}, self._reported)

    def _reported(self, report: PhaseReport) -> None:
        if report.phase is not self.phase:
            self._loop.sim.log(self, "is", report.phase, report.error)
            self._site.oracle.record(f"phase: {report.phase}")
        if (self.phase, report.phase) == (Phase.REPAIRING, Phase.INSPECTING):
            self._site.oracle.record("member replaced")
        self.phase = report.phase

    def _config(self) -> ServerConfig:
        config = load(self.command_line(), {})
        return replace(
            config,
            limits=replace(
                config.limits, wal_first_segment_bytes=32 * KIB, wal_segment_bytes=64 * KIB
            ),
            auth=replace(config.auth, trusts_certificates=True),  # as with TLS
        )

    def _exited(self, task: asyncio.Task) -> None:
        process, self.process, self.phase = self.process, None, Phase.STOPPED
        was_killed, sim = not process.is_alive, self._loop.sim
        self.close_port()
        self._loop.kill(process)
        failure = None if task.cancelled() else task.exception()
        if was_killed:
            sim.after(self._site.rng.choice(_RESTART_S), self._spawn, self._starts)
            return
        sim.log(self, "exits:", repr(failure))
        if failure is not None and _is_bug(failure):
            self._loop.failed(failure)
        elif failure is None or isinstance(failure, MemberRemoved):
            self.is_enabled = False
        else:
            self._site.oracle.record(f"exit: {type(failure).__name__}")
            is_recovering = process.node is not None and process.node.member.is_recovering
            if isinstance(failure, ForeignDataDirectory) and is_recovering:
                # It started empty while its restored peers were unreachable, and so derived another
                # cluster ID. The operator does what the message says.
                self.wipe()
            sim.after(_AFTER_FAILURE_S, self._spawn, self._starts)


def _is_bug(failure: BaseException) -> bool:
    """Whether a server has ended with an exception that none of its parts raises on purpose."""
    if type(failure) is MemberFailed and failure.__cause__ is not None:
        failure = failure.__cause__
    return not isinstance(failure, KvstoreError | ConfigurationRefused)
