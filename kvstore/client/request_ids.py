"""Numbers a client's writes, so that it can send them again. No I/O.

A write occupies a slot until it returns, and the cluster keeps the outcome of the last write of
each slot. See docs/internals/request_ids.md.
"""

import itertools
import math
import os

from kvstore.client.endpoints import Endpoint
from kvstore.wire.request_id import ALIASES, SEQUENCE_AT, SLOT_AT, TAG, TICKET_BYTES

_TICKET_S = 30.0
"""A ticket is replaced at this age, long before the cluster is likely to find it too old."""
_SLOW_S = 0.1
_RETRY_S_MIN = 0.05
"""A new cluster has no tickets in its first moments, until its version has risen."""


def are_used() -> bool:
    """Whether writes get IDs. `kvstore.simulation` replaces this, to behave as with etcd."""
    return True


class RequestIds:
    """The ticket and the slots of one connection in one process. Threads need no lock for it."""

    def __init__(self) -> None:
        self.ticket = b""
        """Empty if the cluster has given none."""
        self.issuer: Endpoint | None = None
        """An endpoint that has answered the last request for a ticket, and so honors IDs."""
        self.renew_at = -math.inf
        self._retry_s = _RETRY_S_MIN
        self._waited_s = 0.0
        """How long the last request for a ticket took to fail."""
        self._client = b""
        self._slots = itertools.count()
        self._sequences = itertools.count()
        self._free: list[bytes] = []

    def renewed(
        self, ticket: bytes, now: float, *, is_supported: bool = True, waited_s: float = 0.0
    ) -> None:
        """Record the response to a request for a ticket. Without one, the old ticket stays."""
        if len(ticket) == TICKET_BYTES:
            self._client = self._client or os.urandom(8)
            self.ticket, self.renew_at, self._retry_s = ticket, now + _TICKET_S, _RETRY_S_MIN
        elif self.renew_at <= now:  # concurrent failures count once
            self.renew_at = now + (self._retry_s if is_supported else _TICKET_S)
            self._retry_s = min(max(1.5 * self._retry_s, 10 * waited_s), _TICKET_S)
            self._waited_s = waited_s if is_supported else 0.0

    def wrote_without_id(self, *, took_s: float) -> None:
        """End the backoff if a write was slow too: then the cluster was down, not only tickets."""
        if _SLOW_S < self._waited_s < 4 * took_s:
            self.renew_at, self._retry_s, self._waited_s = -math.inf, _RETRY_S_MIN, 0.0

    def refused(self, ticket: bytes) -> None:
        """Drop the slots, and the ticket unless another call has already replaced it."""
        if ticket == self.ticket:
            # A copy of this process, as of a virtual machine, may be using the same slots.
            self._client, self._free = os.urandom(8), []
            self.ticket, self.renew_at = b"", -math.inf

    def take(self, ticket: bytes) -> bytes:
        """Return a new ID, whose slot is occupied until `release`."""
        try:
            slot = self._free.pop()
        except IndexError:
            slot = self._client + next(self._slots).to_bytes(4)
        return TAG + ticket + slot + next(self._sequences).to_bytes(8)

    def path(self, method: str, endpoint: Endpoint, *, is_copy: bool) -> str:
        """Return where to send a write with an ID. Traces and proxies know only etcd's path."""
        return method if endpoint is self.issuer and not is_copy else ALIASES[method]

    def release(self, request_id: bytes) -> None:
        """Free the slot of a write that will not be sent again."""
        slot = request_id[SLOT_AT:SEQUENCE_AT]
        if slot.startswith(self._client):
            self._free.append(slot)
