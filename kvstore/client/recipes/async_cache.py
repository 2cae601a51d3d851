"""A mapping that follows the store: the I/O around `mirror`."""

import inspect
import logging
import os
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import replace
from types import TracebackType
from typing import Final, Self

from kvstore.base.errors import Compacted, FutureRevision
from kvstore.client import keys
from kvstore.client.async_keyspace import AsyncKeyspace
from kvstore.client.async_runtime import AsyncBackground, AsyncSignal
from kvstore.client.async_watch import AsyncWatch
from kvstore.client.keys import Text, encoded
from kvstore.client.operations import integer
from kvstore.client.recipes.async_retries import TIMEOUT_S, TRANSIENT, AsyncRetries
from kvstore.client.recipes.lock_errors import WaitTimeout
from kvstore.client.recipes.mirror import CacheChange, Listing, Mirror, Subscription
from kvstore.client.recipes.queueing import Deadline, checked_timeout, shown
from kvstore.client.recipes.state_errors import CacheFailed
from kvstore.client.values import Header

_logger = logging.getLogger("kvstore.client")

_IDLE_S: Final = 5.0
"""After this long without a response, the cache checks that its watch still works."""
_PROBE_TIMEOUT_S: Final = 3.0
_PROGRESS_RETRY_S: Final = 0.1
"""etcd ignores a progress request while the watch is catching up."""
_FIRST_LISTINGS_MAX: Final = 10


