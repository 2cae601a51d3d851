"""The composition root: builds a member from its configuration, and runs it until it stops.

It connects the member's pure core to the event loop, threads, disk and sockets.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from importlib import import_module
from typing import TYPE_CHECKING

from kvstore.apply import Outcome, Reply, attributes_operation
from kvstore.apply.command import OperationKind
from kvstore.base.clock import SystemClock
from kvstore.base.entropy import SystemEntropy
from kvstore.base.errors import (
    MemberFailed,
    MemberLeft,
    MemberRemoved,
    RpcError,
    SpaceExceeded,
    Stopped,
)
from kvstore.base.ids import MemberId
from kvstore.base.phase import PhaseReport
from kvstore.base.urls import Url, url_texts
from kvstore.console.page import Page
from kvstore.member import MemberConfig
from kvstore.member.bootstrap import Identity, OpenedMember
from kvstore.member.failures import FailStopWorker
from kvstore.member.node import Node
from kvstore.raft.raft import Raft
from kvstore.raft.timing import RaftTiming
from kvstore.rpc.call import Method
from kvstore.rpc.gateway.handler import Gateway
from kvstore.rpc.header import ResponseHeaders
from kvstore.rpc.http.endpoints import HttpRoutes
from kvstore.rpc.http.health_checks import HealthChecks
from kvstore.server import http_guards
from kvstore.server.busy_poll import BusyPoller, has_processor_to_spare
from kvstore.server.change_log import ChangeLog
from kvstore.server.client_ports import listen_at
from kvstore.server.cluster_overview import ClusterOverview
from kvstore.server.config.settings import ServerConfig
from kvstore.server.data_directory import scaled_to_disk
from kvstore.server.interpreter import give_back_memory, tune_interpreter
from kvstore.server.lifecycle import founding
from kvstore.server.lifecycle.commit_hint import CommitHint
from kvstore.server.lifecycle.directory import PeersFile, RepairDirectory
from kvstore.server.lifecycle.duplicates import DuplicateGuard
from kvstore.server.lifecycle.handover import hand_over
from kvstore.server.lifecycle.machine import Event
from kvstore.server.lifecycle.opening import open_data
from kvstore.server.lifecycle.probes import phase_metric, serve_in_phase
from kvstore.server.lifecycle.process import Process
from kvstore.server.lifecycle.standings import Standings
from kvstore.server.metrics.expvar import variables
from kvstore.server.net.listener import Listener
from kvstore.server.net.sockets import Reserved
from kvstore.server.peer_documents import peer_documents
from kvstore.server.runtime import LoopScheduler, ThreadWorker
from kvstore.server.services import Services
from kvstore.server.systemd import notify_systemd
from kvstore.server.tls_setup import MemberTls
from kvstore.transport.discovery import ClusterDescription
from kvstore.transport.session import Channel, PeerIdentity, Refusal
from kvstore.transport.transport import PeerTransport
from kvstore.wire.grpc.tallies import Tallies
from kvstore.wire.http import HttpHandler

if TYPE_CHECKING:
    from kvstore.backup.agent import BackupAgent

logger = logging.getLogger(__name__)

_TICKS_PER_HEARTBEAT = 2
_LATE_TICK_S = 0.2
"""A tick that is later than this is logged, because such stalls can cause elections."""
_MEMORY_RELEASE_INTERVAL_S = 10.0
_PUBLISH_RETRY_S = 1.0
_METRICS_AFTER_S = 0.5
_SHUTDOWN_GRACE_S = 3.0
_REPLAY_TIMEOUT_S = 5.0
"""etcd's --wait-cluster-ready-timeout."""
_FIRST_REVISION = 1
"""The revision of an empty keyspace."""


