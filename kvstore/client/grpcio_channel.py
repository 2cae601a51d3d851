"""The blocking transport over grpcio.

grpcio's streams cannot be read with a timeout, so each has a thread that receives for it. Every
thread that waits in grpcio polls, and a few hundred of them starve the process. So only a limited
number of calls use grpcio at a time, and the rest go over a `SocketChannel`.
"""

import ctypes
import math
import queue
import threading
from collections.abc import Iterator
from functools import partial
from typing import Any

import grpc

from kvstore.base.errors import Code
from kvstore.client.endpoints import Endpoint, Metadata, Timing, Tls
from kvstore.client.errors import CANCELED, CLOSED, FORKED
from kvstore.client.http2_calls import Responses, Status
from kvstore.client.socket_channel import SocketChannel
from kvstore.client.sync_channel import Channel, Stream, notify
from kvstore.client.sync_runtime import monotonic

_CALLS_MAX = 32
_CLOSING_S_MAX = 2.0
_TIMEOUT_S_MAX = 1e9
"""grpcio treats a much larger timeout as expired."""
_UNREAD_MESSAGES_MAX = 16
_SAME_DEADLINE_S = 0.005


class GrpcioChannel(Channel):
    """A channel to one endpoint."""

    def __init__(self, endpoint: Endpoint, tls: Tls, timing: Timing) -> None:
        options = _channel_options(timing, tls)
        if endpoint.is_tls:
            credentials = grpc.ssl_channel_credentials(tls.ca, tls.key, tls.certificate)
            self._channel = grpc.secure_channel(endpoint.target, credentials, options)
        else:
            self._channel = grpc.insecure_channel(endpoint.target, options)
        self._streams: set[_Stream] = set()
        """The calls in progress."""
        self._open_overflow = partial(SocketChannel, endpoint, tls, timing)
        self._overflow: dict[None, SocketChannel] = {}
        """At most one entry. A dict, because `setdefault` is atomic."""

    def stream(
        self, path: str, *, timeout_s: float | None = None, metadata: Metadata = ()
    ) -> Stream:
        """See `Channel`."""
        if len(self._streams) < _CALLS_MAX:
            return _Stream(self._channel, self._streams, path, timeout_s, metadata)
        overflow = self._overflow.get(None) or self._overflow.setdefault(
            None, self._open_overflow()
        )
        return overflow.stream(path, timeout_s=timeout_s, metadata=metadata)

    def stream_at_once(self, path: str, metadata: Metadata) -> Stream:
        """See `Channel`. grpcio connects in the background."""
        return _Stream(self._channel, self._streams, path, None, metadata)

    def fail_calls(self, path: str, text: str) -> None:
        """See `Channel`."""
        for stream in self._streams.copy():
            if stream.path == path:
                stream.abort(Status(Code.UNAVAILABLE, text))
        if (overflow := self._overflow.get(None)) is not None:
            overflow.fail_calls(path, text)

    def close(self) -> None:
        """See `Channel`."""
        # Closing a channel hangs if a signal interrupted grpcio while it started a call.
        closing = threading.Thread(target=self._close, daemon=True)
        closing.start()
        if (overflow := self._overflow.get(None)) is not None:
            overflow.close()
        closing.join(_CLOSING_S_MAX)

    def _close(self) -> None:
        for stream in self._streams.copy():
            stream.abort(Status(Code.CANCELLED, CLOSED))
        self._channel.close()

    def abandon(self) -> None:
        """See `Channel`."""
        streams = self._streams.copy()
        # Their finalizers would cancel the parent's calls, so they must not run even at exit.
        ctypes.pythonapi.Py_IncRef(ctypes.py_object((self._channel, streams)))
        for stream in streams:
            stream.disown()
        if (overflow := self._overflow.get(None)) is not None:
            overflow.abandon()