class AsyncCache(Mirror):
    """A read-only mapping of the keys under a prefix, which a watch keeps up to date.

    Use it as a context manager, or call `open` and `close`. Its contents are always those of one
    revision. Reads never wait, and any thread may read. During an outage they return the last
    known contents, and `is_connected` is false. After an error that retrying cannot cure, after
    `close`, and in a forked child, they raise `CacheFailed`.
    """

    def __init__(
        self, client: AsyncKeyspace, prefix: Text, on_change: Callable[[CacheChange], object] | None
    ) -> None:
        if inspect.iscoroutinefunction(on_change):
            raise TypeError("on_change must be a plain function: iterate over changes() instead")
        super().__init__(encoded(prefix))
        self._client = client
        self._keys = keys.prefix(prefix)
        self._on_change = on_change
        self._follower: AsyncBackground | None = None
        self._watch: AsyncWatch | None = None
        self._has_opened = AsyncSignal()

    async def __aenter__(self) -> Self:
        """Call `open`."""
        await self.open()
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        """Call `close`. Raise `CacheFailed` if the cache has failed and no reader saw that."""
        await self.close()
        if kind is None and self._failure is not None and not self._is_failure_reported:
            self._check()

    async def open(self) -> None:
        """Load the keys, page by page at one revision, and start following them.

        Raises:
            Unavailable, RequestRefused: the keys could not be read or watched.
        """
        if self._follower is not None or self._end is not None:
            raise RuntimeError("a cache can be opened only once: ask the client for a new one")
        self._pid = os.getpid()
        self._follower = AsyncBackground(self._run, name=f"kvstore cache {shown(self.prefix)}")
        try:
            self._follower.start()
            await self._has_opened.wait()
        except BaseException:
            await self.close()
            raise
        if self._failure is not None:
            await self.close()
            raise self._failure

    async def close(self) -> None:
        """Stop following the store. Loops over `changes` end, and snapshots stay valid."""
        if self._is_inherited:
            return
        self._stop("is closed")
        if self._follower is not None:
            self._follower.stopping.set()
            if self._watch is not None:
                self._watch.close()
            await self._follower.stop()

    @property
    def is_connected(self) -> bool:
        """Whether changes are arriving, as far as the client can tell."""
        watch = self._watch
        is_running = self._end is None and not self._is_inherited
        return is_running and watch is not None and watch.is_connected

    async def catch_up(
        self, revision: int | None = None, *, timeout: float | None = TIMEOUT_S
    ) -> None:
        """Wait until the cache has reached a revision, whether or not that changed its keys.

        Args:
            revision: such as `header.revision` of a write. By default the store's current one, so
                that the cache then shows every write that completed before this call.
            timeout: the seconds to wait; None for no limit.

        Raises:
            WaitTimeout: the time is up.
        """
        if revision is not None:
            revision = integer(revision, "revision")
        deadline = Deadline(self._client.clock, timeout)
        updated = AsyncSignal()
        subscription = Subscription(updated.set, keeps_changes=False)
        self._subscribe(subscription)
        if revision is None:
            revision = await self._store_revision(self._client)
        while self.revision < revision:
            if deadline.has_passed:
                raise WaitTimeout(f"{self!r} did not reach revision {revision} within {timeout} s")
            if (watch := self._watch) is not None:
                watch.request_progress()
            pause = Deadline(
                self._client.clock, min(deadline.remaining_s or 1.0, _PROGRESS_RETRY_S)
            )
            while self.revision < revision and not pause.has_passed:
                await updated.wait(pause.remaining_s)
                updated.clear()

    def changes(
        self, *, initial: bool = False, timeout: float | None = None
    ) -> "AsyncCacheChanges":
        """Return an iterator over the changes from now on, which ends when the cache is closed.

        If a key changes again before its change was read, the two are merged. So a slow reader
        needs bounded memory, and always ends up with the cache's contents.

        Args:
            initial: begin with each existing key, as if it had just been created.
            timeout: raise `WaitTimeout` after this many seconds without a change. The iterator
                remains usable.
        """
        timeout = checked_timeout(timeout)
        updated = AsyncSignal()
        subscription = Subscription(updated.set, keeps_changes=True)
        self._subscribe(subscription, initial=initial)

        async def next_change() -> CacheChange:
            deadline = Deadline(self._client.clock, timeout)
            while True:
                try:
                    change = self._next_change(subscription)
                except CacheFailed:
                    if self._end is None or self._failure is not None:
                        raise
                    raise StopAsyncIteration from None  # it was closed
                if change is not None:
                    return change
                if deadline.has_passed:
                    raise WaitTimeout(f"{self!r} did not change within {timeout} s")
                await updated.wait(deadline.remaining_s)
                updated.clear()

        return AsyncCacheChanges(next_change)

    # --- the follower ---

    async def _run(self) -> None:
        try:
            await self._follow()
        except Exception as error:  # raised to the readers
            if self._has_opened.is_set() and self._end is None:
                _logger.warning("%r has failed: %s", self, error)
            self._stop(f"no longer follows the store: {error}", error)
        finally:
            self._stop("no longer follows the store: it was interrupted")
            self._has_opened.set()

    async def _follow(self) -> None:
        assert self._follower is not None
        retries = AsyncRetries(self._client.clock, None)
        listed: Header | None = None
        while self._end is None:
            try:
                listed = listed or await self._list()
                if await self._watch_for_changes(listed, retries):
                    listed = None
            except (Compacted, FutureRevision):
                if not self._has_opened.is_set() and retries.failures >= _FIRST_LISTINGS_MAX:
                    raise
                listed = None
            except TRANSIENT:
                if not self._has_opened.is_set():
                    raise
            await self._follower.stopping.wait(retries.next_pause_s())

    async def _list(self) -> Header:
        listing = Listing(self._records)
        scan = self._client.scan(self._keys)
        async for kv in scan:
            if self._end is not None:
                return scan.header
            listing.add(kv)
        self._announce(self._replace(listing.records, scan.revision))
        return scan.header

    async def _watch_for_changes(self, listed: Header, retries: AsyncRetries) -> bool:
        """Apply changes until the watch has to be replaced. Return whether to list again."""
        watch = self._watch = self._client.watch(self._keys, start_revision=self._revision + 1)
        if self._end is not None:
            return False
        prober = self._client.within(min(self._client.timeout_s, _PROBE_TIMEOUT_S))
        expected = 0
        async with watch.after(replace(listed, revision=self._revision)):
            self._has_opened.set()
            while not watch.is_closed:
                if (batch := await watch.next_batch(_IDLE_S)) is not None:
                    retries.failures = 0
                    self._announce(self._apply(batch))
                elif self._revision < expected:
                    break  # the watch is stuck, or its member lags
                elif not watch.is_closed:
                    expected = await self._store_revision(prober)
                    if expected < self._revision:
                        return True  # the cluster was restored from a backup
                    # This also keeps a quiet prefix ahead of compactions.
                    watch.request_progress()
        return False

    async def _store_revision(self, client: AsyncKeyspace) -> int:
        return (await client.range(self.prefix or b"\0", count_only=True)).header.revision

    def _announce(self, changes: Iterable[CacheChange]) -> None:
        if self._on_change is None:
            return
        for change in changes:
            if self._end is not None:
                return
            try:
                self._on_change(change)
            except Exception as error:
                raise CacheFailed(f"on_change raised {error!r}") from error


class AsyncCacheChanges:
    """An iterator over the changes of a cache. Nothing is lost when a loop over it is left."""

    def __init__(self, next_change: Callable[[], Awaitable[CacheChange]]) -> None:
        self._next_change = next_change

    def __aiter__(self) -> Self:
        """Return the iterator."""
        return self

    async def __anext__(self) -> CacheChange:
        """Wait for the next change."""
        return await self._next_change()
