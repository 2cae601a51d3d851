"""A lease that is kept alive by a background thread."""

import contextlib
import threading
from types import TracebackType
from typing import Self

from kvstore.base.errors import LeaseNotFound, OutcomeUnknown, RpcError, Unavailable
from kvstore.client import calls
from kvstore.client.leasing import BaseLease, Renewal
from kvstore.client.sync_connection import Connection


class Lease(BaseLease):
    """A lease that is kept alive for the duration of a `with` block.

    It expires if the cluster is unreachable for longer than its TTL. Expiry does not interrupt the
    block: use `is_lost`, `remaining_s` or `check` before relying on the lease.
    """

    def __init__(
        self, connection: Connection, ttl_s: int, *, lease_id: int, timeout_s: float
    ) -> None:
        super().__init__(lease_id, Renewal(ttl_s, granted_at=0.0), connection.clock)
        self._connection = connection
        self._ttl_s = ttl_s
        self._timeout_s = timeout_s
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._keep_alive, daemon=True)

    def __enter__(self) -> Self:
        """Grant the lease and start renewing it."""
        call = calls.grant(self._ttl_s, lease_id=self.lease_id)
        granted_at = self._connection.clock.monotonic()
        granted = call.decode(self._connection.exchange(call, self._timeout_s))
        self.lease_id = granted.lease_id
        self._renewal = Renewal(granted.ttl_s, granted_at=granted_at)
        self._thread.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        """Revoke the lease, deleting its keys. If that fails, the lease is left to expire."""
        self._stop.set()
        self._thread.join()
        with contextlib.suppress(LeaseNotFound, Unavailable, OutcomeUnknown):
            self._connection.exchange(calls.revoke(self.lease_id), self._timeout_s)

    def _keep_alive(self) -> None:
        call = calls.keep_alive(self.lease_id)
        now = self._connection.clock.monotonic
        renewal = self._renewal
        while not self._stop.wait(renewal.wait_s(now())) and not renewal.is_lost:
            sent_at = now()
            try:
                reply = self._connection.exchange(call, renewal.attempt_timeout_s)
            except RpcError:
                renewal.failed(now())
            else:
                renewal.renewed(call.decode(reply), sent_at=sent_at)
