"""The asyncio client's connections: one channel per endpoint, and the probes of their health."""

import contextlib
import weakref
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass, replace
from typing import TypeVar

from google.protobuf.message import Message

from kvstore.base import system_calls
from kvstore.base.clock import Clock
from kvstore.base.errors import Code, RpcError
from kvstore.client import calls
from kvstore.client.async_base_connection import AsyncBaseConnection
from kvstore.client.async_channel import AsyncChannel, AsyncStream, open_channel
from kvstore.client.async_runtime import AsyncBackground, AsyncMutex, AsyncSignal, monotonic
from kvstore.client.calls import REQUIRE_LEADER, WATCH_METHOD, Call, Effect
from kvstore.client.endpoints import Credentials, Endpoint, Metadata, Timing, Tls
from kvstore.client.errors import DEADLINE_EXCEEDED, AttemptFailed, ClientClosed, error_of
from kvstore.client.liveness import PROBE_METHOD, Health, health_of, probe_after_s
from kvstore.client.request_ids import RequestIds
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.request_id import TICKET_METHOD

SNAPSHOT_METHOD = "/etcdserverpb.Maintenance/Snapshot"
CHECK_INTERVAL_S = 0.1
"""How often an overdue call checks its member's health, and its other copies."""
Reply = TypeVar("Reply", bound=Message)
Result = TypeVar("Result")


@dataclass(slots=True)
class _Probe:
    stream: AsyncStream
    sent_at: float
    was_silent: bool = False


