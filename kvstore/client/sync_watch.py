"""The blocking watch: I/O around the state in `watching`."""

import queue
import threading
from collections.abc import Iterator
from types import TracebackType
from typing import Protocol, Self

import grpc

from kvstore.base.errors import Code
from kvstore.client.endpoints import Reconnection
from kvstore.client.errors import AttemptFailed, Failed
from kvstore.client.keys import Keys
from kvstore.client.sync_connection import Connection, StreamEnded, status_of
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


class _Stream(Protocol):
    def __next__(self) -> rpc_pb2.WatchResponse: ...
    def cancel(self) -> bool: ...


_Requests = queue.SimpleQueue[rpc_pb2.WatchRequest | None]


class Watch:
    """An iterable stream of key changes. One thread iterates; any thread may close it.

    Entering and iterating can raise:
        Compacted: the revisions that the watch needs are gone (see `compact_revision`). Read the
            keys again, and watch from the revision after that read.
        WatchCanceled, RequestRefused: the server canceled or rejected the watch.
    """

    def __init__(
        self, connection: Connection, keys: Keys, options: WatchOptions, *, open_timeout_s: float
    ) -> None:
        self._connection = connection
        self._reconnection = Reconnection(connection.rotation, can_log_in=connection.can_log_in)
        self._progress = WatchProgress(keys, options, self._reconnection)
        self._unread = UnreadEvents()
        self._open_timeout_s = open_timeout_s
        self._is_closed = False
        self._requests: _Requests = queue.SimpleQueue()
        self._stream: _Stream | None = None

    def __enter__(self) -> Self:
        """Wait until the server has created the watch.

        Raises:
            Unavailable: no endpoint created it within the client's timeout.
        """
        self._open(self._connection.clock.monotonic() + self._open_timeout_s)
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        """Close the watch."""
        self.close()

    def close(self) -> None:
        """Cancel the watch. An iteration in another thread stops as well."""
        self._is_closed = True
        self._drop()

    def request_progress(self) -> None:
        """Request a progress notification, which `batches` yields as a batch without events."""
        self._requests.put(PROGRESS_REQUEST)

    def __iter__(self) -> Iterator[Event]:
        """Yield events as they arrive. After a `break`, the next loop resumes at the next event."""
        for batch in self.batches():
            yield from self._unread.events(batch)

    def batches(self) -> Iterator[WatchBatch]:
        """Yield batches of whole revisions, and progress notifications as empty batches.

        If a loop over events stopped in the middle of a batch, the rest of it comes first.
        """
        while not self._is_closed:
            if (rest := self._unread.take()) is not None:
                yield rest
                continue
            if self._stream is None:
                self._open(None)
                continue
            try:
                batch = self._receive(self._stream)
            except AttemptFailed as failure:
                self._lost(failure.code, failure.text, None)
                continue
            if batch is not None:
                yield batch

    def _open(self, deadline: float | None) -> None:
        while not self._is_closed:
            try:
                stream = self._start()
                timer = threading.Timer(self._open_timeout_s, stream.cancel)
                timer.start()
                try:
                    self._receive(stream)
                finally:
                    timer.cancel()
            except AttemptFailed as failure:  # from the login, the stream or the watch
                self._lost(failure.code, failure.text, deadline)
            if self._progress.is_created:
                return

    def _receive(self, stream: _Stream) -> WatchBatch | None:
        """Read one response and return the batch that it completes, if any.

        Raises:
            AttemptFailed: the stream has to be reopened.
        """
        try:
            response = next(stream)
        except StopIteration:
            raise AttemptFailed(*status_of(StreamEnded())) from None
        except grpc.RpcError as failure:
            raise AttemptFailed(*status_of(failure)) from failure
        return self._progress.receive(response)

    def _start(self) -> _Stream:
        if self._reconnection.needs_token:
            self._reconnection.needs_token = False
            self._connection.forget_token(self._reconnection.metadata)
        endpoint = self._reconnection.endpoint
        metadata = self._reconnection.metadata = self._connection.metadata(endpoint)
        self._requests = queue.SimpleQueue()
        self._requests.put(self._progress.create_request())
        self._stream = self._connection.channel(endpoint).stream_stream(
            WATCH_METHOD,
            rpc_pb2.WatchRequest.SerializeToString,
            rpc_pb2.WatchResponse.FromString,
        )(
            iter(self._requests.get, None),
            metadata=(REQUIRE_LEADER, *metadata),
        )
        return self._stream

    def _lost(self, code: Code, text: str, deadline: float | None) -> None:
        """Back off before reopening the stream, or raise if the failure is final."""
        self._drop()
        if self._is_closed:
            return
        pause_s = self._reconnection.failed(code, text)
        if deadline is not None and self._connection.clock.monotonic() + pause_s >= deadline:
            raise Failed(code, text)
        self._connection.pause(pause_s)

    def _drop(self) -> None:
        stream, self._stream = self._stream, None
        self._requests.put(None)  # stops grpcio's request-consuming thread
        if stream is not None:
            stream.cancel()
