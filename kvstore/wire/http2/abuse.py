"""Rate limits on frames and calls that cost the server more than the peer.

A flood of control frames closes the connection with ENHANCE_YOUR_CALM. A flood of canceled calls
does not, because a thousand calls may share a deadline, and the watches and locks on that
connection should survive. Instead, a client that keeps opening and resetting streams is throttled.
"""

PING_STRIKES_MAX = 2
PING_WITHOUT_STREAM_INTERVAL_S = 7200.0
"""As in grpc-go, pings without an open stream are strikes if less than two hours apart."""


class RateLimit:
    """Counts events in windows of one second."""

    __slots__ = ("_count", "_max", "_since")

    def __init__(self, per_second_max: int) -> None:
        self._max = per_second_max
        self._since = float("-inf")
        self._count = 0

    def is_exceeded(self, now: float) -> bool:
        """Count one event at `now`; return whether the limit is exceeded."""
        if now - self._since >= 1.0:
            self._since = now
            self._count = 0
        self._count += 1
        return self._count > self._max


class PingPolicy:
    """The keepalive enforcement policy of grpc-go (`handlePing` in http2_server.go).

    A ping that comes too soon is a strike. Sending a response clears the strikes, so the pings that
    estimate bandwidth while data is flowing are not penalized.
    """

    __slots__ = ("_interval_min_s", "_last_ping", "_strikes")

    def __init__(self, interval_min_s: float) -> None:
        self._interval_min_s = interval_min_s
        self._last_ping = float("-inf")
        self._strikes = 0

    def is_violated(self, now: float, *, has_streams: bool, has_responded: bool) -> bool:
        """Record a ping at `now`; return whether the connection must be closed.

        `has_responded` is whether HEADERS or DATA have been sent since the last ping.
        """
        since = now - self._last_ping
        self._last_ping = now
        if has_responded:
            self._strikes = 0
            return False
        interval_s = self._interval_min_s if has_streams else PING_WITHOUT_STREAM_INTERVAL_S
        if since < interval_s:
            self._strikes += 1
        return self._strikes > PING_STRIKES_MAX
