"""Shares LMDB's reader slots, which a client holds for as long as it takes to read a response."""

from typing import Final

from kvstore.base.errors import TooManyRequests
from kvstore.base.fair_queue import Requester
from kvstore.member.keyspace import CLIENT_READERS_MAX, Keyspace
from kvstore.mvcc import ReadView

WRITE_READERS_MAX: Final = 3900
"""A write's response cannot wait for a reader slot, so it may use those that reads leave free.

LMDB is configured with 4096.
"""


class ReaderSlots:
    """A connection gets at most half of the slots that others leave, and a client two thirds."""

    def __init__(self, keyspace: Keyspace) -> None:
        self._keyspace = keyspace
        self._by_requester: dict[object, int] = {}
        self._by_client: dict[object, int] = {}

    def held_by(self, requester: Requester) -> int:
        """Return the number of views that a connection has open."""
        return self._by_requester.get(requester, 0)

    def open(self, requester: Requester, *, is_for_read: bool = True) -> ReadView:
        """Open a view, which must be passed to `close`.

        Raises:
            TooManyRequests: the requester has its share of the slots.
        """
        keyspace = self._keyspace
        free = (CLIENT_READERS_MAX if is_for_read else WRITE_READERS_MAX) - keyspace.readers
        if self.held_by(requester) >= free or self._by_client.get(requester.client, 0) >= 2 * free:
            raise TooManyRequests
        view = keyspace.open_view(is_for_client=is_for_read)
        self._count(requester, 1)
        return view

    def close(self, requester: Requester, view: ReadView) -> None:
        """Close a view that `requester` has opened."""
        self._keyspace.close(view)
        self._count(requester, -1)

    def _count(self, requester: Requester, change: int) -> None:
        _add(self._by_requester, requester, change)
        _add(self._by_client, requester.client, change)


def _add(counts: dict[object, int], key: object, change: int) -> None:
    count = counts.pop(key, 0) + change
    if count:
        counts[key] = count
