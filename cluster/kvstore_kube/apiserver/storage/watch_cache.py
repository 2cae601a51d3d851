"""The watch cache: all objects in memory as of one revision, and the watchers on them.

A single watch on the store feeds the cache. All kinds therefore share one revision, and one
comparison shows whether the cache is current. Keys are partitioned by their first path segment; a
collection is a range of one partition's sorted keys.

    Partition  sorted keys → Entry, the watchers, and a window of recent changes
    Watcher    a bounded queue; the cache never waits for its reader

The window lets a watch start at a recent revision. `endpoints.watching` reads older changes from
the store's history.

The cache belongs to one history of the store. A restore expires all watchers, and loads it again.
"""

import asyncio
import heapq
import logging
from bisect import bisect_left, insort
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

from kvstore_kube.apiserver.storage.codec import Unreadable
from kvstore_kube.apiserver.storage.encryption import PREFIX
from kvstore_kube.apiserver.storage.entries import Change, Entry, LockedEntry, entry_of
from kvstore_kube.apiserver.storage.store import (
    Compacted,
    Replaced,
    RpcError,
    Store,
    Stored,
    Unavailable,
    WatchBatch,
)
from kvstore_kube.kube_api.protobuf import MAGIC

logger = logging.getLogger(__name__)

WINDOW_CHANGES_MAX = 2048
"""The number of recent changes that each partition keeps for watches to resume from."""
WATCHER_CHANGES_MAX = 4096
"""A slow watcher is terminated once this many changes are queued for it."""
WATCHER_BYTES_MAX = 64 * 1024 * 1024
"""The limit on the total size of a watcher's queue; a single change may exceed it."""
WINDOW_BYTES_MAX = 64 * 1024 * 1024
"""The limit on the total size of the objects in one partition's window."""
LOAD_PAGE = 1000
RETRY_PAUSE_S = 0.2
PROGRESS_PAUSE_S = 0.05
"""The minimum interval between progress requests, whose responses can delay events."""
PROGRESS_DELAY_S = 0.01
"""How long to wait for events before requesting progress, which is more expensive."""
UNORDERED_PROGRESS_DELAY_S = 0.25
"""The longer wait for stores that may report progress early, which could make a list stale."""


class CacheBehind(Unavailable):
    """The cache has not reached the store's revision in time."""

    message = "the cache is behind the store"

    def __init__(self, revision: int, wanted: int) -> None:
        super().__init__(f"at revision {revision} of {wanted}")
        self.wanted = wanted
        """The revision of the store."""


class IndexFilter(NamedTuple):
    """A field value by which a watcher is indexed, such as a kubelet's `spec.nodeName`."""

    field: str
    """The apiVersion and the name of the field."""
    value: str
    value_of: Callable[[Entry], str]


NO_FILTER = IndexFilter("", "", lambda _: "")
"""The filter of a watcher that is not indexed by any field."""


class Watcher:
    """Queues the changes of keys that begin with `prefix`, for one task."""

    def __init__(
        self, prefix: str, backlog: Sequence[Change], wanted: IndexFilter = NO_FILTER
    ) -> None:
        self.prefix = prefix
        self.wanted = wanted
        self.has_ended = False
        """Whether the watcher was terminated because it was too slow or the cache was reloaded."""
        self._failure: Exception | None = None
        self._send: Callable[[Change], bool] | None = None
        self._waiting: deque[Change] = deque(backlog)
        self._bytes = 0
        self._wake = asyncio.Event()
        if backlog:
            self._wake.set()

    def offer(self, change: Change) -> None:
        """Send a change directly, or queue it for the reader; never waits."""
        try:
            if self._send is not None and not self._waiting and self._send(change):
                return
        except Exception as failure:  # `take` raises it: it must end this watch, not the cache
            self._failure = failure
            self.end()
            return
        self._bytes += change.size
        if len(self._waiting) >= WATCHER_CHANGES_MAX or (
            self._waiting and self._bytes > WATCHER_BYTES_MAX
        ):
            self.end()
            return
        self._waiting.append(change)
        self._wake.set()

    def end(self) -> None:
        """Terminate the watcher and wake its reader."""
        self.has_ended = True
        self._send = None  # queued changes are lost, so no later ones may be sent
        self._waiting.clear()
        self._wake.set()

    async def take(
        self, timeout_s: float, send: Callable[[Change], bool] | None = None
    ) -> list[Change]:
        """Return all queued changes; wait for one up to `timeout_s`; empty if none came.

        While it waits, `send` gets each new change first. A change that it sends is not queued, and
        does not wake the reader. An exception from `send` is raised here.
        """
        if not self._waiting and not self.has_ended:
            self._send = send
            try:
                async with asyncio.timeout(timeout_s):
                    await self._wake.wait()
            except TimeoutError:
                pass  # a change may have come just now
            finally:
                self._send = None
        if self._failure is not None:
            raise self._failure
        taken = list(self._waiting)
        self._waiting.clear()
        self._bytes = 0
        self._wake.clear()
        return taken