class AsyncConnection(AsyncBaseConnection):
    """Sends calls over one `AsyncChannel` per endpoint. Use it from one event loop only."""

    def __init__(  # noqa: PLR0913  # keyword-only options
        self,
        endpoints: Sequence[str],
        *,
        tls: Tls | None,
        credentials: Credentials,
        timing: Timing,
        clock: Clock,
        use_grpcio: bool = False,
    ) -> None:
        super().__init__(endpoints, tls=tls, credentials=credentials, timing=timing, clock=clock)
        self._use_grpcio = use_grpcio
        self._channels: dict[Endpoint, AsyncChannel] = {}
        self._probes: dict[Endpoint, _Probe] = {}
        """The probes that are pending or recent."""
        self._closed = AsyncSignal()
        self._follower: dict[None, AsyncBackground] = {}
        """At most one entry. A dict, because `setdefault` is atomic."""
        self._replacement: dict[None, AsyncConnection] = {}
        self._new_replacement: Callable[[], AsyncConnection] = lambda: AsyncConnection(
            endpoints,
            tls=tls,
            credentials=credentials,
            timing=replace(timing, member_list_interval_s=None),  # it may never be closed
            clock=clock,
            use_grpcio=use_grpcio,
        )
        _CONNECTIONS.add(self)

    # --- calls ---

    async def send(
        self,
        call: Call[Reply, Result],
        endpoint: Endpoint,
        timeout_s: float,
        metadata: Metadata = (),
    ) -> Reply:
        """Send `call` to `endpoint`. If that stalls, send a repeatable call to the others as well.

        Raises:
            AttemptFailed: the status is not OK.
        """
        deadline = monotonic() + timeout_s
        for probed in [*self._probes]:
            self._health(probed)  # the call that sent the probe may have ended before its verdict
        stream = await self._start(call, endpoint, timeout_s, metadata)
        try:
            wait_s = deadline - monotonic()
            if len(self.rotation.endpoints) > 1 and not call.endpoint:
                wait_s = min(wait_s, probe_after_s(self.timing))
            if await stream.wait(for_end=not call.is_stream, timeout_s=wait_s):
                reply = stream.call.reply()
                if call.method == TICKET_METHOD:
                    self._request_ids.issuer = endpoint
            else:
                call = replace(call, is_copy=True)
                reply = await self._overdue(call, {endpoint: stream}, deadline, metadata)
            return call.reply_type.FromString(reply)
        finally:
            stream.cancel()

    async def _start(
        self, call: Call[Reply, Result], endpoint: Endpoint, timeout_s: float, metadata: Metadata
    ) -> AsyncStream:
        channel = self.channel(endpoint)
        path = call.method
        if call.request_id:
            path = self._request_ids.path(path, endpoint, is_copy=call.is_copy)
        stream = await channel.stream(path, timeout_s=timeout_s, metadata=metadata)
        stream.call.is_unary = not (call.is_stream or call.is_in_parts)
        stream.call.is_in_parts = call.is_in_parts
        stream.send(call.request_id + call.request.SerializeToString(), is_last=not call.is_stream)
        return stream

    async def _overdue(
        self,
        call: Call[Reply, Result],
        copies: dict[Endpoint, AsyncStream],
        deadline: float,
        metadata: Metadata,
    ) -> bytes:
        """Return the first response to any copy of a call, adding one whenever all have stalled.

        No copy is given up, because a member that is busy with a long read also looks stalled.
        """
        (first,) = copies
        was_copied = False
        try:
            while (left_s := deadline - monotonic()) > 0:
                stalled = [self.is_stalled(copy, needs_leader=call.needs_leader) for copy in copies]
                other = self.rotation.current
                if all(stalled) and call.effect is not Effect.ONCE and other not in copies:
                    try:
                        copies[other] = await self._start(call, other, left_s, metadata)
                        was_copied = True
                        self.failed_attempts += 1
                    except (AttemptFailed, ClientClosed):  # the first copy decides the error
                        self.rotation.leave(other)
                wait_s = min(deadline - monotonic(), CHECK_INTERVAL_S)
                for endpoint, stream in reversed([*copies.items()]):
                    if await stream.wait(for_end=not call.is_stream, timeout_s=wait_s):
                        try:
                            return stream.call.reply()
                        except AttemptFailed as failure:
                            failure.was_sent_elsewhere = was_copied
                            if endpoint == first or failure.code is not Code.UNAVAILABLE:
                                raise
                            del copies[endpoint]
                            self.rotation.leave(endpoint)
                    wait_s = 0.0
            raise AttemptFailed(Code.DEADLINE_EXCEEDED, DEADLINE_EXCEEDED)
        finally:
            for stream in copies.values():
                stream.cancel()

    def is_stalled(self, endpoint: Endpoint, *, needs_leader: bool) -> bool:
        """Probe a member that is slow to respond, without waiting. If it is stalled, leave it."""
        if len(self.rotation.endpoints) == 1 or self.is_closed:
            return False
        health = self._health(endpoint)
        if health is None:
            stream = self.channel(endpoint).stream_nowait(PROBE_METHOD, (REQUIRE_LEADER,))
            if stream is not None:
                stream.send(b"", is_last=True)
                self._probes[endpoint] = _Probe(stream, monotonic())
        if health is Health.SILENT or (health is Health.LEADERLESS and needs_leader):
            self.rotation.leave(endpoint)
            return True
        return False

    def _health(self, endpoint: Endpoint) -> Health | None:
        """Return what the latest probe shows, if it is recent. Move a silent member's watches."""
        probe = self._probes.get(endpoint)
        if probe is None:
            return None
        end, age_s = probe.stream.call.end, monotonic() - probe.sent_at
        if end is not None and age_s > probe_after_s(self.timing):
            self._probes.pop(endpoint, None)
            return None
        health = health_of(end, age_s=age_s, silent_s=probe.stream.silent_s, timing=self.timing)
        if health is Health.SILENT and not probe.was_silent:
            probe.was_silent = True
            # A member that only lacks a leader ends its watches by itself.
            self.channel(endpoint).fail_calls(WATCH_METHOD, "the member does not respond")
        return health

    async def snapshot(self) -> AsyncIterator[rpc_pb2.SnapshotResponse]:
        """Stream a snapshot from the current endpoint, without retries.

        Raises:
            RpcError: the stream failed before the snapshot was complete.
        """
        endpoint = self.rotation.current
        try:
            metadata = await self.metadata(endpoint)
            stream = await self.channel(endpoint).stream(SNAPSHOT_METHOD, metadata=metadata)
        except AttemptFailed as failure:
            raise error_of(failure.code, failure.text, is_write=False) from failure
        try:
            stream.send(rpc_pb2.SnapshotRequest().SerializeToString(), is_last=True)
            while True:
                yield rpc_pb2.SnapshotResponse.FromString(await stream.read())
        except AttemptFailed as end:
            if end.code is not Code.OK:
                raise error_of(end.code, end.text, is_write=False) from end
        finally:
            stream.cancel()

    async def pause(self, seconds: float) -> None:
        """Sleep before the next attempt, waking early if the client is closed."""
        await self._closed.wait(seconds)

    # --- the member list ---

    async def sync_endpoints(self, timeout_s: float) -> None:
        """Take the endpoints from the cluster's member list."""
        call = calls.member_list(linearizable=True)
        self.rotation.follow(call.decode(await self.exchange(call, timeout_s)))

    async def _follow_members(self) -> None:
        closed = self._closed
        while not closed.is_set():
            # After a failure, the known endpoints remain until the next round.
            with contextlib.suppress(RpcError, ClientClosed):
                await self.sync_endpoints(self.timing.timeout_s)
            await closed.wait(self.timing.member_list_interval_s)

    # --- the channels ---

    @property
    def is_closed(self) -> bool:
        """Whether `close` has been called."""
        return self._closed.is_set()

    def channel(self, endpoint: Endpoint) -> AsyncChannel:
        """Return the channel to `endpoint`, which connects on first use.

        Raises:
            ClientClosed: the client is closed.
        """
        channel = self._channels.get(endpoint)
        if channel is None and not self.is_closed:
            channel = open_channel(endpoint, self._tls, self.timing, use_grpcio=self._use_grpcio)
            channel = self._channels.setdefault(endpoint, channel)
            if self.timing.member_list_interval_s is not None:
                follower = AsyncBackground(self._follow_members, name="kvstore-members")
                if self._follower.setdefault(None, follower) is follower:
                    follower.start()
        if channel is None or self.is_closed:
            raise ClientClosed
        return channel

    async def close(self) -> None:
        """Close all channels, canceling the calls in progress."""
        self._closed.set()
        channels, self._channels, self._probes = self._channels, {}, {}
        for channel in [*channels.values()]:
            channel.close()
        if (follower := self._follower.pop(None, None)) is not None:
            await follower.stop()
        if (replacement := self._replacement.pop(None, None)) is not None:
            await replacement.close()

    def replacement(self) -> "AsyncConnection":
        """Return the connection for calls after `close`, which the next `close` closes.

        This one stays closed, so that its watches, leases and calls in progress still end.
        """
        return self._replacement.get(None) or self._replacement.setdefault(
            None, self._new_replacement()
        )

    def reopen(self) -> None:
        """Allow calls again after `close`."""
        if self.is_closed:
            self._closed, self._login_lock = AsyncSignal(), AsyncMutex()
            self._ticket_request = {}

    def restart_in_child(self) -> None:
        """After a fork, leave the sockets and locks to the parent, and connect anew when needed."""
        for channel in self._channels.values():
            channel.abandon()
        self._channels, self._probes, self._follower = {}, {}, {}
        self._request_ids = RequestIds()
        if not self.is_closed:
            self._closed, self._login_lock = AsyncSignal(), AsyncMutex()
            self._ticket_request = {}


_CONNECTIONS: weakref.WeakSet[AsyncConnection] = weakref.WeakSet()


def _restart_all_in_child() -> None:
    for connection in _CONNECTIONS:
        connection.restart_in_child()


system_calls.after_fork(_restart_all_in_child)
