"""Reads and writes objects in the store: keys, transactions, leases, watches, compaction.

Keys and transactions are those of kube-apiserver. So a real one can use the same data, and this
server can use a real etcd. Only this module uses the store's client.
"""

import logging
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, replace

from kvstore.base.clock import Clock
from kvstore.client import (
    AsyncClient,
    AsyncWatch,
    ClusterReplaced,
    Compacted,
    Delete,
    FutureRevision,
    Get,
    Header,
    KeyValue,
    LeaseNotFound,
    ModRevision,
    OutcomeUnknown,
    Put,
    RangeResult,
    RpcError,
    Timing,
    Tls,
    TooManyRequests,
    TxnResult,
    Unavailable,
    WatchBatch,
    between,
    prefix,
)
from kvstore.client import Version as KeyVersion
from kvstore_kube.apiserver.storage.codec import as_json
from kvstore_kube.apiserver.storage.encryption import Encryption

__all__ = [
    "AsyncClient",
    "Compacted",
    "Effects",
    "Exists",
    "FutureRevision",
    "Modified",
    "OutcomeUnknown",
    "Page",
    "Replaced",
    "RpcError",
    "Store",
    "StoreWatch",
    "Stored",
    "Tls",
    "TooManyRequests",
    "Unavailable",
    "WatchBatch",
    "connect",
    "is_full",
    "is_too_large",
    "recording",
]

logger = logging.getLogger(__name__)

COMPACT_KEY = "compact_rev_key"
"""The key through which API servers coordinate compaction, as in kube-apiserver."""
_RELEASE = re.compile(r"(\d+)\.(\d+)\.(\d+)")
_ORDERED_SINCE = {(3, 4): (3, 4, 31), (3, 5): (3, 5, 13)}
LEASE_SHARED_S = 60
"""Keys written within this interval share a lease, which limits the number of leases."""


def is_full(failure: RpcError) -> bool:
    """Whether the store has refused a write for lack of space, in its quota or under a cap."""
    texts = ("etcdserver: mvcc: database space exceeded", "kvstore: cap exceeded")
    return failure.message.startswith(texts)


def is_too_large(failure: RpcError) -> bool:
    """Whether an object is too large for the store or its gRPC library."""
    message = failure.message
    return message == "etcdserver: request is too large" or "message larger than max" in message


@dataclass(frozen=True, slots=True)
class Stored:
    """The value of a key, with the revision that wrote it."""

    key: str
    value: bytes
    revision: int
    is_stale: bool = False
    """Whether a write would encrypt it with another key, so that even a no-op must write."""


@dataclass(frozen=True, slots=True)
class Page:
    """One page of a range read at `revision`, in key order."""

    items: tuple[Stored, ...]
    revision: int
    remaining: int
    """The number of keys after the last one."""


class Exists(Exception):
    """The key exists; nothing was written."""


class Modified(Exception):
    """The key was changed to `current` (None: deleted) meanwhile; nothing was written."""

    def __init__(self, current: Stored | None) -> None:
        super().__init__()
        self.current = current


class Replaced(Unavailable):
    """The store has another history than before, so what was read earlier no longer holds."""

    message = "it was restored or replaced, and this server is loading it again"


@dataclass(slots=True)
class _History:
    """One life of the store, between two restores."""

    cluster_id: int | None = None
    revision: int = 0
    """The highest that any response has shown."""


@dataclass(slots=True)
class Effects:
    """What one API request has done to the store; it may take several transactions."""

    has_written: bool = False


_effects: ContextVar[Effects | None] = ContextVar("effects", default=None)


@contextmanager
def recording(effects: Effects) -> Iterator[None]:
    """Record the writes of the block, and of the tasks that it starts."""
    token = _effects.set(effects)
    try:
        yield
    finally:
        _effects.reset(token)


def connect(endpoints: str, *, tls: Tls | None = None) -> AsyncClient:
    """Return a client of the store; nothing is connected yet."""
    return AsyncClient(endpoints, tls=tls, timing=Timing())  # waits for a store that is starting


