"""Limits how long a client that has stopped reading can keep a view of the keyspace open."""

from typing import Final

from kvstore.base.errors import Code, RequestRefused
from kvstore.member import Member

STALL_CHECK_INTERVAL_S: Final = 10.0


class ClientStalled(RequestRefused):
    """The client has stopped reading its response."""

    code = Code.DEADLINE_EXCEEDED
    message = "the client stopped reading the response for too long; retry the request"


class StallDetector:
    """Distinguishes a client that has stopped reading from one that reads slowly.

    An open view prevents LMDB from reusing freed pages, so it must not stay open indefinitely.
    """

    def __init__(self, member: Member) -> None:
        self._clock = member.clock
        self._timeout_s = member.config.limits.unread_response_timeout_s
        self._unsent_bytes = -1
        self._since = 0.0

    def has_timed_out(self, unsent_bytes: int) -> bool:
        """Whether `unsent_bytes` has not changed for too long; call it only while not sending."""
        now = self._clock.monotonic()
        if unsent_bytes != self._unsent_bytes:
            self._unsent_bytes, self._since = unsent_bytes, now
        return now - self._since >= self._timeout_s
