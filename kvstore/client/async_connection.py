"""The asyncio client's connections: one channel per endpoint."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from typing import TypeVar

from google.protobuf.message import Message

from kvstore.base.clock import Clock
from kvstore.base.errors import Code
from kvstore.client.async_base_connection import AsyncBaseConnection
from kvstore.client.async_channel import AsyncChannel
from kvstore.client.calls import Call
from kvstore.client.endpoints import (
    Credentials,
    Endpoint,
    Metadata,
    Timing,
    Tls,
)
from kvstore.client.errors import AttemptFailed, error_of
from kvstore.wire.pb import rpc_pb2

SNAPSHOT_METHOD = "/etcdserverpb.Maintenance/Snapshot"
Reply = TypeVar("Reply", bound=Message)
Result = TypeVar("Result")


class AsyncConnection(AsyncBaseConnection):
    """Sends calls over one `AsyncChannel` per endpoint. Bound to one event loop."""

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
        self._channels: dict[Endpoint, AsyncChannel] = {}

    async def send(
        self,
        call: Call[Reply, Result],
        endpoint: Endpoint,
        timeout_s: float,
        metadata: Metadata = (),
    ) -> Reply:
        """Send `call` to `endpoint` once.

        Raises:
            AttemptFailed: the status is not OK.
        """
        reply = await self.channel(endpoint).unary(
            call.method,
            call.request.SerializeToString(),
            timeout_s=timeout_s,
            metadata=metadata,
            is_stream=call.is_stream,
        )
        return call.reply_type.FromString(reply)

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

    def channel(self, endpoint: Endpoint) -> AsyncChannel:
        """Return the channel to `endpoint`, which connects on first use."""
        if endpoint not in self._channels:
            self._channels[endpoint] = AsyncChannel(endpoint, self._tls, self.timing)
        return self._channels[endpoint]

    async def pause(self, seconds: float) -> None:
        """Sleep before the next attempt."""
        await asyncio.sleep(seconds)

    async def close(self) -> None:
        """Close all channels, canceling the calls in progress."""
        while self._channels:
            _, channel = self._channels.popitem()
            channel.close()
