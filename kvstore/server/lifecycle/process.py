"""The steps of a real process, and what outlives its members: signals, TLS and the probe ports."""

import asyncio
import logging
import signal
from collections.abc import Callable
from typing import Final, Protocol

from kvstore.base.clock import SystemClock
from kvstore.base.errors import (
    HistoryAbandoned,
    MemberFailed,
    MemberRemoved,
    MemberSuperseded,
)
from kvstore.base.phase import PhaseReport
from kvstore.server import http_guards
from kvstore.server.client_ports import listen_at
from kvstore.server.config.settings import ServerConfig
from kvstore.server.interpreter import collect_former_member
from kvstore.server.lifecycle import founding
from kvstore.server.lifecycle.checks import check_files, check_not_replaced
from kvstore.server.lifecycle.directory import RepairDirectory
from kvstore.server.lifecycle.loop import Lifecycle
from kvstore.server.lifecycle.machine import Action, Event
from kvstore.server.lifecycle.probes import serve_in_phase
from kvstore.server.lifecycle.repair import repair
from kvstore.server.net.listener import Listener
from kvstore.server.net.sockets import ListeningSockets, Reserved
from kvstore.server.tls_setup import MemberTls, make_tls
from kvstore.wire.http import HttpHandler, HttpRequest, Respond

logger = logging.getLogger(__name__)

_FULL_DISK_RETRY_S: Final = 5.0
_PROBE_GRACE_S: Final = 1.0


class MemberServer(Protocol):
    """One member, from the opening of its data until it has stopped."""

    probes: HttpHandler | None
    """Serves probes and metrics, once the member listens for clients."""

    async def run(self) -> None: ...

    def announce(self) -> None: ...

    def drain(self) -> None: ...

    def leave(self, refused: Callable[[str], None]) -> None: ...


class Process:
    """Implements `Steps`. Create it in the task that runs it."""

    def __init__(
        self,
        config: ServerConfig,
        reserved: Reserved,
        new_server: Callable[["Process", MemberTls], MemberServer],
        reported: Callable[[PhaseReport], None],
    ) -> None:
        """`reserved` are the sockets that are already bound."""
        self.config = config
        self.lifecycle = Lifecycle(self, reported, rejoins=config.cluster.peers is not None)
        urls = (*config.listen.served_urls, *config.listen.peer_urls)
        self.sockets = ListeningSockets(urls, reserved)
        """Closed while no member runs, so that clients fail over at once."""
        self.probe_ports: list[Listener] = []
        self._new_server = new_server
        self._server: MemberServer | None = None
        self._tls: MemberTls | None = None
        self._task = asyncio.current_task()

    async def run(self) -> None:
        """Run until SIGTERM or SIGINT, or until a failure that only an operator can deal with."""
        loop = asyncio.get_running_loop()
        handlers = dict.fromkeys((signal.SIGTERM, signal.SIGINT), self._terminate)
        if self.config.cluster.peers is not None:
            handlers[signal.SIGUSR1] = self._leave
        for number, handler in handlers.items():
            loop.add_signal_handler(number, handler)
        try:
            await self.lifecycle.run()
        finally:
            self.sockets.close()
            for port in self.probe_ports:
                await port.close(grace_s=_PROBE_GRACE_S)

    # --- Steps

    async def inspect(self) -> Event:
        if self._tls is None:
            self._tls = await make_tls(self.config.listen, self.config.data_dir, SystemClock())
            await self._serve_probes(self._tls)
        else:
            logger.info("starting a member", extra={"config": self.config.shown()})
            collect_former_member()
        if founding.needs_survey(self.config):
            return Event.UNPLACED
        check_files(self.config)
        return Event.DONE

    async def survey(self) -> None:
        self.sockets.close()
        await founding.find_cluster(self.config, self.lifecycle.note_wait)

    async def repair(self, failure: MemberFailed) -> None:
        self.sockets.close()
        try:
            await repair(self.config, failure, self.lifecycle.note_wait)
        except MemberRemoved:
            await check_not_replaced(self.config)
            raise

    async def wait_for_space(self, failure: Exception) -> None:
        """Wait, because exiting would exhaust the restart limit that many supervisors have."""
        self.sockets.close()
        logger.error(
            "disk full: the member starts once there is space", extra={"why": str(failure)}
        )
        await asyncio.sleep(_FULL_DISK_RETRY_S)

    async def run_member(self) -> None:
        assert self._tls is not None
        try:
            await self._run_server(self._tls)
        except (MemberSuperseded, HistoryAbandoned) as verdict:
            RepairDirectory(self.config.data_dir, self.config.wal_directory).abandon(verdict)
            raise
        except MemberRemoved:
            await check_not_replaced(self.config)
            raise

    def act(self, action: Action) -> None:
        if action is Action.ANNOUNCE and self._server is not None:
            self._server.announce()
        elif action is Action.DRAIN and self._server is not None:
            self._server.drain()
        elif self._task is not None:
            self._task.cancel()

    async def _run_server(self, tls: MemberTls) -> None:
        self._server = self._new_server(self, tls)
        try:
            await self._server.run()
        finally:
            self._server = None

    # --- signals and probes

    def _terminate(self) -> None:
        self.lifecycle.on(Event.SIGNALED)

    def _leave(self) -> None:
        if self._server is None or self._server.probes is None:
            self._refuse_to_leave("it is not running")
        else:
            self._server.leave(self._refuse_to_leave)

    def _refuse_to_leave(self, why: str) -> None:
        logger.error("the member cannot leave", extra={"why": why})
        self.lifecycle.note_leave_refusal(why)

    async def _serve_probes(self, tls: MemberTls) -> None:
        listen = self.config.listen
        if listen.metrics_urls:
            handle, limits = http_guards.for_metrics(self._probe, listen), self.config.limits
            port = Listener(
                {}, handle, limits=limits, clock=SystemClock(), admits=tls.admits_client
            )
            self.probe_ports.append(port)
            await listen_at(port, listen.metrics_urls, self.sockets, tls)

    def _probe(self, request: HttpRequest, respond: Respond) -> None:
        member = None if self._server is None else self._server.probes
        serve_in_phase(self.lifecycle, member, request, respond)
