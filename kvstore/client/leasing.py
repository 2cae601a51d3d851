"""Schedules lease renewals and decides when a lease is lost. No I/O; `now` is monotonic time."""

from kvstore.base.clock import Clock
from kvstore.base.errors import LeaseNotFound

RENEWALS_PER_TTL = 3
RETRY_S = 0.5


class Renewal:
    """A conservative estimate of when one lease expires, and the time of its next renewal.

    The TTL is counted from when a renewal was *sent*, which is before the server starts counting.
    """

    def __init__(self, ttl_s: int, *, granted_at: float) -> None:
        self.is_lost = False
        self._ttl_s = ttl_s
        self._deadline = granted_at + ttl_s
        self._next = granted_at + ttl_s / RENEWALS_PER_TTL

    def wait_s(self, now: float) -> float:
        """Return the seconds until the next renewal should be sent."""
        return max(self._next - now, 0.0)

    @property
    def attempt_timeout_s(self) -> float:
        """The timeout of one renewal, short enough to leave time for a retry."""
        return self._ttl_s / RENEWALS_PER_TTL

    def remaining_s(self, now: float) -> float:
        """Return a lower bound on the seconds until the lease expires, absent further renewals."""
        return 0.0 if self.is_lost else max(self._deadline - now, 0.0)

    def renewed(self, ttl_s: int, *, sent_at: float) -> None:
        """Record a keep-alive response. A TTL of 0 means that the lease no longer exists."""
        if ttl_s <= 0:
            self.is_lost = True
            return
        self._ttl_s = ttl_s
        self._deadline = sent_at + ttl_s
        self._next = sent_at + ttl_s / RENEWALS_PER_TTL

    def failed(self, now: float) -> None:
        """Schedule a retry, or mark the lease as lost if its TTL has run out."""
        self._next = now + RETRY_S
        if now >= self._deadline:
            self.is_lost = True


class BaseLease:
    """The state and accessors shared by `Lease` and `AsyncLease`."""

    def __init__(self, lease_id: int, renewal: Renewal, clock: Clock) -> None:
        self.lease_id = lease_id
        self._renewal = renewal
        self._clock = clock

    @property
    def is_lost(self) -> bool:
        """Whether the lease has, or may have, expired or been revoked."""
        return self.remaining_s == 0.0

    @property
    def remaining_s(self) -> float:
        """A lower bound on the seconds until the lease expires, absent further renewals."""
        return self._renewal.remaining_s(self._clock.monotonic())

    def check(self) -> None:
        """Check that the lease is still alive, without contacting the server.

        Raises:
            LeaseNotFound: `is_lost` is true.
        """
        if self.is_lost:
            raise LeaseNotFound
