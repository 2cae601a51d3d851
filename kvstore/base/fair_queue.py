"""A queue in which clients take turns by cost, however many items each has queued.

This is deficit round robin on two levels: among clients, and among the connections of each. Cost is
counted in turns. The requester at the front stays there until its deficit is a whole turn, which
then shrinks by one in each round.
"""

from collections import OrderedDict, deque
from collections.abc import Hashable
from typing import Final, Generic, NamedTuple, TypeVar

_Item = TypeVar("_Item")

_DEBT_TURNS_MAX: Final = 16.0
"""An item may seem costly only because the process was descheduled."""


class Requester(NamedTuple):
    """For whom work is done."""

    client: Hashable
    connection: Hashable
    """Tells apart the programs of one client, such as those on a host without authentication."""


NO_CLIENT: Final = Requester(None, None)
"""The requester of a member's own work."""


class _Account:
    """A client with the accounts of its connections, or a connection."""

    __slots__ = ("connections", "debt", "size")

    def __init__(self) -> None:
        self.debt = 0.0
        self.size = 0
        self.connections: OrderedDict[Hashable, _Account] = OrderedDict()

    def charge(self, turns: float) -> None:
        self.debt = min(self.debt + turns, _DEBT_TURNS_MAX)


class FairQueue(Generic[_Item]):
    """The items of one requester keep their order. Idle requesters are forgotten as others pop."""

    def __init__(self) -> None:
        self._clients: OrderedDict[Hashable, _Account] = OrderedDict()
        self._items: dict[Requester, deque[_Item]] = {}
        self._size = 0

    def __len__(self) -> int:
        return self._size

    @property
    def requesters(self) -> int:
        """The number of requesters that have items."""
        return len(self._items)

    def has(self, requester: Requester) -> bool:
        """Whether `requester` has items."""
        return requester in self._items

    def add(self, requester: Requester, item: _Item) -> None:
        """Queue an item. A new requester waits for at most one turn of each other."""
        client = _account(self._clients, requester.client)
        client.size += 1
        _account(client.connections, requester.connection).size += 1
        items = self._items.get(requester)
        if items is None:
            items = self._items[requester] = deque()
        items.append(item)
        self._size += 1

    def pop(self, turns: float = 1.0) -> tuple[Requester, _Item]:
        """Remove the next item, and charge `turns` for it. The queue must not be empty."""
        assert self._size > 0
        client_key, client = _next(self._clients)
        connection_key, connection = _next(client.connections)
        requester = Requester(client_key, connection_key)
        items = self._items[requester]
        item = items.popleft()
        if not items:
            del self._items[requester]
        self._size -= 1
        for account in (client, connection):
            account.size -= 1
            account.charge(turns)
        return requester, item

    def charge(self, requester: Requester, turns: float) -> None:
        """Add to the cost of a requester that has items, or whose item was just popped."""
        client = self._clients.get(requester.client)
        if client is not None:
            client.charge(turns)
            connection = client.connections.get(requester.connection)
            if connection is not None:
                connection.charge(turns)


def _account(ring: "OrderedDict[Hashable, _Account]", key: Hashable) -> _Account:
    account = ring.get(key)
    if account is None:
        account = ring[key] = _Account()
    return account


def _next(ring: "OrderedDict[Hashable, _Account]") -> tuple[Hashable, _Account]:
    """Rotate the ring until its first account has items and owes less than a turn."""
    while True:
        key = next(iter(ring))
        account = ring[key]
        if account.size and account.debt < 1:
            return key, account
        account.debt = max(account.debt - 1, 0.0)
        if account.size or account.debt:
            ring.move_to_end(key)
        else:
            del ring[key]