async def run(
    config: ServerConfig,
    reserved: Reserved,
    reported: Callable[[PhaseReport], None] = lambda _report: None,
) -> None:
    """Run a member until SIGTERM or SIGINT; `reserved` are the sockets that are already bound.

    Raises:
        MemberFailed: the member cannot start, or has to stop.
        ConfigurationRefused: the flags are invalid for a member without data.
        OSError: an address cannot be bound.
    """
    config = replace(config, limits=scaled_to_disk(config.limits, config.wal_directory))
    await Process(config, reserved, Server, reported).run()


def _member_config(config: ServerConfig, identity: Identity, timing: RaftTiming) -> MemberConfig:
    return MemberConfig(
        cluster_id=identity.cluster_id,
        member_id=identity.member_id,
        name=config.name,
        client_urls=config.listen.advertised_client_urls,
        heartbeat_s=timing.heartbeat_s,
        election_timeout_s=timing.election_s,
        watch_progress_interval_s=config.watch_progress_interval_s,
        strict_reconfiguration=config.cluster.is_strict,
        learners_max=config.cluster.learners_max,
        peers=config.cluster.peers,
        auto_compaction=config.auto_compaction,
        auto_defragmentation_bytes=config.auto_defragmentation_bytes,
        corruption=config.corruption,
        versions=config.versions,
        limits=config.limits,
        **config.member,
    )


def _log_unpruned(problem: BaseException | None) -> None:
    if problem is not None:
        logger.warning("cannot delete the files of a former member", extra={"why": str(problem)})


