"""Counts gRPC and gateway calls, and logs slow ones."""

import logging

from kvstore.base.clock import Clock
from kvstore.wire.grpc.tallies import SlowCalls, Tallies

logger = logging.getLogger(__name__)


def rpc_tallies(clock: Clock, *, measures_all: bool = False, slow_s: float = 0.0) -> Tallies:
    """Return the RPC counters of one server.

    With `measures_all`, the latency of every call is recorded. Unary calls that take longer than
    `slow_s` are logged, unless that is 0.
    """
    return Tallies(
        clock=clock.monotonic if measures_all or slow_s else None,
        slow=SlowCalls(slow_s, _log_slow) if slow_s else None,
    )


def _log_slow(path: str, seconds: float, client: str) -> None:
    """Log a slow request, with etcd's message and fields."""
    logger.warning(
        "request stats",
        extra={
            "response type": path,
            "time spent": f"{seconds * 1000:.3f}ms",
            "remote": client,
        },
    )
