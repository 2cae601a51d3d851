# Generated from async_tapped_connection.py by tools/generate_sync_client.py; do not edit.
"""A connection of the blocking client that shows every stream to a tap."""

from typing import cast

from kvstore.client.endpoints import Endpoint, Metadata
from kvstore.client.sync_channel import Channel, Stream
from kvstore.client.sync_connection import Connection
from kvstore.testing.taps import RequestTap, Taps, WatchTap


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
        self._stream.send(self._tap.sending(message), is_last=is_last)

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
