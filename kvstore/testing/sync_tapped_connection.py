# Generated from async_tapped_connection.py by tools/generate_sync_client.py; do not edit.
"""A connection of the blocking client that shows every stream to a tap."""

from dataclasses import replace
from typing import cast

from kvstore.client.calls import Call
from kvstore.client.endpoints import Endpoint, Metadata
from kvstore.client.sync_channel import Channel, Stream
from kvstore.client.sync_connection import Connection, Reply, Result
from kvstore.testing.taps import RequestTap, Taps, WatchTap
from kvstore.wire.request_id import id_of


class TappedConnection(Connection):
    """A view of another connection: it shares the channels, the token and all other state.

    So one connection can serve several recording clients, and calls that are not recorded.
    """

    __slots__ = ("_original", "_taps")

    def __init__(self, original: Connection, taps: Taps) -> None:
        self.__dict__ = original.__dict__
        self._original = original  # only the original is restarted after a fork
        self._taps = taps

    def channel(self, endpoint: Endpoint) -> Channel:
        """Return the shared channel, behind a proxy that taps new streams."""
        return cast("Channel", _Channel(super().channel(endpoint), self._taps, endpoint))

    def replacement(self) -> Connection:
        """Return a view of the original's replacement."""
        return TappedConnection(super().replacement(), self._taps)

    def _retry(self, call: Call[Reply, Result], began: float, timeout_s: float) -> Reply:
        """Record all copies of a write with a request ID as one operation, which they must be."""
        tap = self._taps.tap(call.method, (), "") if call.request_id else None
        if not isinstance(tap, RequestTap):
            return super()._retry(call, began, timeout_s)
        request = call.request.FromString(tap.sending(call.request.SerializeToString()))
        try:
            reply = super()._retry(replace(call, request=request), began, timeout_s)
        except BaseException as error:
            tap.raised(error)
            raise
        tap.returned(reply)
        return reply


class _Channel:
    def __init__(self, channel: Channel, taps: Taps, endpoint: Endpoint) -> None:
        self._channel = channel
        self._taps = taps
        self._endpoint = endpoint

    def __getattr__(self, name: str) -> object:
        return getattr(self._channel, name)

    def stream(
        self, path: str, *, timeout_s: float | None = None, metadata: Metadata = ()
    ) -> "Stream | _Stream":
        stream = self._channel.stream(path, timeout_s=timeout_s, metadata=metadata)
        tap = self._taps.tap(path, metadata, self._endpoint.name)
        return stream if tap is None else _Stream(stream, tap)


class _Stream:
    def __init__(self, stream: Stream, tap: RequestTap | WatchTap) -> None:
        self._stream = stream
        self._tap = tap

    def __getattr__(self, name: str) -> object:
        return getattr(self._stream, name)

    def send(self, message: bytes, *, is_last: bool = False) -> None:
        if not id_of(message):  # otherwise the connection records it
            message = self._tap.sending(message)
        self._stream.send(message, is_last=is_last)

    def wait(self, *, for_end: bool, timeout_s: float | None = None) -> bool:
        is_ready = self._stream.wait(for_end=for_end, timeout_s=timeout_s)
        if is_ready:
            self._tap.ready(self._stream.call)
        return is_ready

    def read(self) -> bytes:
        message = self._stream.read()
        self._tap.received(message)
        return message

    def cancel(self) -> None:
        self._stream.cancel()
        self._tap.canceled()
