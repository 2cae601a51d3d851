"""The blocking client's connections: one grpcio channel per endpoint."""

import threading
from collections.abc import Iterator, Sequence
from typing import TypeVar

import grpc
from google.protobuf.message import Message

from kvstore.base.clock import Clock
from kvstore.base.errors import Code
from kvstore.client.calls import Call
from kvstore.client.endpoints import Credentials, Endpoint, Metadata, Timing, Tls
from kvstore.client.errors import AttemptFailed, error_of
from kvstore.client.sync_base_connection import BaseConnection
from kvstore.client.unverified import UnverifiedRelay
from kvstore.wire.pb import rpc_pb2

Reply = TypeVar("Reply", bound=Message)
Result = TypeVar("Result")
_CLOSING_MAX_S = 2.0


class Connection(BaseConnection):
    """Sends calls over one grpcio channel per endpoint. Thread-safe."""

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
        self._channels: dict[Endpoint, grpc.Channel] = {}
        self._relays: list[UnverifiedRelay] = []
        self._lock = threading.Lock()
        self._closed = threading.Event()

    def send(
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
        try:
            return self._send(call, endpoint, timeout_s, metadata)
        except (grpc.RpcError, StreamEnded) as failure:
            raise AttemptFailed(*status_of(failure)) from failure

    def _send(
        self, call: Call[Reply, Result], endpoint: Endpoint, timeout_s: float, metadata: Metadata
    ) -> Reply:
        channel = self.channel(endpoint)
        if not call.is_stream:
            method = channel.unary_unary(
                call.method, type(call.request).SerializeToString, call.reply_type.FromString
            )
            return method(call.request, timeout=timeout_s, metadata=metadata)
        stream = channel.stream_stream(
            call.method, type(call.request).SerializeToString, call.reply_type.FromString
        )(iter([call.request]), timeout=timeout_s, metadata=metadata)
        try:
            return next(stream)
        except StopIteration:
            raise StreamEnded from None
        finally:
            stream.cancel()

    def snapshot(self) -> Iterator[rpc_pb2.SnapshotResponse]:
        """Stream a snapshot from the current endpoint, without retries.

        Raises:
            RpcError: the stream failed before the snapshot was complete.
        """
        endpoint = self.rotation.current
        stream = self.channel(endpoint).unary_stream(
            "/etcdserverpb.Maintenance/Snapshot",
            rpc_pb2.SnapshotRequest.SerializeToString,
            rpc_pb2.SnapshotResponse.FromString,
        )
        try:
            yield from stream(rpc_pb2.SnapshotRequest(), metadata=self.metadata(endpoint))
        except grpc.RpcError as failure:
            raise error_of(*status_of(failure), is_write=False) from failure
        except AttemptFailed as failure:
            raise error_of(failure.code, failure.text, is_write=False) from failure

    def channel(self, endpoint: Endpoint) -> grpc.Channel:
        """Return the channel to `endpoint`, which connects on first use."""
        with self._lock:
            if endpoint not in self._channels:
                options = _channel_options(self.timing, self._tls)
                dialed = self._dial_target(endpoint)
                self._channels[endpoint] = (
                    grpc.secure_channel(dialed.target, _channel_credentials(self._tls), options)
                    if dialed.is_tls
                    else grpc.insecure_channel(dialed.target, options)
                )
            return self._channels[endpoint]

    def _dial_target(self, endpoint: Endpoint) -> Endpoint:
        """Return the endpoint for grpcio to dial: a local relay if TLS verification is off."""
        if not endpoint.is_tls or self._tls.verifies:
            return endpoint
        relay = UnverifiedRelay(endpoint, self._tls)
        self._relays.append(relay)
        return relay.endpoint

    def pause(self, seconds: float) -> None:
        """Sleep before the next attempt, waking early if the client is closed."""
        self._closed.wait(seconds)

    def close(self) -> None:
        """Close all channels, canceling the calls in progress."""
        self._closed.set()
        with self._lock:
            # Closing a channel hangs if a signal interrupted grpcio while it started a call.
            closing = threading.Thread(target=_close, args=[*self._channels.values()], daemon=True)
            closing.start()
            closing.join(_CLOSING_MAX_S)
            self._channels.clear()
            for relay in self._relays:
                relay.close()
            self._relays.clear()


def _close(*channels: grpc.Channel) -> None:
    for channel in channels:
        channel.close()


def _channel_options(timing: Timing, tls: Tls) -> list[tuple[str, int | str]]:
    """Return grpcio's channel arguments."""
    options: list[tuple[str, int | str]] = [
        ("grpc.max_receive_message_length", -1),
        ("grpc.max_send_message_length", -1),
        ("grpc.keepalive_time_ms", int(timing.keepalive_time_s * 1000)),
        ("grpc.keepalive_timeout_ms", int(timing.keepalive_timeout_s * 1000)),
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


def _channel_credentials(tls: Tls) -> grpc.ChannelCredentials:
    return grpc.ssl_channel_credentials(tls.ca, tls.key, tls.certificate)


class StreamEnded(Exception):
    """The server closed a stream with status OK while a response was expected."""


def status_of(failure: grpc.RpcError | StreamEnded) -> tuple[Code, str]:
    """Return the status code and message of a failure. grpcio's errors always carry a status."""
    if isinstance(failure, StreamEnded):
        return Code.UNAVAILABLE, "the server ended the stream"
    assert isinstance(failure, grpc.Call)
    number, _ = failure.code().value
    return Code(number), failure.details() or ""