class Server:
    """One running member, with its sockets, threads and timers."""

    peer_message: Callable[[MemberId, Channel, bytes], None]
    _tick_timer: asyncio.TimerHandle

    def __init__(self, process: Process, tls: MemberTls) -> None:
        self._config = config = process.config
        self._lifecycle = process.lifecycle
        self._sockets = process.sockets
        self._probe_ports = process.probe_ports
        self._tls = tls
        self.probes: HttpHandler | None = None
        self._loop = asyncio.get_running_loop()
        self._clock = SystemClock()
        self._entropy = SystemEntropy()
        self._ended: asyncio.Future[None] = self._loop.create_future()
        self._peer_connected = asyncio.Event()
        self._scheduler = LoopScheduler(self._loop)
        self._tick_due = self._clock.monotonic()
        self._memory_release_due = self._tick_due + _MEMORY_RELEASE_INTERVAL_S
        self._listeners: list[Listener] = []
        self._grpc_listener: Listener | None = None
        self._backup: BackupAgent | None = None
        has_histograms = config.measures_rpcs or config.slow_rpc_s
        self._tallies = Tallies(clock=self._clock.monotonic if has_histograms else None)
        self._closers = contextlib.AsyncExitStack()

    async def run(self) -> None:
        """Open the data directory, and serve until `drain` is called or the member fails."""
        async with self._closers:
            config, tls = self._config, self._tls
            opened, hint = await open_data(config, tls.context_for_peer, self._closers)
            give_back_memory()
            headers = ResponseHeaders(opened.identity.cluster_id, opened.identity.member_id)
            self._build_node(opened, headers)
            self._follow_commits(hint)
            self._serve_peers(opened.identity)
            self._start_services(headers, opened.identity)
            self._node.start()
            self._tick_due = self._clock.monotonic()
            self._tick()
            self._closers.callback(lambda: self._tick_timer.cancel())  # noqa: PLW0108 - the last
            has_to_replay = opened.applied.index < opened.journal.last_index
            del opened  # a snapshot or a defragmentation replaces its keyspace
            if not config.corruption.at_start and not has_to_replay:
                await self._listen(self._services)
            tune_interpreter()
            await self._serve(has_to_replay=has_to_replay)

    def _build_node(self, opened: OpenedMember, headers: ResponseHeaders) -> None:
        config, identity = self._config, opened.identity
        files = self._closers.enter_context(contextlib.ExitStack())
        files.callback(opened.close)
        # A backlog of logins or scans would hold up the stop.
        self._auth_worker = self._worker("passwords", ThreadWorker.abandon)
        self._disk_worker = self._worker("disk", ThreadWorker.close)
        incarnation = self._entropy.bits(63)
        peer = PeerIdentity(
            identity.cluster_id,
            identity.member_id,
            incarnation,
            identity.birth,
            version_max=config.versions.version_max,
        )
        timing = RaftTiming(
            heartbeat_s=config.raft.heartbeat_interval_ms / 1000,
            election_s=config.raft.election_timeout_ms / 1000,
        )
        self._transport = PeerTransport(
            peer, self, self._clock, self._entropy, limits=config.limits, tls=self._tls.peers
        )
        poller = None
        if config.busy_poll_s > 0 and has_processor_to_spare():
            poller = BusyPoller(config.busy_poll_s, clock=self._clock, scheduler=self._scheduler)
        self._node = Node(
            _member_config(config, identity, timing),
            opened,
            lambda host: Raft(
                identity.member_id,
                opened.journal,
                host,
                self._clock,
                self._entropy,
                timing,
                applied=opened.applied,
                limits=config.limits,
            ),
            incarnation=incarnation,
            links=self._transport,
            scheduler=self._scheduler,
            disk_worker=self._disk_worker,
            copy_worker=self._worker("copy", ThreadWorker.close),
            scan_worker=self._worker("scans", ThreadWorker.abandon),
            log_worker=self._worker("wal", ThreadWorker.close),
            clock=self._clock,
            entropy=self._entropy,
            header=headers.field,
            stopped=self._member_stopped,
            flush_responses=self._flush_responses,
            round_confirmed=None if poller is None else poller.round_confirmed,
        )
        files.pop_all()
        files.callback(self._node.close)
        self._closers.callback(self._node.stop)
        self._member = self._node.member
        self.peer_message = self._member.receive  # bound directly, to save a call per message

    def _worker(self, name: str, end: Callable[[ThreadWorker], None]) -> ThreadWorker:
        worker = ThreadWorker(self._loop, name)
        self._closers.callback(end, worker)
        return worker

    def _start_services(self, headers: ResponseHeaders, identity: Identity) -> None:
        config = self._config
        self._services = Services(
            self._node,
            headers,
            self._entropy,
            auth=config.auth,
            auth_worker=FailStopWorker(self._auth_worker, self._member),
            traced=self._start_tracing(),
            slow_rpc_s=config.slow_rpc_s,
        )
        self._changes = ChangeLog(self._member, self._committed_at_start, self._services.readiness)
        self._closers.callback(self._changes.limit.summarize)
        self._overview = ClusterOverview(
            self._member, config.listen.ui_cluster_name, self._tls.context_for_peer
        )
        if config.backup.target:
            from kvstore.server.continuous_backup import ContinuousBackup  # noqa: PLC0415

            backup = ContinuousBackup(config, self._node, identity.birth)
            self._backup = backup.agent
            self._closers.push_async_callback(backup.close)

    def _start_tracing(self) -> Callable[[str, Method], Method] | None:
        if self._config.tracing is None:
            return None
        from kvstore.server.tracing import Tracing  # noqa: PLC0415 - an extra

        tracing = Tracing(self._config.tracing, self._member, self._entropy)
        self._closers.callback(tracing.close)
        return tracing.traced

    def _serve_peers(self, identity: Identity) -> None:
        config, transport = self._config, self._transport
        files = RepairDirectory(config.data_dir, config.wal_directory)
        self._peers_file = PeersFile(files, self._member, self._disk_worker)
        if config.cluster.peers is not None:
            prune = partial(self._disk_worker.submit, files.prune_former_members, _log_unpruned)
            self._node.recovery.when_done(prune)
        self._guard = DuplicateGuard(config, self._member, transport, self._disk_worker)
        self._standings = standings = Standings(
            self._member,
            repairs_itself=config.cluster.repairs_itself,
            birth=identity.birth,
            data_dir=str(config.data_dir),
            disconnect=transport.disconnect,
        )
        transport.history = lambda: standings.history().encode()
        transport.shares_history = lambda peer, history: standings.handle(peer, None, history)
        transport.describe = self._description
        transport.serve_repair = self._node.repairs.serve
        transport.documents = peer_documents(self._member)
        transport.http_guard = http_guards.for_peers_of(self._member, self._config.listen)
        transport.cluster_version = lambda: self._node.versions.version
        transport.birth_of = self._birth_of

    def _follow_commits(self, hint: CommitHint) -> None:
        self._member.consensus.floor = hint.floor
        self._committed_at_start = hint.at_start
        self._member.consensus.commit(hint.at_start)
        self._member.before_apply = hint.store

    async def _listen(self, services: Services) -> None:
        config, member = self._config, self._member
        self._closers.push_async_callback(self._close_listeners)
        checks = HealthChecks(member)
        gateway = Gateway(
            services.methods,
            services.access,
            self._tallies,
            member.scheduler,
            trusts_certificates=config.auth.trusts_certificates,
            limits=services.body_limits,
            meters=services.meters,
        )
        http = HttpRoutes(
            member,
            checks,
            self._metrics(checks),
            lambda: variables(member),
            gateway if config.listen.has_gateway else None,
        )
        listen = config.listen
        handle = Page(partial(self._overview.serve, http.handle)) if listen.has_ui else http.handle
        guarded = services.recovery_gate.guarded_http(handle)
        client_http = http_guards.for_clients(
            partial(serve_in_phase, self._lifecycle, guarded), listen
        )
        if listen.client_http_urls:
            # HTTP has dedicated ports, so the others serve only gRPC.
            await self._serve_at(services.methods, HttpRoutes.refuse, listen.client_urls)
            await self._serve_at({}, client_http, listen.client_http_urls)
        else:
            await self._serve_at(services.methods, client_http, listen.client_urls)
        self.probes = http.handle_probe
        self._publish()

    def _metrics(self, checks: HealthChecks) -> Callable[[], bytes]:
        """Return the function that renders `/metrics`.

        prometheus_client is slow to import, so a worker thread imports it shortly after startup.
        """

        @cache
        def text() -> Callable[[], bytes]:
            from kvstore.server.metrics.registry import metrics_text  # noqa: PLC0415
            from kvstore.server.metrics.rpcs import RpcCollector  # noqa: PLC0415

            rpcs = RpcCollector(self._services.methods, self._tallies, self._listeners)
            return metrics_text(
                self._node,
                checks,
                self._config.features,
                self._transport,
                rpcs,
                backup=self._backup,
            )

        def loaded(_: object) -> None:
            text()  # if the import failed, this raises the same error

        load = partial(import_module, "kvstore.server.metrics.registry")
        timer = self._loop.call_later(_METRICS_AFTER_S, self._auth_worker.submit, load, loaded)
        self._closers.callback(timer.cancel)
        return lambda: text()() + phase_metric(self._lifecycle.phase)

    async def _serve_at(
        self, methods: Mapping[str, Method], http: HttpHandler, urls: Sequence[Url]
    ) -> None:
        """Serve clients on these URLs, if there are any."""
        if not urls:
            return
        listen = self._config.listen
        listener = Listener(
            methods,
            http,
            limits=self._config.limits,
            clock=self._clock,
            keepalive_interval_s=listen.ping_interval_s,
            keepalive_timeout_s=listen.ping_timeout_s,
            admits=self._tls.admits_client,
            tallies=self._tallies,
            meters=self._services.meters,
            delays_handshakes=self._services.readiness.sends_clients_away,
        )
        self._listeners.append(listener)
        if methods:
            self._grpc_listener = listener
        await listen_at(listener, urls, self._sockets, self._tls)

    async def _serve(self, *, has_to_replay: bool) -> None:
        note_doubt = self._lifecycle.note_doubt
        try:
            async with asyncio.TaskGroup() as tasks:
                listen_urls = url_texts(self._config.listen.peer_urls)
                peers = tasks.create_task(self._transport.run(listen_urls, self._sockets.at))
                overview = tasks.create_task(self._overview.run())
                guard = tasks.create_task(self._guard.run(self._tls.context_for_peer, note_doubt))
                waiting = tasks.create_task(self._watch_isolation())
                if has_to_replay and not self._member.is_recovering:  # which is stricter
                    await self._replay()
                if self._config.corruption.at_start:
                    await self._check_initial_hashes()
                # `run` deferred this. A member that is stopping may not have replayed its log.
                if not (self._listeners or self._ended.done()):
                    await self._listen(self._services)
                await self._ended
                await hand_over(self._node)
                await self._close_listeners()
                peers.cancel()
                overview.cancel()
                guard.cancel()
                waiting.cancel()
        except ExceptionGroup as group:
            # Only one task can fail here, and its exception is clearer than the group.
            raise group.exceptions[0] from None

    async def _close_listeners(self) -> None:
        """Send the clients away, and finish their calls, which need the links to the peers."""
        listeners, self._listeners = self._listeners, []
        for listener in listeners:
            listener.begin_closing()  # first, so that no stream is opened here again
        self._services.stop()
        for listener in listeners:
            await listener.close(grace_s=_SHUTDOWN_GRACE_S)

    def _has_seen_its_removal(self) -> bool:
        """Whether the member has left or was removed while it served, not while it was away."""
        voters, member = self._node.voters, self._member
        was_serving = self._lifecycle.phase.has_served and not voters.was_away
        return voters.is_leaving or (
            was_serving and member.id in member.consensus.membership.removed
        )

    async def _watch_isolation(self) -> None:
        if (peers := self._config.cluster.peers) is not None:
            context_for, note = self._tls.context_for_peer, self._lifecycle.note_wait
            await founding.watch_isolation(self._member, peers, context_for, note)

    async def _replay(self) -> None:
        """Replay the log before serving, so that no client reads older state than it saw here.

        Only a quorum can tell how much of the log is committed. Without one, clients are served
        after a timeout, as in etcd, from what the last run had applied.
        """
        member = self._member
        replayed: asyncio.Future[bool] = self._loop.create_future()
        member.wait_until_applied(replayed.set_result, timeout_s=_REPLAY_TIMEOUT_S)
        await asyncio.wait((replayed, self._ended), return_when=asyncio.FIRST_COMPLETED)
        # A full disk must not keep the operator from the RPCs that free space.
        while member.keyspace.applied_index < self._committed_at_start and not (
            self._ended.done() or member.is_apply_blocked
        ):
            await asyncio.wait((self._ended,), timeout=member.config.heartbeat_s)

    async def _check_initial_hashes(self) -> None:
        """Run the initial corruption check: compare hashes with the peers before serving clients.

        Raises:
            MemberFailed: the hashes differ.
        """
        member = self._member
        if member.keyspace.revision <= _FIRST_REVISION:
            return
        membership = member.consensus.membership
        others = membership.members - membership.read_replicas - {member.id}
        with contextlib.suppress(TimeoutError):  # unreachable members are skipped
            async with asyncio.timeout(2 * member.config.election_timeout_s):
                while not all(map(member.links.is_linked, others)):
                    self._peer_connected.clear()
                    await self._peer_connected.wait()
        compared: asyncio.Future[bool] = self._loop.create_future()
        self._node.corruption.check_itself(compared.set_result)
        await asyncio.wait((compared, self._ended), return_when=asyncio.FIRST_COMPLETED)
        if compared.done() and not compared.result():
            raise MemberFailed(f"{member.id:016x} found data inconsistency with peers")

    # --- MemberServer

    def announce(self) -> None:
        """Tell scripts and systemd that the member is ready, as etcd does."""
        fields = {"member": f"{self._member.id:x}", "urls": list(self._member.config.client_urls)}
        logger.info("ready to serve client requests", extra=fields)
        notify_systemd("READY=1")

    def drain(self) -> None:
        """Have `run` hand over, finish the accepted calls, and return."""
        if not self._ended.done():
            self._ended.set_result(None)

    def leave(self, refused: Callable[[str], None]) -> None:
        """Ask for this member's removal."""
        self._node.voters.leave(refused)

    # --- PeerInbox

    def peer_connected(self, member: MemberId) -> None:
        """Notify the member that the link to a peer is up."""
        self._member.peer_connected(member)
        self._peer_connected.set()

    def peer_disconnected(self, member: MemberId) -> None:
        """Notify the member that the link to a peer is down."""
        self._member.peer_disconnected(member)

    def peer_refused(self, member: MemberId, reason: Refusal, history: bytes) -> None:
        """Handle a refused connection, which may stop the member."""
        self._standings.handle(member, reason, history)

    def _flush_responses(self) -> None:
        if self._grpc_listener is not None:
            self._grpc_listener.flush()

    def _description(self) -> bytes:
        membership = self._member.cluster.applied
        return ClusterDescription(self._member.config.cluster_id, membership).encode()

    def _birth_of(self, member: MemberId) -> int:
        attributes = self._member.keyspace.tables.attributes.get(member)
        return 0 if attributes is None else attributes.birth

    # --- timers and shutdown

    def _tick(self) -> None:
        now = self._clock.monotonic()
        if now - self._tick_due > _LATE_TICK_S:
            logger.warning(
                "the event loop stalled", extra={"seconds": round(now - self._tick_due, 3)}
            )
        interval_s = self._member.config.heartbeat_s / _TICKS_PER_HEARTBEAT
        try:
            self._node.tick()
            self._services.tick()
            self._changes.tick()
            self._standings.tick()
            self._lifecycle.on(self._condition())
            self._tls.tick([*self._listeners, *self._probe_ports], self._transport)
            self._peers_file.tick()
            if now >= self._memory_release_due:
                self._memory_release_due = now + _MEMORY_RELEASE_INTERVAL_S
                give_back_memory()
        finally:  # even after an exception: heartbeats and elections depend on ticks
            self._tick_due = self._clock.monotonic() + interval_s
            self._tick_timer = self._loop.call_later(interval_s, self._tick)

    def _condition(self) -> Event:
        if self._transport.waits_to_be_dialed:
            return Event.DOUBTED
        if self._member.is_recovering:
            return Event.EMPTY
        return Event.CURRENT if self._services.readiness.is_ready else Event.BEHIND

    def _publish(self) -> None:
        """Propose this member's name and client URLs; it is ready once they are applied."""
        payload = attributes_operation(self._member.id, self._node.versions.attributes())

        def published(outcome: Outcome) -> None:
            if isinstance(outcome, Reply):
                # A new lone node may be used and closed before its next tick.
                self._scheduler.soon(self._node.versions.raise_if_due)
                self._node.recovery.when_done(self._published)
                if worthwhile_bytes := self._config.defragments_above_bytes:
                    self._node.defragmentation.start_if_worthwhile(worthwhile_bytes)
            elif self._member.failure is None:
                if isinstance(outcome, SpaceExceeded) and not self._lifecycle.phase.has_served:
                    # A member on a full disk serves reads, so systemd must not time out its start.
                    self._member.read(self._published)
                self._scheduler.later(_PUBLISH_RETRY_S, self._publish)

        self._member.propose(OperationKind.MEMBER_ATTRIBUTES, payload, published)

    def _published(self, error: RpcError | None = None) -> None:
        if error is None and not self._member.is_recovering:
            self._lifecycle.on(Event.PUBLISHED)

    def _member_stopped(self, failure: BaseException) -> None:
        if self._ended.done() or isinstance(failure, Stopped):
            return
        if not isinstance(failure, MemberFailed):
            stop = MemberFailed(f"{type(failure).__name__}: {failure}")
            stop.__cause__ = failure
            failure = stop
        if not isinstance(failure, MemberRemoved):  # removal is no failure; the CLI reports it
            logger.critical("member failed and is stopping", exc_info=failure)
        elif self._has_seen_its_removal():
            failure = MemberLeft(str(failure))
        self._ended.set_exception(failure)