class Watchers:
    """The watchers of a partition, indexed by the field and value that they filter on.

    Every kubelet watches its own pods, so the index keeps a pod's change from visiting all of them.
    """

    def __init__(self) -> None:
        self._fields: dict[str, tuple[Callable[[Entry], str], dict[str, dict[Watcher, None]]]] = {}
        """The innermost are ordered sets, so that a simulation replays."""

    def __iter__(self) -> Iterator[Watcher]:
        for _, by_value in self._fields.values():
            for alike in by_value.values():
                yield from alike

    def add(self, watcher: Watcher) -> None:
        """Add a watcher."""
        field, value, value_of = watcher.wanted
        _, by_value = self._fields.setdefault(field, (value_of, {}))
        by_value.setdefault(value, {})[watcher] = None

    def discard(self, watcher: Watcher) -> None:
        """Remove a watcher if present, and drop the index of a field that no watcher uses."""
        field, value, value_of = watcher.wanted
        _, by_value = self._fields.get(field, (value_of, {}))
        by_value.get(value, {}).pop(watcher, None)
        if not by_value.get(value):
            by_value.pop(value, None)
        if not by_value:
            self._fields.pop(field, None)

    def concerned(self, change: Change) -> list[Watcher]:
        """Return the watchers whose filter matches the object before or after the change."""
        found: list[Watcher] = []
        entries = [entry for entry in (change.previous, change.entry) if entry is not None]
        for value_of, by_value in self._fields.values():
            try:
                values = {value_of(entry): None for entry in entries}
            except Exception:  # a malformed object: each watch reports that itself
                values = dict.fromkeys(by_value)
            for value in values:
                found += by_value.get(value, ())
        return found


class Partition:
    """The cached keys that share their first path segment."""

    def __init__(self, revision: int) -> None:
        self.keys: list[str] = []
        self.entries: dict[str, Entry] = {}
        self.watchers = Watchers()
        self.window: deque[Change] = deque()
        self._window_bytes = 0
        self.window_start = revision
        """Every change after this revision is in the window."""
        self.changed = revision
        """The revision of the last change."""

    def add(self, entry: Entry) -> Entry | None:
        """Set a key; return its old entry."""
        previous = self.entries.get(entry.key)
        if previous is None:
            insort(self.keys, entry.key)
        self.entries[entry.key] = entry
        return previous

    def remove(self, key: str) -> Entry | None:
        """Remove a key; return its old entry."""
        previous = self.entries.pop(key, None)
        if previous is not None:
            del self.keys[bisect_left(self.keys, key)]
        return previous

    def publish(self, change: Change) -> None:
        """Add a change to the window, and pass it to the watchers of its key."""
        self.window.append(change)
        self._window_bytes += change.size
        while len(self.window) > WINDOW_CHANGES_MAX or self._window_bytes > WINDOW_BYTES_MAX:
            oldest = self.window.popleft()
            self.window_start = oldest.revision
            self._window_bytes -= oldest.size
        self.changed = change.revision
        key = change.entry.key
        for watcher in self.watchers.concerned(change):
            if key.startswith(watcher.prefix):
                watcher.offer(change)
            if watcher.has_ended:
                self.watchers.discard(watcher)