class _Stream(Stream):
    def __init__(
        self,
        channel: grpc.Channel,
        in_progress: "set[_Stream]",
        path: str,
        timeout_s: float | None,
        metadata: Metadata,
    ) -> None:
        super().__init__(Responses(), queue.SimpleQueue())
        self.path = path
        self._channel = channel
        self._in_progress = in_progress
        in_progress.add(self)
        self._deadline = None if timeout_s is None else monotonic() + timeout_s
        self._metadata = metadata
        self._requests: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        self._room: queue.SimpleQueue[None] = queue.SimpleQueue()
        self._is_started = False
        self._rpc: grpc.RpcContext | grpc.Future[bytes] | None = None

    @property
    def silent_s(self) -> float:
        """Unknown, because grpcio does not report what a connection receives."""
        return math.inf

    def send(self, message: bytes, *, is_last: bool = False) -> None:
        self._requests.put(message)
        if is_last:
            self._requests.put(None)
        if not self._is_started and not self.call.is_unary:
            self._start(None)

    def wait(self, *, for_end: bool, timeout_s: float | None = None) -> bool:
        if not self._is_started and self.call.is_unary:
            self._start(timeout_s)
        return super().wait(for_end=for_end, timeout_s=timeout_s)

    def cancel(self) -> None:
        self.abort(Status(Code.CANCELLED, CANCELED))

    def abort(self, status: Status) -> None:
        """End the call with `status`, unless it has ended."""
        if self.call.end is None:
            self._end(status)
            if self._rpc is not None:
                self._rpc.cancel()

    def disown(self) -> None:
        """End the call in a forked child, without touching grpcio."""
        self.call.end = Status(Code.UNAVAILABLE, FORKED)

    def _make_room(self) -> None:
        notify(self._room)

    def _start(self, wait_s: float | None) -> None:
        self._is_started = True
        if self.call.end is not None:
            return
        channel: Any = self._channel  # its stubs have no types for calls of raw bytes
        left_s = math.inf if self._deadline is None else max(self._deadline - monotonic(), 0.001)
        timeout_s = None if left_s > _TIMEOUT_S_MAX else left_s
        options: dict[str, Any] = {"timeout": timeout_s, "metadata": self._metadata}
        try:
            if not self.call.is_unary:
                requests = iter(self._requests.get, None)
                self._rpc = responses = channel.stream_stream(self.path)(requests, **options)
                receive = partial(self._receive, responses)
                threading.Thread(target=receive, name="kvstore-stream", daemon=True).start()
            elif wait_s is None or wait_s >= left_s - _SAME_DEADLINE_S:
                # The caller waits to the end, which saves the thread that a future needs.
                reply = channel.unary_unary(self.path)(self._requests.get(), **options)
                self._receive(iter([reply]))
            else:
                method = channel.unary_unary(self.path)
                self._rpc = future = method.future(self._requests.get(), **options)
                future.add_done_callback(lambda done: self._receive(_result_of(done)))
        except grpc.RpcError as failure:
            self._end(_status_of(failure))
        except ValueError as failure:  # the channel is closed, or the metadata is invalid
            self._end(Status(Code.CANCELLED, str(failure)))
        if self.call.end is not None and self._rpc is not None:
            self._rpc.cancel()  # `abort` came too early to do it

    def _receive(self, responses: Iterator[bytes]) -> None:
        call = self.call
        try:
            for message in responses:
                call.messages.append(message)
                notify(self._changes)
                while len(call.messages) >= _UNREAD_MESSAGES_MAX and not call.is_in_parts:
                    if call.end is not None:
                        return
                    self._room.get()
        except grpc.RpcError as failure:
            self._end(_status_of(failure))
        else:
            self._end(Status(Code.OK, ""))

    def _end(self, status: Status) -> None:
        self.call.end = self.call.end or status
        self._in_progress.discard(self)
        self._requests.put(None)  # stops grpcio's request-consuming thread
        notify(self._room)
        notify(self._changes)


def _result_of(future: "grpc.Future[bytes]") -> Iterator[bytes]:
    if not future.cancelled():
        yield future.result()


def _status_of(failure: grpc.RpcError) -> Status:
    assert isinstance(failure, grpc.Call), "grpcio's errors always carry a status"
    number, _ = failure.code().value
    return Status(Code(number), failure.details() or "")


def _channel_options(timing: Timing, tls: Tls) -> list[tuple[str, int | str]]:
    """Return grpcio's channel arguments."""
    options: list[tuple[str, int | str]] = [
        ("grpc.max_receive_message_length", -1),
        ("grpc.max_send_message_length", -1),
        ("grpc.keepalive_time_ms", int(timing.keepalive_time_s * 1000)),
        ("grpc.keepalive_timeout_ms", int(timing.keepalive_timeout_s * 1000)),
        # Newer versions ignore the option above, and wait for a minute unless this one is set.
        ("grpc.http2.ping_timeout_ms", int(timing.keepalive_timeout_s * 1000)),
        ("grpc.http2.max_pings_without_data", 0),
        ("grpc.initial_reconnect_backoff_ms", 100),
        # grpc-core also uses the minimum backoff as the timeout of a connection attempt.
        ("grpc.min_reconnect_backoff_ms", int(timing.connect_timeout_s * 1000)),
        ("grpc.max_reconnect_backoff_ms", 2000),
        # Ignore proxy environment variables: endpoints are often on this host.
        ("grpc.enable_http_proxy", 0),
    ]
    if tls.server_name is not None:
        options.append(("grpc.ssl_target_name_override", tls.server_name))
    return options
