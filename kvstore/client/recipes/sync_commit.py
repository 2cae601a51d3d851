# Generated from async_commit.py by tools/generate_sync_client.py; do not edit.
"""Commits that are applied exactly once: the I/O around `markers`."""

import contextlib
from typing import Final

from kvstore.base.errors import (
    KvstoreError,
    LeaseNotFound,
    OutcomeUnknown,
    PermissionDenied,
    SpaceExceeded,
    TooManyRequests,
    Unavailable,
)
from kvstore.client.errors import Failed, WriteOutcomeUnknown
from kvstore.client.keys import Text, encoded
from kvstore.client.operations import Txn
from kvstore.client.recipes.markers import LEASE_TTL_S, Finding, Marker, MarkerLease
from kvstore.client.recipes.per_process import PerProcess
from kvstore.client.recipes.queueing import shown
from kvstore.client.recipes.sync_retries import TRANSIENT, Retries
from kvstore.client.sync_keyspace import Keyspace
from kvstore.client.sync_runtime import Mutex
from kvstore.client.values import TxnResult

_REVOKE_TIMEOUT_S: Final = 1.0


class MarkerLeases:
    """The marker lease of one client in one process."""

    def __init__(self) -> None:
        self._lease: MarkerLease | None = None
        self._granting = Mutex()

    def current(self, client: Keyspace) -> MarkerLease:
        """Return a lease with enough time left. Concurrent callers share one grant."""
        if not self._granting.acquire(client.timeout_s):
            raise Failed(Unavailable.code, "timed out waiting for a lease to be granted")
        try:
            now = client.clock.monotonic()
            if self._lease is None or not self._lease.is_usable(now):
                granted = client.grant(LEASE_TTL_S)
                self._lease = MarkerLease(granted.lease_id, granted_at=now)
            return self._lease
        finally:
            self._granting.release()

    def revoke(self, client: Keyspace) -> None:
        """Delete the current markers. If that takes long or fails, they are left to expire."""
        lease, self._lease = self._lease, None
        if lease is not None:
            with contextlib.suppress(KvstoreError):
                client.within(_REVOKE_TIMEOUT_S).revoke(lease.lease_id)


class Committer:
    """Sends transactions through `client`, with markers under `prefix`."""

    def __init__(self, client: Keyspace, leases: PerProcess[MarkerLeases], prefix: Text) -> None:
        self.client = client
        self._leases = leases
        self._prefix = encoded(prefix)

    def commit(self, txn: Txn, retries: Retries) -> int | None:
        """Apply `txn`, which has no failure branch, once. Return its revision.

        Returns None if a comparison failed. Then, and after any error but `OutcomeUnknown`, it was
        not applied and never will be. After a cancellation it is applied at most once.
        """
        while True:
            try:
                marker = self._take_marker()
            except (*TRANSIENT, LeaseNotFound) as error:
                retries.pause_after(error)
                continue
            try:
                finding = self._attempt(marker, txn, retries)
                if finding is Finding.APPLIED:
                    return marker.revision
            finally:
                marker.release()
            if finding is Finding.UNCHANGED:
                return None

    def send(self, txn: Txn, *, idempotent: bool = False) -> TxnResult:
        """Send `txn` without a marker."""
        return self.client.txn(txn.compare, txn.success, txn.failure, idempotent=idempotent)

    def _take_marker(self) -> Marker:
        lease = self._leases.get().current(self.client)
        marker = lease.take(self.client.key_prefix, self._prefix)
        try:
            if not marker.revision:
                marker.created(self.send(marker.creation(), idempotent=True))
        except BaseException as error:
            marker.release()
            if isinstance(error, LeaseNotFound):
                lease.is_gone = True
            if isinstance(error, PermissionDenied):
                raise PermissionDenied(
                    f"an exactly-once write keeps a marker key under "
                    f"{shown(self.client.key_prefix + self._prefix)}: grant the user readwrite "
                    "on that prefix, or pass markers= with a prefix that the user may write"
                ) from error
            raise
        return marker

    def _attempt(self, marker: Marker, txn: Txn, retries: Retries) -> Finding:
        """Send the commit once. FENCED and GONE mean that it may be sent again."""
        try:
            return marker.committed(self.send(marker.commit(txn)))
        except (Unavailable, TooManyRequests) as error:
            retries.pause_after(error)
        except OutcomeUnknown as error:
            if self._resolve(marker, retries) is Finding.APPLIED:
                return Finding.APPLIED
            retries.pause_after(error)
        except SpaceExceeded:
            # etcd applies the write that exceeds its quota, and then reports this error.
            if self._resolve(marker, retries, is_in_flight=False) is Finding.APPLIED:
                return Finding.APPLIED
            raise
        return Finding.FENCED

    def _resolve(self, marker: Marker, retries: Retries, *, is_in_flight: bool = True) -> Finding:
        """Find out whether the latest commit was applied. Tries once even if the time is up."""
        while True:
            try:
                if is_in_flight:
                    finding = marker.fenced(self.send(marker.fence(), idempotent=True))
                else:
                    finding = marker.read(self.client.get(marker.key))
            except KvstoreError as error:
                if isinstance(error, TRANSIENT) and retries.pause():
                    continue
                raise _unknown(f"its marker cannot be read: {error}") from error
            if finding is Finding.GONE:
                raise _unknown("its marker has expired or was deleted")
            return finding


def _unknown(reason: str) -> OutcomeUnknown:
    text = f"the write is applied at most once, but its outcome is unknown, because {reason}"
    return WriteOutcomeUnknown(OutcomeUnknown.code, text)