class WatchCache:
    """The objects under `root` as of `revision`. `run` keeps the cache up to date."""

    def __init__(self, store: Store, *, root: str) -> None:
        self.revision = 0
        self.history = 0
        """Counts the restores of the store after which the cache was loaded again."""
        self.is_obsolete = False
        """Whether the contents are from before a restore, so that nothing may rely on them."""
        self.is_ready = asyncio.Event()
        """Set while the contents are of the store's present history."""
        self._store = store
        self._root = root
        self._partitions: dict[str, Partition] = {}
        self._waiters: list[tuple[int, int, asyncio.Future[None]]] = []
        self._waiters_made = 0
        self._request_progress: Callable[[], None] = _nothing
        self._progress_requested_at = -PROGRESS_PAUSE_S
        self._loaded_at = 0
        self._history_start = 0
        """The revision at which the present history was first loaded."""
        self._former_end = 0
        """The highest revision of the histories before it."""
        self._progress_delay_s = PROGRESS_DELAY_S

    # --- reading ---

    def entry(self, key: str, stored: bytes, revision: int) -> Entry:
        """Return the entry for a value as the store has it, which may be encrypted, or protobuf."""
        if not stored.startswith((PREFIX, MAGIC)):
            return Entry(key, stored, revision)
        try:
            return Entry(key, self._store.readable(key, stored), revision)
        except Unreadable:
            return LockedEntry(key, stored, revision, self._store)

    def shared(self, stored: Stored) -> Entry:
        """Return an entry for what the store has returned: the cached one, if it is the same."""
        entry = self.get(stored.key)
        if type(entry) is Entry and (entry.revision, entry.value) == (
            stored.revision,
            stored.value,
        ):
            return entry
        return entry_of(stored)

    def is_former(self, revision: int) -> bool:
        """Whether this server can have shown `revision` before a restore, but not since."""
        is_present = self._history_start <= revision <= self.revision and not self.is_obsolete
        return 0 < revision <= self._former_end and not is_present

    def locked(self) -> list[LockedEntry]:
        """Return the objects that were unreadable when they arrived."""
        return [
            entry
            for partition in self._partitions.values()
            for entry in partition.entries.values()
            if isinstance(entry, LockedEntry)
        ]

    def get(self, key: str) -> Entry | None:
        """Return the entry of a key."""
        partition = self._partitions.get(self._partition_name(key))
        return partition.entries.get(key) if partition else None

    def range(self, prefix: str, *, after: str = "") -> Iterator[Entry]:
        """Yield the entries of the keys that begin with `prefix`, in order.

        Do not keep the iterator over an await: the cache changes meanwhile.
        """
        partition = self._partitions.get(self._partition_name(prefix))
        if partition is None:
            return
        at = bisect_left(partition.keys, max(after, prefix))
        while at < len(partition.keys) and partition.keys[at].startswith(prefix):
            yield partition.entries[partition.keys[at]]
            at += 1

    def count(self, prefix: str, *, after: str = "") -> int:
        """Return how many keys begin with `prefix`, after the key `after` if given."""
        partition = self._partitions.get(self._partition_name(prefix))
        if partition is None:
            return 0
        end = bisect_left(partition.keys, prefix[:-1] + chr(ord(prefix[-1]) + 1))
        return max(0, end - bisect_left(partition.keys, max(after, prefix)))

    def changed(self, prefix: str) -> tuple[int, int]:
        """Return a value that differs after every change in this prefix's partition."""
        partition = self._partitions.get(self._partition_name(prefix))
        return self.history, partition.changed if partition else 0

    async def wait_until(self, revision: int, *, timeout_s: float) -> bool:
        """Wait for the cache to reach `revision`; return False on timeout."""
        if self.revision >= revision:
            return True
        self._waiters_made += 1
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        heapq.heappush(self._waiters, (revision, self._waiters_made, future))
        try:
            async with asyncio.timeout(timeout_s):
                await asyncio.wait([future], timeout=self._progress_delay_s)
                while not future.done():
                    # The last writes may be to keys outside the root, which cause no events here.
                    # The member that serves the watch may also be lagging.
                    self._request_progress_throttled()
                    await asyncio.wait([future], timeout=PROGRESS_PAUSE_S)
        except TimeoutError:
            return False
        return True

    def _request_progress_throttled(self) -> None:
        now = asyncio.get_running_loop().time()
        if now - self._progress_requested_at >= PROGRESS_PAUSE_S:
            self._progress_requested_at = now
            self._request_progress()

    async def catch_up(self, *, timeout_s: float) -> int:
        """Wait until the cache covers every write acknowledged so far; return its revision.

        Raises:
            Unavailable: the store is unreachable, or has just been restored.
            CacheBehind: the cache did not reach the store's revision in time.
        """
        wanted = await self._store.revision()
        if self.is_obsolete:
            raise Replaced
        if not await self.wait_until(wanted, timeout_s=timeout_s):
            raise CacheBehind(self.revision, wanted)
        return self.revision

    # --- watching ---

    def watch(
        self, prefix: str, *, after: int | None, wanted: IndexFilter = NO_FILTER
    ) -> Watcher | None:
        """Watch the changes after a revision; return None if the window does not go back that far.

        If `after` is None, the watch starts now. `wanted` lets the cache skip changes that cannot
        match.
        """
        partition = self._partitions.get(self._partition_name(prefix))
        if partition is None:
            partition = self._partitions[self._partition_name(prefix)] = Partition(self._loaded_at)
        if after is not None and after < partition.window_start:
            return None
        backlog = (
            []
            if after is None
            else [
                c for c in partition.window if c.revision > after and c.entry.key.startswith(prefix)
            ]
        )
        watcher = Watcher(prefix, backlog, wanted)
        partition.watchers.add(watcher)
        return watcher

    def unwatch(self, watcher: Watcher) -> None:
        """Remove a watcher, which may already have been terminated."""
        partition = self._partitions.get(self._partition_name(watcher.prefix))
        if partition is not None:
            partition.watchers.discard(watcher)

    # --- following the store ---

    async def run(self) -> None:
        """List and watch the store until cancelled. Each relist terminates all watchers."""
        while True:
            async with asyncio.TaskGroup() as tasks:
                following = tasks.create_task(self._list_and_watch())
                self._store.on_replaced = partial(self._abandon, following)

    def _abandon(self, following: asyncio.Task[None]) -> None:
        logger.warning("the store was restored or replaced; relisting, and expiring all watches")
        following.cancel()
        self.is_obsolete = True
        self.is_ready.clear()
        self._former_end = max(self._former_end, self.revision)
        self.end_watchers()

    async def _list_and_watch(self) -> None:
        while True:
            try:
                is_ordered = await self._store.has_ordered_progress()
                self._progress_delay_s = (
                    PROGRESS_DELAY_S if is_ordered else UNORDERED_PROGRESS_DELAY_S
                )
                await self._load()
                await self._follow()
            except Compacted:
                logger.warning("the store no longer has the cache's next changes; relisting")
            except RpcError as failure:
                logger.warning("cannot watch the store", extra={"failure": str(failure)})
                await asyncio.sleep(RETRY_PAUSE_S)

    async def _load(self) -> None:
        start, end = self._root, self._root[:-1] + chr(ord(self._root[-1]) + 1)
        read = partial(self._store.list, limit=LOAD_PAGE, decrypts=False)
        page = await read(start, end)
        revision = page.revision
        partitions: dict[str, Partition] = {}
        while True:
            for stored in page.items:
                name = self._partition_name(stored.key)
                partition = partitions.get(name)
                if partition is None:
                    partition = partitions[name] = Partition(revision)
                partition.add(self.entry(stored.key, stored.value, stored.revision))
            if not page.remaining:
                break
            start = page.items[-1].key + "\0"
            page = await read(start, end, revision=revision)
        self.end_watchers()
        self._partitions = partitions
        self._loaded_at = revision
        if self.is_obsolete:
            self.revision = self._history_start = revision
            self.history += 1
            self.is_obsolete = False
        self._advance(revision)
        self.is_ready.set()

    def end_watchers(self, prefix: str = "") -> None:
        """End all watches, or those of keys that begin with `prefix`."""
        for partition in self._partitions.values():
            for watcher in partition.watchers:
                if watcher.prefix.startswith(prefix):
                    watcher.end()

    async def _follow(self) -> None:
        async with self._store.watch(self._root, start_revision=self.revision + 1) as watch:
            self._request_progress = watch.request_progress
            try:
                async for batch in watch.batches():
                    self._apply(batch)
            finally:
                self._request_progress = _nothing

    def _apply(self, batch: WatchBatch) -> None:
        for event in batch.events:
            key = event.kv.key.decode()
            name = self._partition_name(key)
            partition = self._partitions.get(name)
            if partition is None:
                partition = self._partitions[name] = Partition(self._loaded_at)
            if event.is_delete:
                previous = partition.remove(key)
                if previous is None:
                    continue
                last = previous.at(event.kv.mod_revision)
                partition.publish(Change(last, previous, is_delete=True))
            else:
                entry = self.entry(key, event.kv.value, event.kv.mod_revision)
                partition.publish(Change(entry, partition.add(entry), is_delete=False))
        self._advance(batch.revision)

    def _advance(self, revision: int) -> None:
        self.revision = max(self.revision, revision)
        while self._waiters and self._waiters[0][0] <= self.revision:
            _, _, future = heapq.heappop(self._waiters)
            if not future.done():
                future.set_result(None)

    def _partition_name(self, key: str) -> str:
        end = key.find("/", len(self._root))
        return key[len(self._root) : end] if end > 0 else key[len(self._root) :]


def _nothing() -> None:
    """Stand in for `request_progress` while the store is not being watched."""
