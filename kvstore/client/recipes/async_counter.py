"""A counter: an integer in one key, as decimal text."""

import re
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final

from kvstore.base.errors import LeaseNotFound, OutcomeUnknown, RpcError
from kvstore.client.async_runtime import AsyncMutex, finish
from kvstore.client.errors import WriteOutcomeUnknown
from kvstore.client.keys import Text, encoded
from kvstore.client.operations import integer
from kvstore.client.recipes.async_commit import AsyncCommitter
from kvstore.client.recipes.async_retries import TRANSIENT, AsyncRetries
from kvstore.client.recipes.async_transaction import AsyncTransaction
from kvstore.client.recipes.per_process import PerProcess
from kvstore.client.recipes.queueing import checked_timeout, shown

_DECIMAL: Final = re.compile(rb"\s*[-+]?[0-9]+\s*")


@dataclass(eq=False, slots=True)
class _Addition:
    amount: int
    outcome: int | Exception | None = None


class _Batcher:
    def __init__(self) -> None:
        self.committing = AsyncMutex()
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


class AsyncCounter:
    """An integer that any number of clients can add to. A missing key counts as 0.

    Share one object: its concurrent additions are combined into one commit instead of conflicting.
    """

    def __init__(
        self, committer: AsyncCommitter, key: Text, timeout: float | None, ttl: int | None = None
    ) -> None:
        if ttl is not None and integer(ttl, "ttl") < 1:
            raise ValueError(f"ttl must be at least 1 second, not {ttl}; None sets no expiry")
        self._ttl = ttl
        self.key = encoded(key)
        self._committer = committer
        self._timeout = checked_timeout(timeout)
        self._batcher = PerProcess(_Batcher)

    async def get(self) -> int:
        """Return the current value.

        Raises:
            ValueError: the key holds something other than a decimal integer.
        """
        kv = await self._committer.client.get(self.key)
        return self._parsed(None if kv is None else kv.value)

    async def add(self, amount: int = 1) -> int:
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
            async with batcher.committing:
                if own.outcome is None:
                    batch = batcher.take_all()
                    commit = partial(self._commit, batch)
                    # A cancellation must not leave the other callers without an outcome.
                    await (commit() if batch == [own] else finish(commit))
        finally:
            batcher.remove(own)
        if isinstance(own.outcome, Exception):
            raise own.outcome
        assert own.outcome is not None, "the holder of the mutex settles its whole batch"
        return own.outcome

    async def _commit(self, batch: list[_Addition]) -> None:
        try:
            value = await self._add(sum(addition.amount for addition in batch))
        except Exception as error:  # raised to each caller
            for addition in batch:
                addition.outcome = error
            return
        for addition in batch:
            value += addition.amount
            addition.outcome = value

    async def _add(self, amount: int) -> int:
        """Return the value before the addition."""
        client = self._committer.client
        retries = AsyncRetries(client.clock, self._timeout)
        granted: list[int] = []

        async def add(tx: AsyncTransaction) -> int:
            if granted:  # by an attempt that was not applied
                with suppress(RpcError):  # then it expires
                    await client.revoke(granted.pop())
            before = self._parsed(await tx.get(self.key))
            if self._ttl is None or tx._workspace.is_leased(self.key):  # noqa: SLF001
                tx.put(self.key, str(before + amount), keep_lease=True)
            else:
                granted.append(await self._grant(self._ttl, retries))
                tx.put(self.key, str(before + amount), lease=granted[0])
            return before

        while True:
            try:
                return await AsyncTransaction.run(self._committer, add, (), retries)
            except LeaseNotFound as error:  # the new lease has expired before the commit
                await retries.pause_after(error)

    async def _grant(self, ttl: int, retries: AsyncRetries) -> int:
        while True:
            try:
                return (await self._committer.client.grant(ttl)).lease_id
            except TRANSIENT as error:
                await retries.pause_after(error)

    def _parsed(self, value: bytes | None) -> int:
        if value is not None and not _DECIMAL.fullmatch(value):
            raise ValueError(
                f"counter {shown(self.key)} holds {shown(value[:40])}, which is not a decimal "
                "integer: use another key, or delete this one"
            )
        return int(value or 0)
