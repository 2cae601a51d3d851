"""A function as a serializable transaction: optimistic, retried, and applied exactly once."""

import inspect
from collections.abc import Awaitable, Callable, Sequence
from typing import TypeVar

from kvstore.base.errors import Compacted, RpcError, TooManyOperations
from kvstore.base.key_range import KeyRange
from kvstore.client.async_keyspace import AsyncKeyspace
from kvstore.client.keys import Keys, Text, encoded
from kvstore.client.operations import Comparison, LeaseId, Txn, lease_id_of
from kvstore.client.recipes.async_commit import AsyncCommitter
from kvstore.client.recipes.async_retries import TRANSIENT, AsyncRetries
from kvstore.client.recipes.lock_errors import WaitTimeout
from kvstore.client.recipes.markers import is_marker
from kvstore.client.recipes.state_errors import ConditionFailed
from kvstore.client.recipes.workspace import Workspace

Result = TypeVar("Result")


class AsyncTransaction:
    """The argument of a function that `transact` runs. It is valid until the function returns.

    All reads see the store at one revision, with the transaction's own writes on top. Writes are
    buffered until the function returns.
    """

    def __init__(self, client: AsyncKeyspace) -> None:
        self._client = client
        self._workspace = Workspace()
        self._is_over = False
        self._read_error: RpcError | None = None
        """Voids the attempt, even if the function catches it."""

    async def get(self, key: Text) -> bytes | None:
        """Return the value of a key, or None if it does not exist."""
        key = self._checked(key)
        if not self._workspace.knows(key):
            await self._read(KeyRange.single(key))
        return self._workspace.value(key)

    async def range(self, keys: Keys) -> dict[bytes, bytes]:
        """Return the keys and values in a range, such as `prefix(...)`, in key order.

        Any change in the range is a conflict, including a new or a deleted key.
        """
        self._check_running()
        if not isinstance(keys, KeyRange):
            keys = KeyRange.single(self._checked(keys))
        if not self._workspace.has_read(keys):
            await self._read(keys)
        return self._workspace.values(keys)

    def put(self, key: Text, value: Text, *, lease: LeaseId = 0, keep_lease: bool = False) -> None:
        """Create or overwrite a key at the commit. `lease` is as for the client's `put`.

        With `keep_lease`, the key keeps its lease if it has one. That counts as a read of the key.
        """
        if not keep_lease:
            self._workspace.put(self._checked(key), encoded(value), lease_id_of(lease))
        elif lease_id_of(lease):
            raise ValueError("put takes either lease or keep_lease, not both")
        else:
            self._workspace.put_keeping_lease(self._checked(key), encoded(value))

    def delete(self, key: Text) -> None:
        """Delete one key at the commit, if it exists."""
        self._workspace.delete(self._checked(key))

    def _check_running(self) -> None:
        if self._is_over:
            raise RuntimeError("the transaction is over: use it only inside the function")

    def _checked(self, key: Text) -> bytes:
        self._check_running()
        if isinstance(key, KeyRange):
            raise TypeError("this takes one key: for a range, loop over the result of range()")
        if not (key := encoded(key)):
            raise ValueError("a key must not be empty")
        return key

    async def _read(self, keys: KeyRange) -> None:
        workspace = self._workspace
        revision = workspace.revision
        try:
            result = await self._client.range(keys, revision=revision)
        except (*TRANSIENT, Compacted) as error:
            self._read_error = error
            raise
        workspace.revision = workspace.revision or result.header.revision
        if workspace.revision == (revision or result.header.revision):
            workspace.record(keys, (kv for kv in result.kvs if not is_marker(kv.key)))
        else:  # a concurrent first read has chosen another revision
            await self._read(keys)

    @classmethod
    async def run(
        cls,
        committer: AsyncCommitter,
        function: Callable[["AsyncTransaction"], Awaitable[Result]],
        conditions: Sequence[Comparison],
        retries: AsyncRetries,
    ) -> Result:
        """Run `function` until its writes are committed; see the client's `transact`."""
        while True:
            attempt = cls(committer.client)
            try:
                result = await attempt._call(function)
            except Exception:
                if attempt._read_error is None:
                    raise
            else:
                if attempt._read_error is None and await _commit(
                    committer, attempt._workspace, conditions, retries
                ):
                    return result
            if isinstance(attempt._read_error, TRANSIENT):
                await retries.pause_after(attempt._read_error)
            elif not await retries.pause():
                raise WaitTimeout(
                    f"the transaction was not applied within {retries.deadline.timeout} s: all "
                    f"{retries.failures + 1} attempts conflicted with other writes or a "
                    "compaction. Read fewer keys, take a lock around it, or raise the timeout"
                )

    async def _call(self, function: Callable[["AsyncTransaction"], Awaitable[Result]]) -> Result:
        try:
            call = function(self)
            # begin asyncio only
            if not inspect.isawaitable(call):
                raise TypeError("with asyncio, transact takes a function that is `async def`")
            # end asyncio only
            result = await call
        finally:
            self._is_over = True
        # Its body has not run, so the commit would silently write nothing.
        if inspect.iscoroutine(result) or inspect.isgenerator(result):
            result.close()
            raise TypeError(
                f"the function returned a {type(result).__name__}, which would run after the "
                "transaction: it has to finish its work before it returns"
            )
        for key in self._workspace.unread_rewrites():
            await self._read(KeyRange.single(key))
        return result


async def _commit(
    committer: AsyncCommitter,
    workspace: Workspace,
    conditions: Sequence[Comparison],
    retries: AsyncRetries,
) -> bool:
    """Return True if the attempt was committed, and False after a conflict."""
    writes = workspace.operations()
    if not writes and not conditions:
        return True
    compare = [*conditions, *workspace.comparisons()]
    try:
        if not writes:
            is_committed = await _hold(committer, compare, retries)
        else:
            is_committed = await committer.commit(Txn(compare, writes), retries) is not None
    except TooManyOperations as error:
        raise TooManyOperations(
            f"the transaction has {len(compare)} reads and conditions, and {len(writes)} writes. "
            "Each number must be below the server's --max-txn-ops, which is 128 by default, and "
            "each key in a range counts as a read: split the transaction, or raise the limit"
        ) from error
    if not is_committed and conditions and not await _hold(committer, conditions, retries):
        raise ConditionFailed("a condition of the transaction does not hold; nothing was written")
    return is_committed


async def _hold(
    committer: AsyncCommitter, compare: Sequence[Comparison], retries: AsyncRetries
) -> bool:
    # Comparisons alone are a serializable read, which may be stale. Any nested transaction makes
    # them linearizable, and unlike a `Get` it needs no key that the user may read.
    check = Txn(compare, [Txn()])
    while True:
        try:
            return (await committer.send(check)).succeeded
        except TRANSIENT as error:
            await retries.pause_after(error)
