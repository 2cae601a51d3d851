"""The keys of one job, and the operations that PyTorch needs on them.

Under `PREFIX/JOB/`, the key `state` holds the rendezvous state, and `store/` the store's keys. They
share one lease, which every node renews, so they outlive any one node and expire after the last.
"""

import hashlib
import logging
import math
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import TypeVar
from urllib.parse import quote

from kvstore.base.errors import Compacted, KvstoreError, LeaseExists, LeaseNotFound
from kvstore.client import Client, Get, KeyValue, ModRevision, Put, RangeResult, calls
from kvstore.client import prefix as with_prefix
from kvstore.client.errors import ClientClosed
from kvstore.client.keys import Text, encoded
from kvstore.client.recipes.sync_transaction import Transaction
from kvstore.client.sync_runtime import Background

logger = logging.getLogger(__name__)

_Item = TypeVar("_Item")
_Result = TypeVar("_Result")

_STATE = "state"
_STORE = b"store/"
_TXN_KEYS_MAX = 64
"""Well below the default of `--max-txn-ops`. PyTorch passes one key per node."""
_RECHECK_S = 5.0
"""A wait reads its key this often, to notice an outage that a watch would silently sit out."""
_RENEWALS_PER_TTL = 4


class KeyMissing(TimeoutError):
    """A wait for a key has timed out."""


