# Generated from async_counter.py by tools/generate_sync_client.py; do not edit.
"""A counter: an integer in one key, as decimal text."""

import re
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final

from kvstore.base.errors import LeaseNotFound, OutcomeUnknown, RpcError
from kvstore.client.errors import WriteOutcomeUnknown
from kvstore.client.keys import Text, encoded
from kvstore.client.operations import integer
from kvstore.client.recipes.per_process import PerProcess
from kvstore.client.recipes.queueing import checked_timeout, shown
from kvstore.client.recipes.sync_commit import Committer
from kvstore.client.recipes.sync_retries import TRANSIENT, Retries
from kvstore.client.recipes.sync_transaction import Transaction
from kvstore.client.sync_runtime import Mutex, finish

_DECIMAL: Final = re.compile(rb"\s*[-+]?[0-9]+\s*")


@dataclass(eq=False, slots=True)
class _Addition:
    amount: int
    outcome: int | Exception | None = None


class _Batcher:
    def __init__(self) -> None:
        self.committing = Mutex()
        self.waiting: dict[_Addition, None] = {}
        """An ordered set. The caller that removes an addition decides its outcome."""

    def remove(self, addition: _Addition) -> bool:
        return self.waiting.pop(addition, addition) is None

    def take_all(self) -> list[_Addition]:
        """Remove the waiting additions. Their outcome is unknown until they are given another."""
        interrupted = WriteOutcomeUnknown(OutcomeUnknown.code, "the commit was interrupted")
        batch = []
        for addition in self.waiting.copy():
            addition.outcome = interrupted
            if self.remove(addition):
                batch.append(addition)
        return batch


class Counter:
    """An integer that any number of clients can add to. A missing key counts as 0.

    Share one object: its concurrent additions are combined into one commit instead of conflicting.
    """

    def __init__(
        self, committer: Committer, key: Text, timeout: float | None, ttl: int | None = None
    ) -> None:
        if ttl is not None and integer(ttl, "ttl") < 1:
            raise ValueError(f"ttl must be at least 1 second, not {ttl}; None sets no expiry")
        self._ttl = ttl
        self.key = encoded(key)
        self._committer = committer
        self._timeout = checked_timeout(timeout)
        self._batcher = PerProcess(_Batcher)

    def get(self) -> int:
        """Return the current value.

        Raises:
            ValueError: the key holds something other than a decimal integer.
        """
        kv = self._committer.client.get(self.key)
        return self._parsed(None if kv is None else kv.value)

    def add(self, amount: int = 1) -> int:
        """Add `amount`, which may be negative, exactly once. Return the value that this produced.

        The key keeps its lease, so adding does not postpone its expiry.

        Raises:
            ValueError: the key holds something other than a decimal integer.
            WaitTimeout, Unavailable, OutcomeUnknown: as for `transact`.
        """
        if type(amount) is not int:
            raise TypeError(f"the amount must be an int, not {type(amount).__name__}")
        batcher, own = self._batcher.get(), _Addition(amount)
        batcher.waiting[own] = None
        try:
            with batcher.committing:
                if own.outcome is None:
                    batch = batcher.take_all()
                    commit = partial(self._commit, batch)
                    # A cancellation must not leave the other callers without an outcome.
                    (commit() if batch == [own] else finish(commit))
        finally:
            batcher.remove(own)
        if isinstance(own.outcome, Exception):
            raise own.outcome
        assert own.outcome is not None, "the holder of the mutex settles its whole batch"
        return own.outcome

    def _commit(self, batch: list[_Addition]) -> None:
        try:
            value = self._add(sum(addition.amount for addition in batch))
        except Exception as error:  # raised to each caller
            for addition in batch:
                addition.outcome = error
            return
        for addition in batch:
            value += addition.amount
            addition.outcome = value

    def _add(self, amount: int) -> int:
        """Return the value before the addition."""
        client = self._committer.client
        retries = Retries(client.clock, self._timeout)
        granted: list[int] = []

        def add(tx: Transaction) -> int:
            if granted:  # by an attempt that was not applied
                with suppress(RpcError):  # then it expires
                    client.revoke(granted.pop())
            before = self._parsed(tx.get(self.key))
            if self._ttl is None or tx._workspace.is_leased(self.key):  # noqa: SLF001
                tx.put(self.key, str(before + amount), keep_lease=True)
            else:
                granted.append(self._grant(self._ttl, retries))
                tx.put(self.key, str(before + amount), lease=granted[0])
            return before

        while True:
            try:
                return Transaction.run(self._committer, add, (), retries)
            except LeaseNotFound as error:  # the new lease has expired before the commit
                retries.pause_after(error)

    def _grant(self, ttl: int, retries: Retries) -> int:
        while True:
            try:
                return (self._committer.client.grant(ttl)).lease_id
            except TRANSIENT as error:
                retries.pause_after(error)

    def _parsed(self, value: bytes | None) -> int:
        if value is not None and not _DECIMAL.fullmatch(value):
            raise ValueError(
                f"counter {shown(self.key)} holds {shown(value[:40])}, which is not a decimal "
                "integer: use another key, or delete this one"
            )
        return int(value or 0)
