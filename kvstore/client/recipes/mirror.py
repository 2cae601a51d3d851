"""The contents of a cache, and its unread changes. No I/O; one writer and any number of readers."""

import os
import struct
import threading
from abc import abstractmethod
from bisect import bisect_left
from collections import OrderedDict
from collections.abc import Callable, ItemsView, Iterable, Iterator, KeysView, Mapping, ValuesView
from dataclasses import dataclass
from typing import Final, TypeVar, overload
from weakref import WeakSet

from kvstore.client.keys import Text, encoded
from kvstore.client.recipes.markers import is_marker
from kvstore.client.recipes.queueing import shown
from kvstore.client.recipes.state_errors import CacheFailed
from kvstore.client.values import KeyValue, WatchBatch

Default = TypeVar("Default")

Records = dict[bytes, bytes]
"""Each key's metadata and value in one `bytes`, which takes half the overhead of a `KeyValue`."""
_METADATA: Final = struct.Struct("<4q")


def record_of(kv: KeyValue) -> bytes:
    return _METADATA.pack(kv.create_revision, kv.mod_revision, kv.version, kv.lease) + kv.value


def _value(record: bytes | None) -> bytes | None:
    return None if record is None else record[_METADATA.size :]


@dataclass(frozen=True, slots=True)
class CacheChange:
    """A key of a cache was created, written or deleted."""

    key: bytes
    value: bytes | None
    """None if the key was deleted."""
    previous: bytes | None
    """The value that was last reported; None if the key is new."""
    revision: int
    """The revision of the write. For a deletion, the one at which the cache noticed it."""


def _change(key: bytes, old: bytes | None, new: bytes | None, noticed_at: int) -> CacheChange:
    revision = noticed_at if new is None else _METADATA.unpack_from(new)[1]
    return CacheChange(key, _value(new), _value(old), revision)


class PrefixMapping(Mapping[bytes, bytes]):
    """Maps the full keys under a prefix to their values. Lookups also take `str`.

    Looking up a key outside the prefix raises ValueError, because it may well exist in the store.
    """

    def __init__(self, prefix: bytes) -> None:
        self.prefix = prefix

    @abstractmethod
    def _record(self, key: bytes) -> bytes | None: ...

    def _find(self, key: Text) -> bytes | None:
        key = encoded(key)
        if not key.startswith(self.prefix):
            raise ValueError(
                f"{shown(key)} is outside the cache of {shown(self.prefix)}: "
                f"use the full key, such as {shown(self.prefix + key)}"
            )
        return self._record(key)

    def __getitem__(self, key: Text) -> bytes:
        """Return the value of a key."""
        if (value := _value(self._find(key))) is None:
            raise KeyError(key)
        return value

    def __contains__(self, key: object) -> bool:
        """Return whether a key exists."""
        return isinstance(key, str | bytes) and self._find(key) is not None

    @overload
    def get(self, key: Text, /) -> bytes | None: ...
    @overload
    def get(self, key: Text, /, default: bytes | Default) -> bytes | Default: ...
    def get(self, key: Text, /, default: object = None) -> object:
        """Return the value of a key, or `default` if it does not exist."""
        value = _value(self._find(key))
        return default if value is None else value

    def entry(self, key: Text) -> KeyValue | None:
        """Return a key with its value, revisions and lease, or None if it does not exist."""
        if (record := self._find(key)) is None:
            return None
        return KeyValue(encoded(key), record[_METADATA.size :], *_METADATA.unpack_from(record))


class CacheSnapshot(PrefixMapping):
    """The keys under a prefix at `revision`, in key order. It never changes."""

    def __init__(self, prefix: bytes, records: Records, revision: int) -> None:
        super().__init__(prefix)
        self.revision = revision
        self._records = records

    def _record(self, key: bytes) -> bytes | None:
        return self._records.get(key)

    def __iter__(self) -> Iterator[bytes]:
        """Iterate over the keys."""
        return iter(sorted(self._records))

    def __len__(self) -> int:
        """Return the number of keys."""
        return len(self._records)


class Listing:
    """New contents that are being loaded. They share keys and unchanged records with the old."""

    def __init__(self, old: Records) -> None:
        self.records: Records = {}
        self._old = old
        self._old_keys = sorted(old)

    def add(self, kv: KeyValue) -> None:
        if is_marker(kv.key):
            return
        record, old = record_of(kv), self._old.get(kv.key)
        key = kv.key if old is None else self._old_keys[bisect_left(self._old_keys, kv.key)]
        self.records[key] = old if old == record else record


class Subscription:
    """Calls `wake` after each update of a mirror, for as long as something refers to it."""

    def __init__(self, wake: Callable[[], None], *, keeps_changes: bool) -> None:
        self.wake = wake
        self.keeps_changes = keeps_changes
        self.unread: OrderedDict[bytes, tuple[bytes | None, int]] = OrderedDict()
        """For each changed key, the record that the reader knows and the revision of the change.

        Changes of one key merge, so this never outgrows the old and the new contents together.
        """

    def record(self, key: bytes, old: bytes | None, new: bytes | None, revision: int) -> None:
        known, _ = self.unread.get(key, (old, 0))
        if known == new:
            self.unread.pop(key, None)
        else:
            self.unread[key] = (known, revision)