class Job:
    """One node's access to the keys of a job. Thread-safe.

    Every write is applied exactly once, also if the leader fails meanwhile. An operation raises the
    client's errors if the cluster is unavailable for longer than the client's timeout.
    """

    def __init__(self, client: Client, name: str, *, prefix: str, ttl_s: int) -> None:
        if not name:
            raise ValueError("the job's ID is empty")
        self.prefix = f"{prefix.removesuffix('/')}/{quote(name, safe='')}/"
        self._client = client.namespace(self.prefix).until_closed()
        self._ttl_s = ttl_s
        # Derived from the name, so that nodes share the lease without having to agree on one.
        digest = hashlib.sha256(f"torchrun {self.prefix}".encode()).digest()
        self.lease_id = int.from_bytes(digest[:8]) >> 1
        self._keeper: Background | None = None

    # --- the lease

    def join(self, *, after_leaving: Callable[[], None] | None = None) -> None:
        """Keep the job's keys alive until `leave`, or until the client is closed."""
        grant = calls.idempotent(calls.grant(self._ttl_s, lease_id=self.lease_id))
        ttl_s = 0
        while not ttl_s:  # an existing lease may expire between the two requests
            with suppress(LeaseExists):
                self._client.exchange(grant)
            ttl_s = self._client.keep_alive_once(self.lease_id)
        keep_alive = partial(self._keep_alive, ttl_s / _RENEWALS_PER_TTL, after_leaving)
        self._keeper = Background(keep_alive, name="kvstore-torchrun")
        self._keeper.start()

    def leave(self) -> None:
        """Stop renewing the lease. It does not block, so that a finalizer can call it."""
        if self._keeper is not None:
            self._keeper.stopping.set()

    def _keep_alive(self, interval_s: float, after_leaving: Callable[[], None] | None) -> None:
        assert self._keeper is not None
        while not self._keeper.stopping.wait(interval_s):
            try:
                if not self._client.within(interval_s).keep_alive_once(self.lease_id):
                    raise LeaseNotFound
            except ClientClosed:
                break
            except KvstoreError as error:
                logger.warning("cannot renew the keys under %s: %s", self.prefix, error)
        if after_leaving is not None:
            after_leaving()

    # --- the rendezvous state

    def state(self) -> tuple[bytes, int] | None:
        """Return the state and its revision, or None if there is none."""
        kv = self._client.get(_STATE)
        return None if kv is None else (kv.value, kv.mod_revision)

    def swap_state(self, state: bytes, revision: int) -> tuple[bytes, int, bool] | None:
        """Replace the state if it is still at `revision`, where 0 means that there is none.

        Returns:
            The current state, its revision, and whether it is `state`; None if there is none.
        """
        # A retry cannot be applied twice, because the first success changes the revision.
        result = self._client.txn(
            compare=[ModRevision(_STATE) == revision],
            success=[Put(_STATE, state, lease=self.lease_id), Get(_STATE)],
            failure=[Get(_STATE)],
            idempotent=True,
        )
        kv = _found(result.results[-1])
        return None if kv is None else (kv.value, kv.mod_revision, kv.value == state)

    # --- the store: writes

    def set(self, pairs: Sequence[tuple[str, Text]]) -> None:
        """Write keys in order. A long list takes several transactions."""

        def write(batch: Sequence[tuple[str, Text]], transaction: Transaction) -> None:
            for key, value in batch:
                transaction.put(_key(key), value, lease=self.lease_id)

        for batch in _batches(pairs):
            self._transact(partial(write, batch))

    def add(self, key: str, amount: int) -> int:
        """Add to a decimal number, which starts at 0, and return the sum.

        Raises:
            ValueError: the key holds something else.
        """

        def added(old: bytes | None) -> bytes:
            try:
                number = 0 if old is None else int(old)
            except ValueError:
                raise ValueError(f"cannot add to {key!r}: its value is not an integer") from None
            return b"%d" % (number + amount)

        return int(self._update(key, added) or 0)

    def append(self, key: str, value: Text) -> None:
        """Append to a value, which starts empty."""
        self._update(key, lambda old: (old or b"") + encoded(value))

    def compare_set(self, key: str, expected: Text, desired: Text) -> bytes:
        """Write `desired` if the value is `expected`, and return the resulting value.

        As in PyTorch's stores, a missing key matches only an empty `expected`, and is otherwise
        reported as `expected`.
        """
        wanted = encoded(expected)
        new = self._update(key, lambda old: encoded(desired) if (old or b"") == wanted else None)
        return wanted if new is None else new

    def delete(self, key: str) -> bool:
        """Delete a key, and return whether it existed."""

        def delete(transaction: Transaction) -> bool:
            exists = transaction.get(_key(key)) is not None
            if exists:
                transaction.delete(_key(key))
            return exists

        return self._transact(delete)

    def _update(self, key: str, change: Callable[[bytes | None], bytes | None]) -> bytes | None:
        """Write `change(value)` unless that is None, and return the resulting value."""

        def update(transaction: Transaction) -> bytes | None:
            old = transaction.get(_key(key))
            if (new := change(old)) is None:
                return old
            transaction.put(_key(key), new, lease=self.lease_id)
            return new

        return self._transact(update)

    def _transact(self, function: Callable[[Transaction], _Result]) -> _Result:
        return self._client.transact(function, timeout=self._client.timeout_s)

    # --- the store: reads

    def has(self, keys: Sequence[str]) -> bool:
        """Return whether all keys exist."""
        return all(kv is not None for kv in self._read(keys))

    def count(self) -> int:
        """Return the number of keys."""
        return self._client.range(with_prefix(_STORE), count_only=True).count

    def keys(self) -> list[str]:
        """Return all keys, sorted."""
        kvs = self._client.scan(with_prefix(_STORE), keys_only=True)
        return [kv.key.removeprefix(_STORE).decode() for kv in kvs]

    def get(self, keys: Sequence[str], timeout_s: float = math.inf) -> list[bytes]:
        """Wait until each key has been written, and return the values.

        Raises:
            KeyMissing: a key is still missing after `timeout_s` seconds in total.
        """
        deadline = self._client.clock.monotonic() + timeout_s
        values = []
        for key, kv in zip(keys, self._read(keys), strict=True):
            if (written := kv or self._wait(key, deadline)) is None:
                raise KeyMissing(f"no node wrote {key!r} within {timeout_s:g} s")
            values.append(written.value)
        return values

    def _read(self, keys: Sequence[str]) -> Iterator[KeyValue | None]:
        for batch in _batches(keys):
            result = self._client.txn(success=[Get(_key(key)) for key in batch], idempotent=True)
            yield from map(_found, result.results)

    def _wait(self, key: str, deadline: float) -> KeyValue | None:
        while True:
            result = self._client.range(_key(key))
            left_s = deadline - self._client.clock.monotonic()
            if result.kvs or left_s <= 0:
                return _found(result)
            start = result.header.revision + 1
            with (
                suppress(Compacted),  # the next read covers what the watch has missed
                self._client.watch(_key(key), start_revision=start, no_deletes=True) as watch,
            ):
                batch = watch.next_batch(min(left_s, _RECHECK_S))
                if batch is not None and batch.events:
                    return batch.events[0].kv


def _key(key: str) -> bytes:
    return _STORE + encoded(key)


def _found(result: object) -> KeyValue | None:
    assert isinstance(result, RangeResult)
    return result.kvs[0] if result.kvs else None


def _batches(items: Sequence[_Item]) -> Iterator[Sequence[_Item]]:
    for start in range(0, len(items), _TXN_KEYS_MAX):
        yield items[start : start + _TXN_KEYS_MAX]
