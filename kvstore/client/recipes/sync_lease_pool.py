# Generated from async_lease_pool.py by tools/generate_sync_client.py; do not edit.
"""The leases that a client's short locks pass on to each other."""

import contextlib
import copy
import math
import os
import threading
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple, Self
from weakref import WeakKeyDictionary

from kvstore.client.leasing import Renewal
from kvstore.client.recipes.per_process import PerProcess
from kvstore.client.recipes.sync_wait_queue import GUARD_DELAY_S
from kvstore.client.sync_connection import Connection
from kvstore.client.sync_core import Cleanup, Core
from kvstore.client.sync_lease import Lease, revoke_or_leave
from kvstore.client.sync_runtime import Background, Signal, monotonic

IDLE_S: Final = 5.0
"""Locks that are further apart share no lease."""
_SPARES_MAX: Final = 64


class Spare(NamedTuple):
    """A lease without keys, which nobody renews."""

    lease_id: int
    ttl_s: int
    """As it was requested."""
    renewal: Renewal


class PooledLease(Lease):
    """A lease that can begin as a `Spare` instead of a grant, and end as one."""

    def adopt(self, spare: Spare) -> None:
        """Become `spare`. Entering then does nothing, and renewals wait for `keep_alive`."""
        self._lease_id, self._renewal, self._owner = spare.lease_id, spare.renewal, os.getpid()

    def __enter__(self) -> Self:
        return self if self._owner else super().__enter__()

    @property
    def is_due(self) -> bool:
        """Whether it should have been renewed by now."""
        return self._renewal.wait_s(self._clock.monotonic()) == 0.0

    def refresh(self, timeout_s: float) -> bool:
        """Renew the lease if that is due. Return whether it has as long as a renewed one."""
        if not self.is_due:
            return True
        before = self.remaining_s
        self._renew(timeout_s)
        return self.remaining_s > before

    def keep_alive(self) -> None:
        """Start the renewals of an adopted lease."""
        self._start_keeper()

    def replace(self) -> None:
        """Leave an adopted lease to expire, and grant another."""
        self._owner = 0
        self._grant(0)

    def detach(self) -> Spare:
        """End the block without revoking the lease."""
        spare = Spare(self._lease_id, self._ttl_s, self._renewal)
        self._owner = 0
        self._lease_id ^= 1  # later callers must see a revoked lease
        if self._keeper is not None:
            # The keeper marks its schedule as lost when it ends.
            spare = spare._replace(renewal=copy.copy(self._renewal))
            self._keeper.stop()
        return spare


class LeasePool:
    """The spare leases of one connection in one process, and one timer for all their holders.

    The timer runs from the first spare until no lock has been released for `IDLE_S`, and then
    revokes the spares. Before that it does no I/O, so that it is never late.
    """

    def __init__(self) -> None:
        self._lock = threading.RLock()  # never held across I/O; a signal handler may take a lock
        self._pid = os.getpid()
        self._spares: list[Spare] = []
        self._released_at = -math.inf
        self._postponed: dict[Callable[[], None], float] = {}
        """What to call, and when."""
        self._timer: Background | None = None
        self._wakeup: Signal | None = None
        """Exists while the timer waits for longer than `GUARD_DELAY_S`."""

    def take(self, ttl_s: int) -> Spare | None:
        """Remove and return the newest spare with that TTL, if there is one."""
        with self._lock:
            for spare in self._spares[::-1]:
                if spare.ttl_s == ttl_s:
                    with contextlib.suppress(ValueError):  # a signal handler has taken it
                        self._spares.remove(spare)
                        return spare
        return None

    def note_release(self) -> bool:
        """Return whether to keep the lease of a lock. An occasional lock leaves none behind."""
        before, self._released_at = self._released_at, monotonic()
        return self._released_at - before < IDLE_S and len(self._spares) < _SPARES_MAX

    def keep(self, spare: Spare, core: Core) -> None:
        """Keep a spare until it is taken, the client is idle, or it closes."""
        with self._lock:
            self._spares.append(spare)
            if self._timer is None or not self._timer.is_running:
                close = partial(self._close, core.connection)
                core.cleanups[close] = None
                self._timer = Background(partial(self._run, core, close), name="kvstore-locks")
                self._timer.start()

    def postpone(self, function: Callable[[], None]) -> bool:
        """Have `function` called in `GUARD_DELAY_S`. Return False if the timer has ended."""
        with self._lock:
            if self._timer is None or not self._timer.is_running:
                return False
            self._postponed[function] = monotonic() + GUARD_DELAY_S
            self._wake()
            return True

    def cancel(self, function: Callable[[], None]) -> None:
        """Undo `postpone`, unless the call has begun."""
        self._postponed.pop(function, None)

    def _revoke_spares(self, connection: Connection, timeout_s: float) -> None:
        """Revoke the spares. Those that take longer than the timeout are left to expire."""
        with self._lock:
            spares, self._spares = self._spares, []
        deadline = monotonic() + timeout_s
        for spare in spares:
            revoke_or_leave(connection, spare.lease_id, deadline - monotonic())

    def _run(self, core: Core, close: Cleanup) -> None:
        timer = self._timer
        try:
            while timer is not None and (wait := self._next_wait(timer)) is not None:
                signal, wait_s = wait
                signal.wait(wait_s)
                self._call_postponed(monotonic())
            if timer is not None and not timer.stopping.is_set():
                self._revoke_spares(core.connection, core.connection.timing.timeout_s)
        finally:
            core.cleanups.pop(close, None)

    def _next_wait(self, timer: Background) -> tuple[Signal, float] | None:
        with self._lock:
            if self._timer is not timer:
                return None
            now = monotonic()
            if times := [*self._postponed.values()]:
                return timer.stopping, min(times) - now
            if now < self._released_at + GUARD_DELAY_S:  # or each lock of a loop would wake it
                return timer.stopping, GUARD_DELAY_S
            if now >= self._released_at + IDLE_S:
                self._timer = None
                return None
            self._wakeup = Signal()
            return self._wakeup, self._released_at + IDLE_S - now

    def _wake(self) -> None:
        wakeup, self._wakeup = self._wakeup, None
        if wakeup is not None:
            wakeup.set()

    def _call_postponed(self, until: float) -> None:
        for function, at in self._postponed.copy().items():
            if at <= until and self._postponed.pop(function, None) is not None:
                function()

    def _close(self, connection: Connection, timeout_s: float) -> None:
        if self._pid != os.getpid():
            return
        with self._lock:
            timer, self._timer, self._released_at = self._timer, None, -math.inf
            if timer is not None:
                timer.cancel()
            self._wake()
        self._call_postponed(math.inf)
        self._revoke_spares(connection, timeout_s / 2)  # waiters need time to leave, too
        if timer is not None:
            timer.stop()


_pools: WeakKeyDictionary[Connection, PerProcess[LeasePool]] = WeakKeyDictionary()


def pool_of(connection: Connection) -> LeasePool:
    """Return the pool that a client shares with the results of `within` and `namespace`."""
    pools = _pools.get(connection) or _pools.setdefault(connection, PerProcess(LeasePool))
    return pools.get()
