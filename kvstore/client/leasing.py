"""Schedules lease renewals and decides when a lease is lost. No I/O; `now` is monotonic time."""

import inspect
from collections.abc import Callable

from kvstore.base.clock import Clock
from kvstore.base.errors import LeaseNotFound

RENEWALS_PER_TTL = 3
RETRY_S = 0.5
LOST_EARLY_S = 0.05
"""A loss is announced this long before the deadline, because timers fire late."""


def new_lease_id() -> int:
    """Return a random, positive lease ID."""
    from kvstore.base.entropy import SystemEntropy  # noqa: PLC0415 - slow to load

    return SystemEntropy().bits(63) or 1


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

    def __init__(self, lease_id: int, clock: Clock) -> None:
        self._lease_id = lease_id
        self._clock = clock
        self._renewal = Renewal(0, granted_at=clock.monotonic())
        self._callbacks: dict[object, Callable[[], object]] = {}
        """The thread that removes a callback calls it, so it is never called twice."""
        self._was_announced = False

    @property
    def lease_id(self) -> int:
        """The ID of the lease.

        Raises:
            RuntimeError: the lease has not been entered, so it has no ID yet.
        """
        if not self._lease_id:
            raise RuntimeError(
                "the lease has not been granted yet: use `with client.lease(ttl) as lease`, "
                "or client.grant(ttl) for a lease that is not kept alive"
            )
        return self._lease_id

    def on_lost(self, callback: Callable[[], object]) -> Callable[[], None]:
        """Have `callback` called once if the lease is lost; immediately if that has happened.

        It runs in the background thread or task, so it should not block. If the lease runs out, it
        is called before another client can see that. It is not called when the block ends.

        Returns:
            A function that unregisters the callback.

        Raises:
            TypeError: `callback` is not a plain function.
        """
        if inspect.iscoroutinefunction(callback) or not callable(callback):
            raise TypeError("on_lost takes a plain function, such as event.set or task.cancel")
        token = object()
        self._callbacks[token] = callback
        if self._was_announced:
            self._call(token)

        def unregister() -> None:
            self._callbacks.pop(token, None)

        return unregister

    def _announce_loss(self) -> None:
        self._was_announced = True
        for token in [*self._callbacks]:
            self._call(token)

    def _call(self, token: object) -> None:
        callback = self._callbacks.pop(token, None)
        try:
            if callback is not None:
                callback()
        except Exception:  # the other callbacks still have to run
            import logging  # noqa: PLC0415 - slow to load

            logging.getLogger("kvstore.client").exception("an on_lost callback failed")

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
