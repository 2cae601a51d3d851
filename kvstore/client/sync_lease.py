# Generated from async_lease.py by tools/generate_sync_client.py; do not edit.
"""A lease that the blocking client keeps alive in the background."""

import contextlib
import os
from types import TracebackType
from typing import Self

from kvstore.base.errors import (
    LeaseExists,
    RpcError,
)
from kvstore.client import calls
from kvstore.client.compatibility import warn_caller
from kvstore.client.errors import ClientClosed
from kvstore.client.leasing import LOST_EARLY_S, BaseLease, Renewal, new_lease_id
from kvstore.client.sync_connection import Connection
from kvstore.client.sync_runtime import (
    Background,
    Signal,
    current_caller,
    finish,
    monotonic,
)
from kvstore.client.values import GrantedLease


class Lease(BaseLease):
    """A lease that is kept alive for the duration of a `with` block.

    It expires if the cluster is unreachable for longer than its TTL. That does not interrupt the
    block: register `on_lost`, or use `wait_lost`, `is_lost` or `check`.
    """

    def __init__(
        self, connection: Connection, ttl_s: int, *, lease_id: int, timeout_s: float
    ) -> None:
        super().__init__(lease_id, connection.clock)
        self._connection = connection
        self._ttl_s = ttl_s
        self._timeout_s = timeout_s
        self._has_ended = Signal()
        self._keeper: Background | None = None
        self._owner = 0
        """The process that is inside the block; 0 outside of it."""
        self._left: tuple[object, float] | None = None
        """Who left the block, and until when the lease would have lasted."""

    def __enter__(self) -> Self:
        """Grant the lease and start renewing it.

        Raises:
            RuntimeError: the lease has already been entered.
        """
        if self._keeper is not None:
            raise RuntimeError("a lease can be entered only once: call client.lease() again")
        self._grant(self._lease_id)
        return self

    def _grant(self, lease_id: int) -> None:
        granted_at = self._clock.monotonic()
        granted = grant(self._connection, self._ttl_s, lease_id, self._timeout_s)
        self._lease_id = granted.lease_id
        self._renewal = Renewal(granted.ttl_s, granted_at=granted_at)
        self._owner = os.getpid()
        if self._renewal.wait_s(self._clock.monotonic()) == 0.0:
            self._renew_after_slow_grant()
        self._start_keeper()

    def _start_keeper(self) -> None:
        self._keeper = Background(self._keep_alive, name="kvstore-lease")
        self._keeper.start()

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        """Revoke the lease, deleting its keys. If that fails, the lease is left to expire.

        In a forked child it does nothing, because the lease is still the parent's.
        """
        if self._owner == os.getpid():
            self._owner = 0
            self._left = current_caller(), self._clock.monotonic() + self.remaining_s
            finish(self._release)

    def check(self) -> None:
        """Check that the lease is still alive, without contacting the server.

        Right after the block, its own thread or task only gets a warning if the lease lasted to
        the end. Any other might go on working under a revoked lease, so it gets the error.

        Raises:
            LeaseNotFound: `is_lost` is true.
        """
        left = self._left
        if left is not None and left[0] is current_caller() and self._clock.monotonic() < left[1]:
            warn_caller(RuntimeWarning("the lease was revoked after its block: check it inside"))
        else:
            super().check()

    def wait_lost(self, timeout_s: float | None = None) -> bool:
        """Wait until the lease is lost or its block has ended. Return False on a timeout."""
        deadline = monotonic() + (float("inf") if timeout_s is None else timeout_s)
        while not self.is_lost and (left_s := deadline - monotonic()) > 0:
            # A forked child has nothing that would set the signal.
            self._has_ended.wait(min(left_s, self.remaining_s))
        return self.is_lost

    def _renew_after_slow_grant(self) -> None:
        """Count the TTL anew, or a grant that waited out an election would start out as lost."""
        call = calls.keep_alive(self.lease_id)
        sent_at = self._clock.monotonic()
        try:
            ttl_s = call.decode(self._connection.exchange(call, self._timeout_s))
        except RpcError:
            return  # the first estimate still holds, and the renewals will try again
        except BaseException:
            finish(self._release)
            raise
        self._renewal = Renewal(ttl_s, granted_at=sent_at)

    def _release(self) -> None:
        if self._keeper is not None:
            self._keeper.cancel()
        self._renewal.is_lost = True
        self._has_ended.set()
        revoke_or_leave(self._connection, self.lease_id, self._timeout_s)
        if self._keeper is not None:
            self._keeper.stop()

    def _keep_alive(self) -> None:
        assert self._keeper is not None
        stopping, renewal, now = self._keeper.stopping, self._renewal, self._clock.monotonic
        try:
            # No wait outlasts the lease, so a loss is announced in time even if a renewal hangs.
            while (left_s := self.remaining_s - LOST_EARLY_S) > 0:
                if (wait_s := renewal.wait_s(now())) == 0.0:
                    self._renew(min(left_s, renewal.attempt_timeout_s, self._timeout_s))
                elif stopping.wait(min(wait_s, left_s)):
                    return
        except ClientClosed:
            pass  # it cannot be renewed any more
        finally:
            renewal.is_lost = True
            self._has_ended.set()
            if not stopping.is_set():
                self._announce_loss()

    def _renew(self, timeout_s: float) -> None:
        call = calls.keep_alive(self.lease_id)
        sent_at = self._clock.monotonic()
        try:
            reply = self._connection.exchange(call, timeout_s)
        except RpcError:
            self._renewal.failed(sent_at)
        else:
            if not self.is_lost:  # a loss that the holder may have seen is final
                self._renewal.renewed(call.decode(reply), sent_at=sent_at)


def grant(connection: Connection, ttl_s: int, lease_id: int, timeout_s: float) -> GrantedLease:
    """Grant a lease. If `lease_id` is 0, resolve an unknown outcome and undo a canceled grant.

    Both are possible because the ID is then chosen here, so a lease that has it is ours.
    """
    if lease_id:
        call = calls.grant(ttl_s, lease_id=lease_id)
        return call.decode(connection.exchange(call, timeout_s))
    lease_id = new_lease_id()
    call = calls.idempotent(calls.grant(ttl_s, lease_id=lease_id))
    try:
        with contextlib.suppress(LeaseExists):  # from a retry
            return call.decode(connection.exchange(call, timeout_s))
        renewal = calls.keep_alive(lease_id)
        return GrantedLease(lease_id, renewal.decode(connection.exchange(renewal, timeout_s)))
    except Exception:
        raise  # refused, or the cluster is down: a lease that has no keys just expires
    except BaseException:
        short_s = min(timeout_s, connection.timing.connect_timeout_s)
        finish(lambda: revoke_or_leave(connection, lease_id, short_s))
        raise


def revoke_or_leave(connection: Connection, lease_id: int, timeout_s: float) -> None:
    """Revoke a lease, with retries. If that fails, as on a full disk, let it expire.

    An error from this cleanup would be taken for the outcome of the work done under the lease.
    """
    with contextlib.suppress(RpcError, ClientClosed):
        connection.exchange(calls.idempotent(calls.revoke(lease_id)), timeout_s)
