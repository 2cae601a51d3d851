"""Errors of the test harness, as opposed to errors of the store under test."""

from kvstore.base.errors import KvstoreError


class MemberDidNotStart(KvstoreError):
    """A member exited or was not ready in time; the message includes the tail of its log."""


class FaultUnavailable(KvstoreError):
    """The machine, the server or the cluster does not support a fault; the message says why."""
