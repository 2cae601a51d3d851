# Generated from async_lock.py by tools/generate_sync_client.py; do not edit.
"""Locks, read-write locks and semaphores, and what they share with elections and gates."""

import inspect
import threading
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from types import TracebackType
from typing import Literal, Self

from kvstore.client import compatibility
from kvstore.client.keys import Text
from kvstore.client.operations import Comparison
from kvstore.client.recipes.lock_errors import LockLost
from kvstore.client.recipes.queueing import (
    Deadline,
    Exclusive,
    Reader,
    Role,
    checked_timeout,
    checked_ttl,
    still_exists,
)
from kvstore.client.recipes.sync_quick_entry import QuickEntry
from kvstore.client.recipes.sync_wait_queue import QueueEntry
from kvstore.client.sync_keyspace import Keyspace
from kvstore.client.sync_runtime import finish


class Holder:
    """Holds one entry of a wait queue at a time, and reports its loss."""

    def __init__(
        self, client: Keyspace, role: Role, *, ttl: int, on_lost: Callable[[], object] | None
    ) -> None:
        if inspect.iscoroutinefunction(on_lost) or not (on_lost is None or callable(on_lost)):
            raise TypeError("on_lost must be a plain function; a coroutine can use wait_lost()")
        self._client = client
        self._role = role
        self._ttl = checked_ttl(ttl)
        self._on_lost = on_lost
        self._state_lock = threading.RLock()  # a signal handler may call `cancel`
        self._current: QueueEntry | None = None
        """The entry that waits or holds."""
        self._acquired: QueueEntry | None = None
        """The entry of the latest acquisition, which outlives its release."""

    @property
    def held(self) -> Comparison:
        """A condition for `txn` that holds until the latest acquisition is released or lost."""
        return replace(still_exists(self._latest().own), namespace=self._client.key_prefix)

    @property
    def token(self) -> int:
        """The fencing token of the latest acquisition: the create revision of its key."""
        return self._latest().own.create_revision

    @property
    def key(self) -> bytes:
        """The key of the latest acquisition, `name/<lease ID in hex>`."""
        return self._role.key_of(self.lease_id)

    @property
    def lease_id(self) -> int:
        """The lease of the latest acquisition. Keys attached to it go when it is released."""
        entry = self._latest()
        entry.is_exposed = True
        return entry.lease.lease_id

    @property
    def is_held(self) -> bool:
        """Whether it is acquired, and neither released nor lost, as far as this process knows."""
        entry = self._acquired
        return entry is not None and not (
            entry.is_inherited or entry.ended.is_set() or entry.is_lost
        )

    @property
    def is_lost(self) -> bool:
        """Whether the latest acquisition was, or may have been, lost before its release."""
        return self._acquired is not None and self._acquired.is_lost

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Wait for the loss of the latest acquisition. Return False on a timeout or a release."""
        entry = self._latest()
        if entry.is_inherited:
            raise RuntimeError(f"{self._role} belongs to the process that this one was forked from")
        entry.ended.wait(checked_timeout(timeout))
        return entry.is_lost

    def cancel(self) -> None:
        """Make a wait that is in progress raise `WaitCanceled`. Otherwise, do nothing."""
        with self._state_lock:
            entry = self._current
            if entry is not None and entry is not self._acquired and not entry.is_inherited:
                entry.cancel()

    def _latest(self) -> QueueEntry:
        if self._acquired is None:
            raise RuntimeError(f"{self._role} has not been acquired yet")
        return self._acquired

    def _new_entry(self, role: Role, deadline: Deadline) -> QueueEntry:
        return QueueEntry(self._client, role, self._client.lease(self._ttl), deadline)

    def _occupy(self, entry: QueueEntry) -> None:
        with self._state_lock:
            if self._current is not None and not self._current.is_inherited:
                raise RuntimeError(
                    f"this object already holds or awaits {self._role}, and is not reentrant: "
                    "release it first, even if it was lost, or create one per thread or task"
                )
            self._current = entry

    def _acquire(self, role: Role, timeout: float | None) -> None:
        deadline = Deadline(self._client.clock, timeout)
        entry = self._new_entry(role, deadline)
        try:
            self._occupy(entry)
            entry.acquire()
            with self._state_lock:
                self._acquired = entry
            entry.announce_loss(self._on_lost)
        except BaseException:
            if self._current is entry:
                self._current = None
                finish(entry.leave)
            raise

    def _release(self, error: BaseException | None = None) -> None:
        """Release, and report a loss: by raising, or as a note on the `error` that is under way."""
        with self._state_lock:
            entry = self._current
            if entry is None or entry is not self._acquired:
                raise RuntimeError(f"cannot release {self._role}: this object does not hold it")
            self._current = None
        if entry.is_inherited:
            return
        finish(entry.release)
        if entry.is_lost and error is None:
            raise entry.lost_error()
        if entry.is_lost and error is not None and not isinstance(error, LockLost):
            error.add_note(str(entry.lost_error()))

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        """Release, unless the block has done so.

        Raises:
            LockLost: it was lost during the block. An exception of the block gets a note instead.
        """
        if self._current is not None and self._current is self._acquired:
            self._release(error)


class Lock(Holder):
    """A fair distributed lock, one side of a read-write lock, or one permit of a semaphore.

    It is not reentrant, and is reusable after its release. Each thread or task needs its own.
    """

    def __init__(
        self,
        client: Keyspace,
        role: Role,
        *,
        ttl: int,
        timeout: float | None,
        on_lost: Callable[[], object] | None,
    ) -> None:
        super().__init__(client, role, ttl=ttl, on_lost=on_lost)
        self._timeout = checked_timeout(timeout)

    def _new_entry(self, role: Role, deadline: Deadline) -> QueueEntry:
        if compatibility.is_simulated() or not self._client.__kvstore__.reuses_leases:
            return super()._new_entry(role, deadline)
        return QuickEntry(self._client, role, self._ttl, deadline)

    def __enter__(self) -> Self:
        """Acquire the lock."""
        self.acquire()
        return self

    def acquire(self, *, timeout: float | None = None) -> Literal[True]:
        """Wait for the lock. If this raises or is canceled, the caller has left the queue.

        Args:
            timeout: replaces the lock's own timeout. 0 tries once; `math.inf` waits forever.

        Raises:
            WaitTimeout: others are still ahead after the timeout.
            LockLost: the lease ended, or the key was deleted, during the wait.
            WaitCanceled: `cancel` was called.
            RecipeConflict: a semaphore is in use with another limit.
            RuntimeError: this object already holds or awaits the lock.
        """
        self._acquire(self._role, self._timeout if timeout is None else timeout)
        return True

    def release(self) -> None:
        """Release the lock. If no member responds, it is released when its lease expires.

        Raises:
            LockLost: the lock was lost before, so the work under it may not have been exclusive.
            RuntimeError: this object does not hold the lock.
        """
        self._release()


class ReadWriteLock:
    """A fair lock for many readers or one writer. Threads and tasks can share this object."""

    def __init__(
        self,
        client: Keyspace,
        name: Text,
        *,
        ttl: int,
        timeout: float | None,
        on_lost: Callable[[], object] | None,
    ) -> None:
        self._reader, self._writer = Reader(name), Exclusive(name)
        self._lock = partial(
            Lock, client, ttl=ttl, timeout=checked_timeout(timeout), on_lost=on_lost
        )

    def read(self) -> Lock:
        """Return a new lock that waits for the writers that came before it."""
        return self._lock(self._reader)

    def write(self) -> Lock:
        """Return a new lock that waits for all that came before it, as `client.lock` does."""
        return self._lock(self._writer)
