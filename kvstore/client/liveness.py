"""Decides when a member that has not responded should be left. No I/O.

A slow response alone proves nothing, since a large read may take long. So the client checks:

- A call that is overdue sends a probe, a cheap request that requires a leader. That finds a frozen
  or partitioned member within `Timing.connect_timeout_s`.
- A connection with only idle watches is pinged, as rarely as etcd's ping policy demands.
"""

from enum import Enum

from kvstore.client.endpoints import Timing
from kvstore.client.errors import has_no_leader
from kvstore.client.http2_calls import Http2Calls, Status

PROBE_METHOD = "/etcdserverpb.Cluster/MemberList"
"""With an empty request, a member responds from memory. A refusal shows that it is alive, too."""


class Health(Enum):
    """What a probe has shown so far."""

    PRESUMED_HEALTHY = 1
    LEADERLESS = 2
    SILENT = 3


def probe_after_s(timing: Timing) -> float:
    """Return how long a call waits before its member is probed; also the probes' interval."""
    return timing.connect_timeout_s / 4


def health_of(end: Status | None, *, age_s: float, silent_s: float, timing: Timing) -> Health:
    """Assess a probe by its status, its age, and the time since the member last sent anything."""
    if end is not None:
        return Health.LEADERLESS if has_no_leader(end.text) else Health.PRESUMED_HEALTHY
    is_silent = min(age_s, silent_s) >= timing.connect_timeout_s / 2
    return Health.SILENT if is_silent else Health.PRESUMED_HEALTHY


class Keepalive:
    """Pings a silent connection that has calls in progress."""

    def __init__(self, calls: Http2Calls, timing: Timing, *, now: float) -> None:
        self.received_at = now
        """When the server last sent anything. The transport updates it."""
        self._calls = calls
        self._timing = timing
        self._pinged_at: float | None = None

    def check(self, now: float) -> float:
        """Queue a ping if one is due, and return the seconds until the next check.

        Raises:
            TimeoutError: the last ping was not acknowledged.
        """
        timing = self._timing
        if self._pinged_at is not None and self.received_at <= self._pinged_at:
            left_s = self._pinged_at + timing.keepalive_timeout_s - now
            if left_s <= 0:
                raise TimeoutError("keepalive watchdog timeout")
            return left_s
        left_s = self.received_at + timing.keepalive_time_s - now
        if left_s > 0:
            return left_s
        if self._calls.is_idle:
            return timing.keepalive_time_s
        self._calls.ping()
        self._pinged_at = now
        return min(timing.keepalive_timeout_s, timing.keepalive_time_s)
