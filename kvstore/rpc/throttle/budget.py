"""What one limited user may still use of this member, and its requests that wait for more."""

from collections import deque
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Final, NamedTuple

from kvstore.base.clock import Clock
from kvstore.base.errors import RateLimited, RpcError
from kvstore.base.limits import KIB, MIB
from kvstore.member.interfaces import Scheduler
from kvstore.rpc.steps import Failed, run_step

WAIT_S_MAX: Final = 3.0
"""Below the 5 s after which most clients give up, so that they learn the cause."""
HELD_BYTES_MAX: Final = 16 * MIB
HELD_OVERHEAD_BYTES: Final = 2 * KIB
"""What a waiting request costs besides its message."""
REQUEST_MS: Final = 10
"""The loop time that comes with each request of a limit: 5 requests/s are also 5% of the loop."""
_CREDIT_MS: Final = 250.0
"""A request may seem costly only because the process was descheduled."""
_TIME_DEBT_S_MAX: Final = 60
"""Refused requests take time too, so a flood's debt would otherwise grow without end."""
_RELEASES_PER_STEP: Final = 64
_TIMER_S_MIN: Final = 0.001


class Waiter(NamedTuple):
    """A request or a stream that waits for the budget."""

    proceed: Callable[[], None]
    """Takes what it needs from the budget."""
    failed: Failed
    is_patient: bool = False
    """Whether it waits for any length of time, instead of failing."""


class _Bucket:
    """A token bucket for one second of its rate, which may be overdrawn. Rate 0 has no limit."""

    def __init__(self, rate: int) -> None:
        self.rate = rate
        self.tokens = float(rate)

    def add(self, tokens: float) -> None:
        if self.rate:
            self.tokens = min(self.tokens + tokens, float(self.rate))

    def seconds_until(self, tokens: float) -> float:
        return max(tokens - self.tokens, 0.0) / self.rate if self.rate else 0.0


