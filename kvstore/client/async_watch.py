"""The asyncio watch: I/O around the state in `watching`."""

import asyncio
from collections.abc import AsyncIterator
from types import TracebackType
from typing import Self

from kvstore.base.errors import Code
from kvstore.client.async_channel import AsyncStream
from kvstore.client.async_connection import AsyncConnection
from kvstore.client.endpoints import Reconnection
from kvstore.client.errors import AttemptFailed, Failed
from kvstore.client.keys import Keys
from kvstore.client.values import Event, WatchBatch
from kvstore.client.watching import (
    PROGRESS_REQUEST,
    REQUIRE_LEADER,
    WATCH_METHOD,
    UnreadEvents,
    WatchOptions,
    WatchProgress,
)
from kvstore.wire.pb import rpc_pb2


class AsyncWatch:
    """An iterable stream of key changes. One task iterates; any task may close it.

    Entering and iterating can raise:
        Compacted: the revisions that the watch needs are gone (see `compact_revision`). Read the
            keys again, and watch from the revision after that read.
        WatchCanceled, RequestRefused: the server canceled or rejected the watch.
    """

    def __init__(
        self,
        connection: AsyncConnection,
        keys: Keys,
        options: WatchOptions,
        *,
        open_timeout_s: float,
    ) -> None:
        self._connection = connection
        self._reconnection = Reconnection(connection.rotation, can_log_in=connection.can_log_in)
        self._progress = WatchProgress(keys, options, self._reconnection)
        self._unread = UnreadEvents()
        self._open_timeout_s = open_timeout_s
        self._is_closed = False
        self._stream: AsyncStream | None = None

    async def __aenter__(self) -> Self:
        """Wait until the server has created the watch.

        Raises:
            Unavailable: no endpoint created it within the client's timeout.
        """
        await self._open(self._connection.clock.monotonic() + self._open_timeout_s)
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        """Close the watch."""
        self.close()

    def close(self) -> None:
        """Cancel the watch. An iteration in another task stops as well."""
        self._is_closed = True
        self._drop()

    def request_progress(self) -> None:
        """Request a progress notification, which `batches` yields as a batch without events."""
        if self._stream is not None:
            self._stream.send(PROGRESS_REQUEST.SerializeToString())

    async def __aiter__(self) -> AsyncIterator[Event]:
        """Yield events as they arrive. After a `break`, the next loop resumes at the next event."""
        async for batch in self.batches():
            for event in self._unread.events(batch):
                yield event

    async def batches(self) -> AsyncIterator[WatchBatch]:
        """Yield batches of whole revisions, and progress notifications as empty batches.

        If a loop over events stopped in the middle of a batch, the rest of it comes first.
        """
        while not self._is_closed:
            if (rest := self._unread.take()) is not None:
                yield rest
                continue
            if self._stream is None:
                await self._open(None)
                continue
            try:
                batch = self._progress.receive(await self._receive(self._stream))
            except AttemptFailed as failure:
                await self._lost(failure.code, failure.text, deadline=None)
                continue
            if batch is not None:
                yield batch

    async def _open(self, deadline: float | None) -> None:
        while not self._is_closed:
            try:
                async with asyncio.timeout(self._open_timeout_s):
                    stream = await self._start()
                    self._progress.receive(await self._receive(stream))
            except AttemptFailed as failure:
                await self._lost(failure.code, failure.text, deadline=deadline)
            except TimeoutError:
                await self._lost(
                    Code.UNAVAILABLE, "timed out creating the watch", deadline=deadline
                )
            if self._progress.is_created:
                return

    async def _receive(self, stream: AsyncStream) -> rpc_pb2.WatchResponse:
        try:
            return rpc_pb2.WatchResponse.FromString(await stream.read())
        except AttemptFailed as end:
            if end.code is Code.OK:
                raise AttemptFailed(Code.UNAVAILABLE, "the server ended the stream") from None
            raise

    async def _start(self) -> AsyncStream:
        if self._reconnection.needs_token:
            self._reconnection.needs_token = False
            self._connection.forget_token(self._reconnection.metadata)
        endpoint = self._reconnection.endpoint
        metadata = self._reconnection.metadata = await self._connection.metadata(endpoint)
        stream = await self._connection.channel(endpoint).stream(
            WATCH_METHOD, metadata=(REQUIRE_LEADER, *metadata)
        )
        stream.send(self._progress.create_request().SerializeToString())
        self._stream = stream
        return stream

    async def _lost(self, code: Code, text: str, *, deadline: float | None) -> None:
        """Back off before reopening the stream, or raise if the failure is final."""
        self._drop()
        if self._is_closed:
            return
        pause_s = self._reconnection.failed(code, text)
        if deadline is not None and self._connection.clock.monotonic() + pause_s >= deadline:
            raise Failed(code, text)
        await self._connection.pause(pause_s)

    def _drop(self) -> None:
        stream, self._stream = self._stream, None
        if stream is not None:
            stream.cancel()