class Mirror(PrefixMapping):
    """The keys under a prefix at the latest revision that has been applied.

    Reads raise `CacheFailed` unless the mirror is being updated. Iteration, `keys`, `items` and
    `values` use a snapshot.
    """

    def __init__(self, prefix: bytes) -> None:
        super().__init__(prefix)
        self._lock = threading.Lock()  # never held across I/O or a callback
        self._records: Records = {}
        self._is_shared = False
        """Whether a snapshot refers to `_records`, so that the next write has to copy them."""
        self._revision = 0
        self._subscriptions: WeakSet[Subscription] = WeakSet()
        self._pid = os.getpid()
        self._end: str | None = None
        self._failure: BaseException | None = None
        self._is_failure_reported = False

    def __repr__(self) -> str:
        """Describe the cache without its contents."""
        return f"<cache of {shown(self.prefix)} at revision {self._revision}>"

    # --- readers ---

    @property
    def revision(self) -> int:
        """The revision at which the store had exactly these contents."""
        self._check()
        return self._revision

    def snapshot(self) -> CacheSnapshot:
        """Return the current contents, to read several keys at one revision. No value is copied."""
        self._check()
        with self._lock:
            self._is_shared = True
            return CacheSnapshot(self.prefix, self._records, self._revision)

    def __iter__(self) -> Iterator[bytes]:
        """Iterate over the keys of a snapshot."""
        return iter(self.snapshot())

    def __len__(self) -> int:
        """Return the number of keys."""
        self._check()
        with self._lock:
            return len(self._records)

    def keys(self) -> KeysView[bytes]:
        """Return the keys of a snapshot."""
        return self.snapshot().keys()

    def items(self) -> ItemsView[bytes, bytes]:
        """Return the keys and values of a snapshot."""
        return self.snapshot().items()

    def values(self) -> ValuesView[bytes]:
        """Return the values of a snapshot."""
        return self.snapshot().values()

    def _record(self, key: bytes) -> bytes | None:
        self._check()
        with self._lock:
            return self._records.get(key)

    @property
    def _is_inherited(self) -> bool:
        return self._pid != os.getpid()

    def _check(self) -> None:
        if self._is_inherited:
            reason = "belongs to the parent process: open a new one after the fork"
        elif self._end is not None:
            reason = self._end
            self._is_failure_reported = True
        elif not self._revision:
            reason = "has not been loaded: use it as a context manager, or call open()"
        else:
            return
        raise CacheFailed(f"the cache of {shown(self.prefix)} {reason}") from self._failure

    def _subscribe(self, subscription: Subscription, *, initial: bool = False) -> None:
        self._check()
        with self._lock:
            if initial:
                subscription.unread = OrderedDict.fromkeys(sorted(self._records), (None, 0))
            self._subscriptions.add(subscription)

    def _next_change(self, subscription: Subscription) -> CacheChange | None:
        self._check()
        with self._lock:
            if not subscription.unread:
                return None
            key, (known, revision) = subscription.unread.popitem(last=False)
            return _change(key, known, self._records.get(key), revision)

    # --- the writer ---

    def _apply(self, batch: WatchBatch) -> Iterable[CacheChange]:
        """Apply whole revisions atomically, and return their changes."""
        events = [event for event in batch.events if not is_marker(event.kv.key)]
        steps = []
        with self._lock:
            if events and self._is_shared:
                self._records, self._is_shared = self._records.copy(), False
            for event in events:
                key, new = event.kv.key, None if event.is_delete else record_of(event.kv)
                steps.append((key, self._records.get(key), new, event.kv.mod_revision))
                if new is None:
                    self._records.pop(key, None)
                else:
                    self._records[key] = new
            # After a failover, a member that lags can report progress up to an earlier revision.
            self._revision = max(self._revision, batch.revision)
            self._publish(lambda: steps)
        return (_change(*step) for step in steps)

    def _replace(self, listing: Records, revision: int) -> Iterable[CacheChange]:
        """Switch to a complete listing atomically. Return the differences, computed on demand."""
        old = self._records
        changed = [key for key in old if key not in listing]
        changed += (key for key, record in listing.items() if old.get(key) is not record)

        def steps() -> Iterator[tuple[bytes, bytes | None, bytes | None, int]]:
            return ((key, old.get(key), listing.get(key), revision) for key in changed)

        with self._lock:
            self._records, self._is_shared, self._revision = listing, False, revision
            self._publish(steps)
        return (_change(*step) for step in steps())

    def _publish(
        self, steps: Callable[[], Iterable[tuple[bytes, bytes | None, bytes | None, int]]]
    ) -> None:
        for subscription in self._subscriptions:
            if subscription.keeps_changes:
                for step in steps():
                    subscription.record(*step)
            subscription.wake()

    def _stop(self, reason: str, failure: BaseException | None = None) -> None:
        """Make all reads raise from now on. The first reason stays."""
        with self._lock:
            if self._end is None:
                self._failure, self._end = failure, reason
            self._publish(tuple)
