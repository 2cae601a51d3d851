"""The blocking transport over grpcio.

One cannot wait in grpcio for less than a call's deadline, so a worker thread receives for the call.
Every thread that waits in grpcio polls, and a few hundred of them starve the process. So only a
limited number of calls use grpcio at a time, and the rest go over a `SocketChannel`.
"""

import contextlib
import ctypes
import math
import queue
import threading
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import grpc

from kvstore.base.errors import Code
from kvstore.client.channel_interface import Channel, Stream, notify
from kvstore.client.endpoints import Endpoint, Metadata, Timing, Tls
from kvstore.client.errors import CANCELED, CLOSED, FORKED, as_connect_failure
from kvstore.client.http2_calls import Responses, Status
from kvstore.client.socket_channel import SocketChannel
from kvstore.client.sync_runtime import monotonic
from kvstore.client.tls_context import CurrentTls
from kvstore.wire.grpc.metadata import OWN_USER_AGENT

_CALLS_MAX = 32
_CHECK_INTERVAL_S = 1.0
_CLOSING_S_MAX = 2.0
_IDLE_S_MAX = 1.0
_TIMEOUT_S_MAX = 1e9
"""grpcio treats a much larger timeout as expired."""
_UNREAD_MESSAGES_MAX = 16
_SAME_DEADLINE_S = 0.005


class GrpcioChannel(Channel):
    """A channel to one endpoint."""

    def __init__(self, endpoint: Endpoint, tls: Tls, timing: Timing) -> None:
        self._target = _Target(endpoint, tls, timing)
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
            return _Stream(self._target, self._streams, path, timeout_s, metadata)
        overflow = self._overflow.get(None) or self._overflow.setdefault(
            None, self._open_overflow()
        )
        return overflow.stream(path, timeout_s=timeout_s, metadata=metadata)

    def stream_nowait(self, path: str, metadata: Metadata) -> Stream:
        """See `Channel`. grpcio connects in the background."""
        return _Stream(self._target, self._streams, path, None, metadata)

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
        self._target.close()

    def abandon(self) -> None:
        """See `Channel`."""
        streams = self._streams.copy()
        # Their finalizers would cancel the parent's calls, so they must not run even at exit.
        ctypes.pythonapi.Py_IncRef(ctypes.py_object((self._target, streams)))
        for stream in streams:
            stream.disown()
        if (overflow := self._overflow.get(None)) is not None:
            overflow.abandon()


class _Target:
    """Provides grpcio's channel for new calls, and replaces it when it is outdated.

    A channel keeps its certificates for good, and waits up to two minutes before it looks up a
    missing name again. One that was replaced closes when its last call is freed.
    """

    def __init__(self, endpoint: Endpoint, tls: Tls, timing: Timing) -> None:
        self.is_unresolved = False
        self._endpoint = endpoint
        self._options = _channel_options(timing, tls)
        self._files = CurrentTls(tls)
        self._tls = tls
        self._channel = self._open()
        self._checked_at = -math.inf

    def channel(self) -> grpc.Channel:
        if (now := monotonic()) >= self._checked_at + _CHECK_INTERVAL_S:
            self._checked_at = now
            tls = self._files.settings() if self._endpoint.is_tls else self._tls
            if tls != self._tls or self.is_unresolved:
                self._tls, self.is_unresolved = tls, False
                self._channel = self._open()
        return self._channel

    def close(self) -> None:
        self._checked_at = math.inf
        self._channel.close()

    def _open(self) -> grpc.Channel:
        if not self._endpoint.is_tls:
            return grpc.insecure_channel(self._endpoint.target, self._options)
        tls = self._tls
        credentials = grpc.ssl_channel_credentials(tls.ca, tls.key, tls.certificate)
        return grpc.secure_channel(self._endpoint.target, credentials, self._options)


