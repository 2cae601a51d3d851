"""A blocking transport without grpcio that opens one connection per call.

It is meant for short-lived processes: importing grpcio takes longer than a whole kvstorectl
command.
"""

import os
import socket
import threading
from contextlib import closing
from typing import TypeVar

from google.protobuf.message import Message

from kvstore.base.errors import Code, ProtocolError
from kvstore.client.calls import Call
from kvstore.client.endpoints import Endpoint, Metadata
from kvstore.client.errors import AttemptFailed
from kvstore.client.http2_calls import Http2Calls, request_fields
from kvstore.client.sync_base_connection import BaseConnection

Reply = TypeVar("Reply", bound=Message)
Result = TypeVar("Result")

_CHUNK_BYTES = 1 << 18

LAST_ERROR = "last error: "
"""Precedes the cause in the error message of a call that was never sent."""


class DirectConnection(BaseConnection):
    """Supports unary calls, and streaming calls up to their first response."""

    def pause(self, seconds: float) -> None:
        """Sleep before the next attempt."""
        threading.Event().wait(seconds)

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
        deadline = self.clock.monotonic() + timeout_s
        with closing(self._connect(endpoint, timeout_s)) as stream:
            exchange = Http2Calls()
            fields = request_fields(call.method, endpoint, timeout_s, metadata)
            rpc = exchange.call(fields, _no_op)
            rpc.send(call.request.SerializeToString(), is_last=not call.is_stream)
            parts = bytearray()
            try:
                while rpc.end is None and not (call.is_stream and rpc.messages):
                    stream.settimeout(max(deadline - self.clock.monotonic(), 0.001))
                    stream.sendall(exchange.data_to_send())
                    data = stream.recv(_CHUNK_BYTES)
                    if not data:
                        raise ConnectionError("the server closed the connection")
                    exchange.receive_data(data)
                    # Concatenated protobuf messages decode as one merged message.
                    while call.is_in_parts and rpc.messages:
                        parts += rpc.take()
                if call.is_in_parts and rpc.end == (Code.OK, ""):
                    return call.reply_type.FromString(bytes(parts))
                return call.reply_type.FromString(rpc.reply())
            except TimeoutError:
                raise AttemptFailed(Code.DEADLINE_EXCEEDED, "Deadline Exceeded") from None
            except (OSError, ProtocolError) as error:
                message = str(error) if rpc.number else connect_error_text(endpoint, error)
                raise AttemptFailed(Code.UNAVAILABLE, message) from error

    def _connect(self, endpoint: Endpoint, timeout_s: float) -> socket.socket:
        timeout_s = min(timeout_s, self.timing.connect_timeout_s)
        try:
            stream = _open_socket(endpoint, timeout_s)
            if not endpoint.is_tls:
                return stream
            from kvstore.client.tls_context import tls_context  # noqa: PLC0415 - slow to load

            name = (self._tls.server_name or "").encode() or host_of(endpoint)
            return tls_context(self._tls).wrap_socket(stream, server_hostname=name)
        except OSError as error:
            raise AttemptFailed(Code.UNAVAILABLE, connect_error_text(endpoint, error)) from error


def _open_socket(endpoint: Endpoint, timeout_s: float) -> socket.socket:
    if endpoint.target.startswith("unix:"):
        stream = socket.socket(socket.AF_UNIX)
        stream.settimeout(timeout_s)
        stream.connect(endpoint.target.removeprefix("unix:"))
        return stream
    address = (host_of(endpoint), port_of(endpoint))
    stream = socket.create_connection(address, timeout_s)  # type: ignore[arg-type]  # or bytes
    stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return stream


def host_of(endpoint: Endpoint) -> bytes:
    """Return the host as bytes, because a `str` makes `socket` import the slow IDNA codec."""
    host = endpoint.target.rpartition(":")[0].strip("[]")
    return host.encode("ascii" if host.isascii() else "idna")


def port_of(endpoint: Endpoint) -> int:
    """Return the endpoint's port.

    Raises:
        OSError: the endpoint has no port.
    """
    port = endpoint.target.rpartition(":")[2]
    if not port.isdecimal():
        raise OSError(f"{endpoint.name}: no port")
    return int(port)


def _no_op() -> None:
    """Ignore the notification: a blocking reader checks for messages after each read."""


def connect_error_text(endpoint: Endpoint, error: Exception) -> str:
    """Return grpcio's message for a call that was never sent, with the cause worded as in Go."""
    if isinstance(error, TimeoutError):
        reason = "i/o timeout"
    elif isinstance(error, OSError) and error.strerror == os.strerror(error.errno or 0):
        reason = f"connect: {error.strerror.lower()}"
    else:
        reason = str(error)
    return f"failed to connect to all addresses; {LAST_ERROR}dial tcp {endpoint.target}: {reason}"
