"""Chooses between the blocking client's two transports.

Not generated, unlike most `sync_` modules: edit this file.

`grpcio_channel` is the default. `socket_channel` serves where grpcio cannot: in a forked child,
under gevent or eventlet, for TLS without verification, for very many calls at once, and in commands
that end sooner than grpcio is imported.
"""

import sys

from kvstore.base import system_calls
from kvstore.client.channel_interface import Channel, Stream
from kvstore.client.endpoints import Endpoint, Timing, Tls
from kvstore.client.greenlets import are_threads_green

__all__ = ["Channel", "Stream", "open_channel"]


class _Process:
    has_inherited_grpcio = False
    """Whether grpcio was loaded before a fork. Its threads and locks may not have survived."""


def _after_fork() -> None:
    _Process.has_inherited_grpcio = "grpc" in sys.modules


system_calls.after_fork(_after_fork)


def open_channel(endpoint: Endpoint, tls: Tls, timing: Timing, *, use_grpcio: bool) -> Channel:
    """Return a channel of the transport that suits the endpoint and the process."""
    can_run_grpcio = not (_Process.has_inherited_grpcio or are_threads_green())
    if use_grpcio and can_run_grpcio and (tls.verifies or not endpoint.is_tls):
        from kvstore.client.grpcio_channel import GrpcioChannel  # noqa: PLC0415 - slow to load

        return GrpcioChannel(endpoint, tls, timing)
    from kvstore.client.socket_channel import SocketChannel  # noqa: PLC0415 - often not needed

    return SocketChannel(endpoint, tls, timing)