class _Stream(Stream):
    def __init__(
        self,
        target: _Target,
        in_progress: "set[_Stream]",
        path: str,
        timeout_s: float | None,
        metadata: Metadata,
    ) -> None:
        super().__init__(Responses(), queue.SimpleQueue())
        self.path = path
        self._target = target
        self._channel = target.channel()
        self._in_progress = in_progress
        in_progress.add(self)
        self._deadline = None if timeout_s is None else monotonic() + timeout_s
        self._metadata = metadata
        self._requests: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        self._reads: queue.SimpleQueue[None] = queue.SimpleQueue()
        """Wakes the worker, which pauses while too many messages are unread."""
        self._is_started = False
        self._rpc: grpc.RpcContext | None = None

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

    def _request_more(self) -> None:
        notify(self._reads)

    def _start(self, wait_s: float | None) -> None:
        self._is_started = True
        if self.call.end is not None:
            return
        left_s = math.inf if self._deadline is None else max(self._deadline - monotonic(), 0.001)
        timeout_s = None if left_s > _TIMEOUT_S_MAX else left_s
        receive = partial(self._receive, self._responses(timeout_s))
        if self.call.is_unary and (wait_s is None or wait_s >= left_s - _SAME_DEADLINE_S):
            receive()  # the caller has nothing else to do until the deadline
        else:
            _in_worker(receive)

    def _responses(self, timeout_s: float | None) -> Iterator[bytes]:
        channel: Any = self._channel  # its stubs have no types for calls of raw bytes
        options = {"timeout": timeout_s, "metadata": self._metadata}
        if self.call.is_unary:
            # This cannot be canceled. A future can, but grpcio would start a thread for each.
            yield channel.unary_unary(self.path)(self._requests.get(), **options)
            return
        rpc = channel.stream_stream(self.path)(iter(self._requests.get, None), **options)
        self._rpc = rpc
        if self.call.end is not None:
            rpc.cancel()  # `abort` came too early to do it
        yield from rpc

    def _receive(self, responses: Iterator[bytes]) -> None:
        call = self.call
        try:
            for message in responses:
                call.messages.append(message)
                notify(self._changes)
                while len(call.messages) >= _UNREAD_MESSAGES_MAX and not call.is_in_parts:
                    if call.end is not None:
                        return
                    self._reads.get()
        except grpc.RpcError as failure:
            code, text = _status_of(failure)
            if code is Code.UNAVAILABLE and (unresolved := as_connect_failure(text)):
                self._target.is_unresolved, text = True, unresolved
            self._end(Status(code, text))
        except ValueError as failure:  # the channel is closed, or the metadata is invalid
            self._end(Status(Code.CANCELLED, str(failure)))
        else:
            self._end(Status(Code.OK, ""))

    def _end(self, status: Status) -> None:
        self.call.end = self.call.end or status
        self._in_progress.discard(self)
        self._requests.put(None)  # stops grpcio's request-consuming thread
        notify(self._reads)
        notify(self._changes)


_Inbox = queue.SimpleQueue[Callable[[], None]]
_idle_workers: list[_Inbox] = []


def _in_worker(job: Callable[[], None]) -> None:
    """Run `job` in an idle thread, or a new one. A ThreadPoolExecutor would delay the exit."""
    try:
        inbox = _idle_workers.pop()
    except IndexError:
        inbox = _Inbox()
        threading.Thread(target=_work, args=[inbox], name="kvstore-grpcio", daemon=True).start()
    inbox.put(job)


def _work(inbox: _Inbox) -> None:
    while True:
        try:
            inbox.get(timeout=_IDLE_S_MAX)()
        except queue.Empty:
            with contextlib.suppress(ValueError):  # a job is on its way
                _idle_workers.remove(inbox)
                return
        else:
            _idle_workers.append(inbox)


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
        # So that no member declines a call with a GOAWAY: grpcio's error would not tell for
        # certain that a write was not executed.
        ("grpc.secondary_user_agent", OWN_USER_AGENT),
    ]
    if tls.server_name is not None:
        options.append(("grpc.ssl_target_name_override", tls.server_name))
    return options