class Store:
    """The API server's operations on the store. Client errors propagate unchanged.

    Values are passed and returned as JSON in clear, and whatever returns one may
    raise `Unreadable`. Only watches yield them as they are stored.

    A response with another cluster ID, or from before an earlier response, shows a restore. That
    calls `on_replaced`, and a read raises `Replaced`.
    """

    def __init__(
        self, client: AsyncClient, *, clock: Clock, encryption: Encryption | None = None
    ) -> None:
        self.encryption = encryption or Encryption()
        self.on_replaced: Callable[[], None] = lambda: None
        self._history = _History()
        self._client = client
        self._clock = clock
        self._lease_id = 0
        self._lease_until = 0.0

    def readable(self, key: str, stored: bytes) -> bytes:
        """Return a value, given as it is stored, as JSON in clear. Raises Unreadable."""
        return as_json(key, self.encryption.decrypt(key, stored)[0])

    async def revision(self) -> int:
        """Return a revision that covers every write acknowledged before the call."""
        result = await self._read(self._client.range(COMPACT_KEY, count_only=True))
        return result.header.revision

    async def size_bytes(self) -> int:
        """Return the size of the database of the member that answers."""
        return (await self._client.status()).db_size

    async def has_ordered_progress(self) -> bool:
        """Return whether a progress notification is sent only after all events that it covers.

        Early releases of etcd 3.4 and 3.5 may send it before them (etcd-io/etcd#15220).
        """
        found = _RELEASE.match((await self._client.status()).version)
        if found is None:
            return False
        major, minor, patch = map(int, found.groups())
        return (major, minor, patch) >= _ORDERED_SINCE.get((major, minor), (3, 6, 0))

    async def get(self, key: str, *, revision: int = 0) -> Stored | None:
        """Return a key's value, either current or as of `revision`."""
        result = await self._read(self._client.range(key, revision=revision))
        return self._decrypted(result.kvs[0]) if result.kvs else None

    async def list(
        self, start: str, end: str, *, limit: int = 0, revision: int = 0, decrypts: bool = True
    ) -> Page:
        """Return the keys of [start, end), at most `limit`, now or as of `revision`.

        Keys that are not UTF-8 are left out. Only the last page can be empty.

        Raises:
            Compacted: the revision is compacted.
            FutureRevision: it does not exist yet.
        """
        first, stored = start.encode(), self._decrypted if decrypts else _as_stored
        while True:
            result = await self._read(
                self._client.range(between(first, end), limit=limit, revision=revision)
            )
            revision = revision or result.header.revision
            items = tuple(stored(kv) for kv in result.kvs if _is_text(kv.key))
            remaining = result.count - len(result.kvs)
            if items or not remaining:
                return Page(items, revision, remaining)
            first = result.kvs[-1].key + b"\0"

    async def create(self, key: str, value: bytes, *, ttl_s: int = 0) -> int:
        """Create a key and return its revision. With `ttl_s`, it lives at least that long.

        Raises:
            Exists: the key exists.
        """
        result = await self._put(key, value, seen=0, ttl_s=ttl_s)
        if not result.succeeded:
            raise Exists
        return result.header.revision

    async def update(self, key: str, value: bytes, *, seen: int, ttl_s: int = 0) -> int:
        """Replace a key that was last written at `seen`; return the new revision.

        Raises:
            Modified: it was written since, or deleted.
        """
        result = await self._put(key, value, seen=seen, ttl_s=ttl_s)
        if not result.succeeded:
            raise Modified(self._found(result.results[0]))
        return result.header.revision

    async def delete(self, key: str, *, seen: int) -> int:
        """Delete a key that was last written at `seen`; return the revision of the deletion.

        Raises:
            Modified: it was written since, or deleted.
        """
        result = await self._write(
            self._client.txn([ModRevision(key) == seen], [Delete(key)], [Get(key)])
        )
        if not result.succeeded:
            raise Modified(self._found(result.results[0]))
        return result.header.revision

    @asynccontextmanager
    async def watch(
        self, start: str, *, start_revision: int, previous: bool = False
    ) -> AsyncIterator["StoreWatch"]:
        """Watch the keys that begin with `start`, from a revision on."""
        watch = self._client.watch(
            prefix(start), start_revision=start_revision, previous=previous, progress_notify=True
        )
        history = self._history

        def check(batch: WatchBatch) -> None:
            if not self._continues(history, batch.header, floor=0):  # its member may lag
                raise Replaced

        try:
            async with watch.pin_cluster():
                yield StoreWatch(watch, check)
        except ClusterReplaced:
            self._end(history)
            raise

    async def hold(self, key: str, value: bytes, *, ttl_s: int) -> tuple[int, int]:
        """Write a key under a new lease; return the lease and the revision.

        The value is not encrypted, since a key rotation would not rewrite it.
        """
        lease = (await self._client.grant(ttl_s)).lease_id
        result = await self._write(self._client.txn([], [Put(key, value, lease=lease)]))
        return lease, result.header.revision

    async def renew(self, lease: int) -> bool:
        """Renew a lease of `hold`; return whether it still exists."""
        return await self._client.keep_alive_once(lease) > 0

    async def release(self, lease: int) -> None:
        """End a lease of `hold`, which deletes its key."""
        await self._client.revoke(lease)

    async def compact_to(self, revision: int) -> None:
        """Compact the history before `revision`, unless it is already compacted."""
        try:
            await self._client.compact(revision)
        except Compacted:
            return

    async def claim_compaction(self, seen_version: int, revision: int) -> tuple[bool, int, int]:
        """Claim the next compaction round, unless another server did so since `seen_version`.

        Returns whether the claim succeeded, the round's number, and the revision recorded with it.
        """
        result = await self._client.txn(
            [KeyVersion(COMPACT_KEY) == seen_version],
            [Put(COMPACT_KEY, str(revision))],
            [Get(COMPACT_KEY)],
        )
        if result.succeeded:
            return True, seen_version + 1, revision
        response = result.results[0]
        assert isinstance(response, RangeResult)
        if not response.kvs:
            return False, 0, 0
        return False, response.kvs[0].version, int(response.kvs[0].value)

    async def _read(self, request: Awaitable[RangeResult]) -> RangeResult:
        history, floor = self._history, self._history.revision
        result = await request
        if not self._continues(history, result.header, floor):
            raise Replaced
        return result

    async def _write(self, request: Awaitable[TxnResult]) -> TxnResult:
        history, floor = self._history, self._history.revision
        result = await request
        if not self._continues(history, result.header, floor) and not result.succeeded:
            raise Replaced
        if result.succeeded and (effects := _effects.get()) is not None:
            effects.has_written = True
        return result

    def _continues(self, history: _History, header: Header, floor: int) -> bool:
        """Note a response; return whether `history`, at `floor` before the request, goes on."""
        if history.cluster_id in (None, header.cluster_id) and header.revision >= floor:
            history.cluster_id = header.cluster_id
            history.revision = max(history.revision, header.revision)
        else:
            self._end(history)
        return history is self._history

    def _end(self, history: _History) -> None:
        if history is self._history:
            self._history = _History()
            self.on_replaced()

    async def _put(self, key: str, value: bytes, *, seen: int, ttl_s: int) -> TxnResult:
        value = self.encryption.encrypt(key, value)
        while True:
            lease = await self._shared_lease(ttl_s) if ttl_s else 0
            put, otherwise = Put(key, value, lease=lease), [Get(key)] if seen else []
            try:
                return await self._write(
                    self._client.txn([ModRevision(key) == seen], [put], otherwise)
                )
            except LeaseNotFound:  # it was revoked, or expired while this server was paused
                self._lease_until = 0.0

    async def _shared_lease(self, ttl_s: int) -> int:
        now = self._clock.monotonic()
        if now >= self._lease_until:
            granted = await self._client.grant(ttl_s + LEASE_SHARED_S)
            self._lease_id, self._lease_until = granted.lease_id, now + LEASE_SHARED_S
        return self._lease_id

    def _decrypted(self, kv: KeyValue) -> Stored:
        key = kv.key.decode()
        value, is_stale = self.encryption.decrypt(key, kv.value)
        return Stored(key, as_json(key, value), kv.mod_revision, is_stale)

    def _found(self, result: object) -> Stored | None:
        assert isinstance(result, RangeResult)
        return self._decrypted(result.kvs[0]) if result.kvs else None


class StoreWatch:
    """A watch on the store."""

    def __init__(self, watch: AsyncWatch, check: Callable[[WatchBatch], None]) -> None:
        self._watch = watch
        self._check = check

    async def batches(self) -> AsyncIterator[WatchBatch]:
        """Yield whole revisions; a batch without events shows the watch's progress.

        Raises:
            Compacted: the next changes are compacted.
        """
        async for batch in self._watch.batches():
            self._check(batch)
            events = tuple(event for event in batch.events if _is_text(event.kv.key))
            yield batch if len(events) == len(batch.events) else replace(batch, events=events)

    def request_progress(self) -> None:
        """Request a progress notification, which arrives as a batch without events."""
        self._watch.request_progress()


def _as_stored(kv: KeyValue) -> Stored:
    return Stored(kv.key.decode(), kv.value, kv.mod_revision)


def _is_text(key: bytes) -> bool:
    """Whether a key can be an object's. Another program may have written anything."""
    try:
        key.decode()
    except UnicodeDecodeError:
        logger.warning("skipping a key that is not UTF-8", extra={"key": repr(key)})
        return False
    return True
