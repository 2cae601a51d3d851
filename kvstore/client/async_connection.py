"""The connections of an asyncio client: one channel per endpoint."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from typing import TypeVar

from google.protobuf.message import Message

from kvstore.base.clock import Clock
from kvstore.base.errors import Code
from kvstore.client import calls
from kvstore.client.async_channel import AsyncChannel
from kvstore.client.calls import Call
from kvstore.client.endpoints import (
    Attempts,
    Credentials,
    Endpoint,
    Identity,
    Metadata,
    Timing,
    Tls,
)
from kvstore.client.errors import Unanswered, authentication_is_off, error_of
from kvstore.wire.pb import rpc_pb2

SNAPSHOT_METHOD = "/etcdserverpb.Maintenance/Snapshot"
Reply = TypeVar("Reply", bound=Message)
Result = TypeVar("Result")


class AsyncConnection(Identity):
    """One channel per endpoint, the choice between them, and the token. Of one event loop."""

    def __init__(
        self,
        endpoints: Sequence[str],
        *,
        tls: Tls | None,
        credentials: Credentials,
        timing: Timing,
        clock: Clock,
    ) -> None:
        super().__init__(endpoints, tls=tls, credentials=credentials, timing=timing, clock=clock)
        self._logging_in = asyncio.Lock()
        self._channels: dict[Endpoint, AsyncChannel] = {}

    async def exchange(self, call: Call[Reply, Result], timeout_s: float) -> Reply:
        """Carry one call to its reply, over as many endpoints as it takes.

        Raises:
            RpcError: see `kvstore.client.errors`.
        """
        now = self.clock.monotonic
        attempts = Attempts(call.effect, self.rotation, now=now(), timeout_s=timeout_s)
        while True:
            try:
                return await self._attempt(call, attempts)
            except Unanswered as failure:
                await self.pause(attempts.failed(failure.code, failure.text, now=now()))

    async def _attempt(self, call: Call[Reply, Result], attempts: Attempts) -> Reply:
        if attempts.needs_token:
            attempts.needs_token = False
            self.forget_token(attempts.metadata)
        attempts.metadata = await self.metadata(attempts.endpoint, attempts.extra_metadata)
        remaining_s = attempts.remaining_s(self.clock.monotonic())
        metadata = attempts.metadata + attempts.extra_metadata
        return await self.send(call, attempts.endpoint, remaining_s, metadata)

    async def send(
        self,
        call: Call[Reply, Result],
        endpoint: Endpoint,
        timeout_s: float,
        metadata: Metadata = (),
    ) -> Reply:
        """Send `call` once, to `endpoint`.

        Raises:
            Unanswered: it has another status than OK.
        """
        reply = await self.channel(endpoint).unary(
            call.method,
            call.request.SerializeToString(),
            timeout_s=timeout_s,
            metadata=metadata,
            is_stream=call.is_stream,
        )
        return call.reply_type.FromString(reply)

    async def metadata(self, endpoint: Endpoint, for_login: Metadata = ()) -> Metadata:
        """Return what identifies us; logs in first if it must, in `timing.timeout_s` at most.

        Raises:
            Unanswered: that was refused, or failed.
        """
        if self._credentials is None or self._token:
            return self._token
        # One login serves all waiting calls: checking a password takes servers long, on purpose.
        began = self.clock.monotonic()
        is_alone = False
        with contextlib.suppress(TimeoutError):
            is_alone = await asyncio.wait_for(self._logging_in.acquire(), self.timing.timeout_s)
        left_s = self.timing.timeout_s - (self.clock.monotonic() - began)
        try:
            return self._token or await self._log_in(endpoint, max(left_s, 0.001), for_login)
        finally:
            if is_alone:
                self._logging_in.release()

    async def _log_in(self, endpoint: Endpoint, timeout_s: float, metadata: Metadata) -> Metadata:
        assert self._credentials is not None
        call = calls.authenticate(*self._credentials)
        try:
            token = call.decode(await self.send(call, endpoint, timeout_s, metadata))
        except Unanswered as failure:
            if not authentication_is_off(failure.text):
                raise
            return ()
        self._token = (("token", token),)
        return self._token

    async def snapshot(self) -> AsyncIterator[rpc_pb2.SnapshotResponse]:
        """Yield the messages of a backup from one endpoint; there is no other try.

        Raises:
            RpcError: it ended too early.
        """
        endpoint = self.rotation.current
        try:
            metadata = await self.metadata(endpoint)
            stream = await self.channel(endpoint).stream(SNAPSHOT_METHOD, metadata=metadata)
        except Unanswered as failure:
            raise error_of(failure.code, failure.text, is_write=False) from failure
        try:
            stream.send(rpc_pb2.SnapshotRequest().SerializeToString(), is_last=True)
            while True:
                yield rpc_pb2.SnapshotResponse.FromString(await stream.read())
        except Unanswered as end:
            if end.code is not Code.OK:
                raise error_of(end.code, end.text, is_write=False) from end
        finally:
            stream.cancel()

    def channel(self, endpoint: Endpoint) -> AsyncChannel:
        """Return the channel to `endpoint`; connects when it is first used."""
        if endpoint not in self._channels:
            self._channels[endpoint] = AsyncChannel(endpoint, self._tls, self.timing)
        return self._channels[endpoint]

    async def pause(self, seconds: float) -> None:
        """Let others run, for this long."""
        await asyncio.sleep(seconds)

    async def close(self) -> None:
        """Close every channel; calls in progress end as cancelled."""
        while self._channels:
            _, channel = self._channels.popitem()
            channel.close()