class Budget:
    """Admits requests in the order of their arrival.

    A request is admitted while no bytes or time are owed, whatever it costs, and later ones wait
    for the debt. So no request is too large for a limit.
    """

    def __init__(self, clock: Clock, scheduler: Scheduler) -> None:
        """The budget is unlimited until `set_rates`."""
        self._monotonic = clock.monotonic
        self._scheduler = scheduler
        self._requests = _Bucket(0)
        self._bytes = _Bucket(0)
        self._time_ms = _Bucket(0)
        self._refilled_at = clock.monotonic()
        self._waiting: deque[tuple[float, Waiter]] = deque()
        """With their deadlines."""
        self._overdue: deque[Waiter] = deque()
        """The patient waiters whose deadlines have passed."""
        self._held_bytes = 0
        self._wakes_at = inf

    def set_rates(self, requests_per_s: int, bytes_per_s: int) -> None:
        """Apply a limit. If it differs from the last, debts are forgiven."""
        if (requests_per_s, bytes_per_s) != (self._requests.rate, self._bytes.rate):
            self._requests, self._bytes = _Bucket(requests_per_s), _Bucket(bytes_per_s)
            self._time_ms = _Bucket(requests_per_s * REQUEST_MS)
            self._schedule()

    @property
    def has_waiters(self) -> bool:
        """Whether anything waits."""
        return len(self._waiting) + len(self._overdue) > 0

    @property
    def is_available(self) -> bool:
        """Whether a new request may proceed now."""
        return not self.has_waiters and self._delay_s() == 0

    @property
    def is_exhausted(self) -> bool:
        """Whether its debts outlast the wait of a new request."""
        return self._delay_s() > WAIT_S_MAX

    @property
    def owed_bytes(self) -> int:
        """How far the bytes are overdrawn."""
        self._refill()
        return max(-int(self._bytes.tokens), 0)

    def take(self, requests: int, size_bytes: int) -> None:
        """Charge requests and bytes."""
        self._refill()
        self._requests.add(-requests)
        self._bytes.add(-size_bytes)

    def spend(self, seconds: float) -> None:
        """Charge measured time."""
        self._refill()
        bucket = self._time_ms
        bucket.add(-1000 * seconds)
        bucket.tokens = max(bucket.tokens, -_CREDIT_MS - _TIME_DEBT_S_MAX * bucket.rate)

    def take_advance(self, expected_bytes: Callable[[], int | None]) -> int:
        """Charge the expected size of a response, and return it for `settle`.

        Otherwise any number of large ranges would be admitted before the first is charged. An
        unknown size costs the whole bucket, so that two such requests run at a time.
        """
        if not self._bytes.rate:
            return 0
        expected = expected_bytes()
        advance = self._bytes.rate if expected is None else expected
        self.take(0, advance)
        return advance

    def settle(self, advance: int, size_bytes: int) -> None:
        """Charge a response, less the advance that was taken for it."""
        self.take(0, size_bytes - advance)
        self._schedule()

    def hold(self, size_bytes: int) -> None:
        """Account for the memory of a request that has to wait, until `drop`.

        Raises:
            RateLimited: the user's waiting requests take too much.
        """
        if self.is_full():
            raise RateLimited
        self._held_bytes += size_bytes + HELD_OVERHEAD_BYTES

    def make_room(self) -> None:
        """Let the oldest waiters proceed, free of charge, until `hold` refuses nothing."""
        while self.is_full():
            waiter = self._pop()
            run_step(waiter.proceed, waiter.failed)
            self._requests.tokens = max(self._requests.tokens, 0.0)

    def drop(self, size_bytes: int) -> None:
        """Undo `hold`."""
        self._held_bytes -= size_bytes + HELD_OVERHEAD_BYTES

    def wait(self, waiter: Waiter) -> None:
        """Queue a waiter. It proceeds or fails in a later loop iteration."""
        self._waiting.append((self._monotonic() + WAIT_S_MAX, waiter))
        self._schedule()

    def fail_waiters(self, error: RpcError) -> None:
        """Fail everything that waits."""
        while self.has_waiters:
            self._pop().failed(error)

    def is_full(self) -> bool:
        """Whether `hold` would refuse."""
        # A stream that has closed leaves its waiter behind.
        return self._held_bytes + len(self._overdue) * HELD_OVERHEAD_BYTES >= HELD_BYTES_MAX

    def _refill(self) -> None:
        now = self._monotonic()
        elapsed_s, self._refilled_at = now - self._refilled_at, now
        self._requests.add(elapsed_s * self._requests.rate)
        self._bytes.add(elapsed_s * self._bytes.rate)
        self._time_ms.add(elapsed_s * self._time_ms.rate)

    def _delay_s(self) -> float:
        self._refill()
        debt_s = max(self._bytes.seconds_until(0.0), self._time_ms.seconds_until(-_CREDIT_MS))
        return max(self._requests.seconds_until(1.0), debt_s)

    def _pop(self) -> Waiter:
        return self._overdue.popleft() if self._overdue else self._waiting.popleft()[1]

    def _schedule(self) -> None:
        if not self.has_waiters:
            return
        now, delay_s = self._monotonic(), min(self._delay_s(), WAIT_S_MAX)
        if self._waiting:
            delay_s = min(delay_s, self._waiting[0][0] - now)
        wakes_at = now + delay_s
        # A timer cannot be canceled, so one that is replaced finds another time here.
        if wakes_at < self._wakes_at - _TIMER_S_MIN:
            self._wakes_at = wakes_at
            if delay_s <= 0:
                self._scheduler.soon(partial(self._wake, wakes_at))
            else:
                self._scheduler.later(max(delay_s, _TIMER_S_MIN), partial(self._wake, wakes_at))

    def _wake(self, wakes_at: float) -> None:
        if wakes_at != self._wakes_at:
            return
        for _ in range(_RELEASES_PER_STEP):
            if self.has_waiters and self._delay_s() == 0:
                waiter = self._pop()
                run_step(waiter.proceed, waiter.failed)
            elif self._waiting and self._waiting[0][0] <= self._monotonic():
                _, waiter = self._waiting.popleft()
                if waiter.is_patient:
                    self._overdue.append(waiter)
                else:
                    waiter.failed(RateLimited())
            else:
                break
        self._wakes_at = inf
        self._schedule()
