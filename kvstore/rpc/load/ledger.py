"""The recent and the total costs of each client's connections, in bounded memory.

When the ledger is full, the lightest connections are merged into one account per client, and the
lightest of those into one for all others. So a client that is heavy only in the sum of many short
connections still keeps its name.
"""

from collections.abc import Iterator
from typing import Final

from kvstore.rpc.load.costs import Costs, Load
from kvstore.wire.origin import Client

WINDOW_S: Final = 5.0
"""Rates are averages over the previous window and the current one."""
ACCOUNTS_MAX: Final = 1024
_CONNECTIONS_KEPT: Final = 512
_CLIENTS_KEPT: Final = 256
MERGED: Final = ""
"""The address of the account that holds a client's merged connections."""

_Key = tuple[Client, str]


class _Account:
    def __init__(self, window: int) -> None:
        self.window = window
        self.current = Costs()
        self.previous = Costs()
        self.older = Costs()

    def move_to(self, window: int) -> None:
        if window == self.window:
            return
        self.older.add(self.previous)
        if window == self.window + 1:
            self.previous = self.current
        else:
            self.older.add(self.current)
            self.previous = Costs()
        self.window, self.current = window, Costs()

    def absorb(self, other: "_Account") -> None:
        """Add an account that is at the same window."""
        self.current.add(other.current)
        self.previous.add(other.previous)
        self.older.add(other.older)

    def load(self, span_s: float) -> Load:
        load = Load()
        load.total.add(self.previous)
        load.total.add(self.current)
        load.rates.add(load.total, 1 / span_s)
        load.total.add(self.older)
        return load


class Ledger:
    """One member's accounts. Invariant: their sum and `others` make up all that was booked."""

    def __init__(self, now: float) -> None:
        self.forgotten = 0
        """How many times the merged account of a client was given up."""
        self._accounts: dict[_Key, _Account] = {}
        self._others = _Account(0)
        self._window = 0
        self._window_began = self._previous_began = now

    def __len__(self) -> int:
        return len(self._accounts)

    def advance(self, now: float) -> None:
        """Begin a new window if it is time, after all costs up to `now` have been booked."""
        if now - self._window_began >= WINDOW_S:
            self._window += 1
            self._previous_began, self._window_began = self._window_began, now

    def costs_of(self, client: Client, address: str) -> Costs:
        """Return the costs of a connection in the current window, for the caller to add to."""
        account = self._accounts.get((client, address))
        if account is None:
            if len(self._accounts) >= ACCOUNTS_MAX:
                self._make_room()
            account = self._accounts[client, address] = _Account(self._window)
        account.move_to(self._window)
        return account.current

    def loads(self, now: float) -> Iterator[tuple[Client, str, Load]]:
        """Yield the client, the address and the load of every account."""
        for (client, address), account in self._accounts.items():
            yield client, address, self._load(account, now)

    def others(self, now: float) -> Load:
        """Return the load of the forgotten clients."""
        return self._load(self._others, now)

    def _load(self, account: _Account, now: float) -> Load:
        account.move_to(self._window)
        return account.load(max(now - self._previous_began, 1.0))

    def _make_room(self) -> None:
        accounts = self._accounts
        for account in [*accounts.values(), self._others]:
            account.move_to(self._window)
        for key in self._lightest([key for key in accounts if key[1]], _CONNECTIONS_KEPT):
            account = accounts.pop(key)
            merged = accounts.setdefault((key[0], MERGED), account)
            if merged is not account:
                merged.absorb(account)
        for key in self._lightest([key for key in accounts if not key[1]], _CLIENTS_KEPT):
            self._others.absorb(accounts.pop(key))
            self.forgotten += 1

    def _lightest(self, keys: list[_Key], kept: int) -> list[_Key]:
        """Return all but `kept` keys.

        A quarter are kept for their past, so that a flood that has paused is still known.
        """
        accounts = self._accounts
        recent = {key: accounts[key].current.weight + accounts[key].previous.weight for key in keys}
        rest = sorted(keys, key=recent.__getitem__, reverse=True)[kept - kept // 4 :]
        total = {key: recent[key] + accounts[key].older.weight for key in rest}
        return sorted(rest, key=total.__getitem__, reverse=True)[kept // 4 :]
