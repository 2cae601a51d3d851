"""The rules of the wait queue that locks, semaphores, elections, gates and barriers share. No I/O.

As in etcd's `concurrency` package, each participant writes one *entry*, the key `name/<lease ID in
hex>`, attached to a lease of its own. Entries are ordered by create revision, so the set of entries
ahead of a participant only shrinks: once its turn has come, it lasts until its own entry is gone.

An entry's value is a *mark* that states its role, and whether it waits or holds. The mark of an
exclusive holder proves that no entry is ahead of it. Its successor sees that mark in the deletion
event, and needs no query, which would make the server scan the whole queue. An entry with an
unknown value, such as the empty one of etcdctl, is exclusive and proves nothing.
"""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Final

from kvstore.base.clock import Clock
from kvstore.client.endpoints import require_seconds
from kvstore.client.keys import Keys, Text, encoded, prefix
from kvstore.client.operations import (
    Comparison,
    CreateRevision,
    Get,
    ModRevision,
    Operation,
    Put,
    Txn,
    Value,
    integer,
)
from kvstore.client.recipes.lock_errors import RecipeConflict
from kvstore.client.values import Event, KeyValue

_LOCK_HELD: Final = b"kvstore:lock:held"
_READER: Final = b"kvstore:lock:read"

_TXN_WIDTH: Final = 64
"""Nested transactions share a server's default limit of 128 operations, so two levels get half."""
PARTIES_MAX: Final = _TXN_WIDTH * _TXN_WIDTH


class Deadline:
    """The end of a wait of `timeout` seconds from now; None never ends."""

    def __init__(self, clock: Clock, timeout: float | None) -> None:
        self.timeout = checked_timeout(timeout)
        self._clock = clock
        self._end = math.inf if timeout is None else clock.monotonic() + timeout

    @property
    def remaining_s(self) -> float | None:
        return None if self._end == math.inf else max(self._end - self._clock.monotonic(), 0.0)

    @property
    def has_passed(self) -> bool:
        return self.remaining_s == 0.0


def checked_timeout(timeout: float | None) -> float | None:
    """Return `timeout`, or raise ValueError if it is negative or NaN."""
    if timeout is None:
        return None
    require_seconds(timeout, "timeout")
    if not timeout >= 0:
        raise ValueError(f"timeout is {timeout}: pass seconds, 0 to try once, or None for no limit")
    return timeout


def checked_ttl(ttl: int) -> int:
    """Return `ttl`, or raise if it is not positive: the server would grant its shortest lease."""
    if (seconds := integer(ttl, "ttl")) < 1:
        raise ValueError(
            f"ttl is {ttl}: pass how many seconds the others wait after this process has died."
            " The lease is renewed for as long as it runs"
        )
    return seconds


def _checked_count(count: int, what: str) -> int:
    if type(count) is not int:
        raise TypeError(f"{what} must be an int, not {type(count).__name__}")
    if count < 1:
        raise ValueError(f"{what} must be at least 1, not {count}")
    return count


def shown(key: bytes) -> str:
    """Return a key or value quoted for an error message."""
    return repr(key.decode(errors="backslashreplace"))


@dataclass(frozen=True, slots=True)
class View:
    """The queue at one revision, as seen from the entry `own`."""

    own: KeyValue
    ahead: Sequence[KeyValue]
    """The nearest entries ahead, newest first."""
    is_complete: bool
    """Whether `ahead` reaches the front of the queue."""
    key_count: int
    """An upper bound on the length of the queue."""
    revision: int


class Verdict(Enum):
    GO = 1
    """The participant's turn has come."""
    READ_FURTHER = 2
    """The view is too short to decide."""


@dataclass(frozen=True, slots=True)
class Wait:
    """Watch `keys` until one of `blockers` is deleted, or with `sees_puts`, is changed."""

    keys: Keys
    blockers: frozenset[bytes]
    sees_puts: bool = False
    is_last: bool = False
    """Whether that event is all that the participant still needs."""
    last_mark: bytes | None = None
    """A value of the deleted entry that proves the same."""

    @classmethod
    def for_change(cls, entry: KeyValue) -> "Wait":
        return cls(entry.key, frozenset([entry.key]), sees_puts=True)

    def is_final(self, event: Event) -> bool:
        """Whether the participant's turn has come with `event`, which ended the wait."""
        # A compaction can remove `previous` from an event.
        return self.is_last or (
            event.previous is not None and event.previous.value == self.last_mark
        )


class Role:
    """One way to take part in the queue `name`."""

    kind: str
    """What error messages call the recipe."""
    waiting: bytes
    holding: bytes
    view_size = 4
    """How many keys the first query returns."""

    def __init__(self, name: Text) -> None:
        self.name = encoded(name)
        self.keys = prefix(self.name + b"/")

    def __str__(self) -> str:
        return f"{self.kind} {shown(self.name)}"

    def key_of(self, lease_id: int) -> bytes:
        return b"%s/%x" % (self.name, lease_id)

    def is_entry(self, kv: KeyValue) -> bool:
        """Whether a key under the name is in this queue, and not data or part of a nested name."""
        return kv.lease != 0 and kv.key == self.key_of(kv.lease)

    def newest(self, limit: int, *, before: int = 0, revision: int = 0) -> Get:
        """Return the query for the newest keys, optionally those created `before` a revision."""
        return Get(
            self.keys,
            limit=limit,
            revision=revision,
            sort_by="create",
            descending=True,
            max_create_revision=max(before - 1, 0),
        )

    def join(self, lease_id: int) -> Txn:
        """Return the idempotent transaction that creates an entry, marked as held if it is alone.

        Either branch has two results. The first is nested, and starts with the newest keys unless
        there are none. The second is the entry.
        """
        key, newest = self.key_of(lease_id), self.newest(self.view_size)
        hold, wait = (Put(key, mark, lease=lease_id) for mark in (self.holding, self.waiting))
        create = Txn([CreateRevision(self.keys) == 0], [hold], [newest, wait])
        retry = Txn(success=[newest])
        return Txn([CreateRevision(key) == 0], [create, Get(key)], [retry, Get(key)])

    def try_join(self, lease_id: int, *, free_at: int, view_size: int) -> Txn:
        """Return the idempotent transaction that creates an entry only if its turn has come.

        `free_at` is a revision at which a new entry would not have had to wait, or 0. The last
        result is the entry, if it exists. If not, the one before has the newest keys.
        """
        key = self.key_of(lease_id)
        hold = Put(key, self.holding, lease=lease_id)
        otherwise = [*self._share(hold), self.newest(view_size), Get(key)]
        return Txn([CreateRevision(self.keys) < free_at + 1], [hold, Get(key)], otherwise)

    def _share(self, hold: Put) -> list[Operation]:
        """Return operations that apply `hold` if the server can tell that no key is in its way."""
        return []

    def decide(self, view: View) -> Verdict | Wait:
        """Return what the participant has to do next."""
        raise NotImplementedError


def _wait_for_nearest(
    blockers: Sequence[KeyValue], view: View, last_mark: bytes | None = _LOCK_HELD
) -> Verdict | Wait:
    if not blockers:
        return Verdict.GO if view.is_complete else Verdict.READ_FURTHER
    key = blockers[0].key
    is_last = view.is_complete and len(blockers) == 1
    return Wait(key, frozenset([key]), is_last=is_last, last_mark=last_mark)


class Exclusive(Role):
    """A lock, or the write side of a read-write lock: waits for every entry ahead."""

    kind = "lock"
    waiting = b"kvstore:lock:waiting"
    holding = _LOCK_HELD

    def decide(self, view: View) -> Verdict | Wait:
        return _wait_for_nearest(view.ahead, view)


class Reader(Role):
    """The read side of a read-write lock: waits for every entry ahead that is not a reader."""

    kind = "read lock"
    waiting = holding = _READER
    view_size = 32

    def _share(self, hold: Put) -> list[Operation]:
        return [Txn([Value(self.keys) == _READER, CreateRevision(hold.key) == 0], [hold])]

    def decide(self, view: View) -> Verdict | Wait:
        return _wait_for_nearest([kv for kv in view.ahead if kv.value != _READER], view)


class Candidate(Role):
    """A candidate in an election. Observers read its value, so it cannot carry a mark."""

    kind = "election"

    def __init__(self, name: Text, value: Text = b"") -> None:
        super().__init__(name)
        self.waiting = self.holding = encoded(value)

    def is_entry(self, kv: KeyValue) -> bool:
        """Accept any key directly under the name, since etcdctl would report it as the leader."""
        return b"/" not in kv.key[len(self.name) + 1 :]

    def decide(self, view: View) -> Verdict | Wait:
        return _wait_for_nearest(view.ahead, view, last_mark=None)


class GateHolder(Role):
    """Keeps a gate closed, and never waits."""

    kind = "gate"
    waiting = holding = b"kvstore:gate:held"

    def decide(self, view: View) -> Verdict | Wait:
        return Verdict.GO


def _conflict(role: Role, oldest: KeyValue) -> RecipeConflict:
    return RecipeConflict(
        f"{role} is in use with other settings: its oldest key {shown(oldest.key)} has the value "
        f"{shown(oldest.value)}, not {shown(role.waiting)}. Use the same settings or another name"
    )


class Permit(Role):
    """One of the `limit` permits of a semaphore: waits until fewer than `limit` entries are ahead.

    Only the first waiter watches the holders. Each of the others watches its predecessor, and
    becomes the first waiter when that one marks itself as a holder.
    """

    kind = "semaphore"

    def __init__(self, name: Text, limit: int) -> None:
        super().__init__(name)
        self._limit = _checked_count(limit, "limit")
        self.view_size = min(limit, 1024)
        self.waiting = b"kvstore:semaphore:%d:waiting" % limit
        self.holding = b"kvstore:semaphore:%d:held" % limit

    def decide(self, view: View) -> Verdict | Wait:
        """Raises RecipeConflict if the oldest entry has another limit."""
        if others := [kv for kv in view.ahead if kv.value not in (self.waiting, self.holding)]:
            if not view.is_complete:
                return Verdict.READ_FURTHER
            if others[-1] is view.ahead[-1]:
                raise _conflict(self, others[-1])
            # That participant will either find its mistake and leave, or become the oldest.
            return Wait.for_change(others[0])
        if len(view.ahead) < self._limit:
            return Verdict.GO if view.is_complete else Verdict.READ_FURTHER
        if view.ahead[0].value != self.holding:
            return Wait.for_change(view.ahead[0])
        # A holder has fewer than `limit` entries ahead of it, so the view has them all.
        return Wait(self.keys, frozenset(kv.key for kv in view.ahead), is_last=True)


class Party(Role):
    """A party at a barrier. One that completes a group writes each member's index to its entry."""

    kind = "barrier"
    withdrawn = b"kvstore:barrier:withdrawn"
    _PASSED = b"kvstore:barrier:passed:"

    def __init__(self, name: Text, parties: int) -> None:
        super().__init__(name)
        self.parties = _checked_count(parties, "parties")
        if parties > PARTIES_MAX:
            raise ValueError(f"a barrier has at most {PARTIES_MAX} parties, not {parties}")
        self.waiting = self.holding = b"kvstore:barrier:%d:waiting" % parties

    def index_of(self, entry: KeyValue) -> int | None:
        """Return the index with which an entry has passed, or None if it has not."""
        has_passed = entry.value.startswith(self._PASSED)
        return int(entry.value.removeprefix(self._PASSED)) if has_passed else None

    def decide(self, view: View) -> Verdict | Wait:
        """Return GO if a group is complete. Raises RecipeConflict if the oldest party disagrees."""
        present = self._present(view)
        is_unanimous = all(kv.value == self.waiting for kv in present)
        if not view.is_complete and (view.key_count >= self.parties or not is_unanimous):
            return Verdict.READ_FURTHER
        if present[0].value != self.waiting:
            raise _conflict(self, present[0])
        return Verdict.GO if len(self._group(view)) == self.parties else Wait.for_change(view.own)

    def trip(self, view: View) -> Txn:
        """Return the transaction that lets the oldest complete group pass.

        It has no effect if an entry has changed since `view`. If a party has left, its lease is
        gone, and the server rejects the whole transaction.
        """
        puts = [
            Put(kv.key, b"%s%d" % (self._PASSED, index), lease=kv.lease)
            for index, kv in enumerate(self._group(view))
        ]
        chunks = [Txn(success=puts[at : at + _TXN_WIDTH]) for at in range(0, len(puts), _TXN_WIDTH)]
        return Txn([ModRevision(self.keys) < view.revision + 1], chunks)

    def _present(self, view: View) -> list[KeyValue]:
        """Return the entries that have neither passed nor withdrawn, oldest first."""
        return [
            kv
            for kv in (*reversed(view.ahead), view.own)
            if kv.value != self.withdrawn and not kv.value.startswith(self._PASSED)
        ]

    def _group(self, view: View) -> list[KeyValue]:
        return [kv for kv in self._present(view) if kv.value == self.waiting][: self.parties]


def still_exists(entry: KeyValue) -> Comparison:
    """Return the condition that `entry` has not been deleted since it was read."""
    return CreateRevision(entry.key) == entry.create_revision


class Leaders:
    """Tracks the leader of an election, revision by revision."""

    def __init__(self, role: Candidate) -> None:
        self._role = role
        self._entries: dict[bytes, KeyValue] = {}
        """In the order of their creation."""
        self._shown: KeyValue | None = None

    def start(self, keys: Iterable[KeyValue]) -> KeyValue | None:
        """Reset to the election's current keys; return the leader's key if it changed."""
        entries = sorted(filter(self._role.is_entry, keys), key=lambda kv: kv.create_revision)
        self._entries = {kv.key: kv for kv in entries}
        return self._new_leader()

    def change(self, events: Iterable[Event]) -> KeyValue | None:
        """Apply the events of one revision; return the leader's key if it changed."""
        for event in events:
            if event.is_delete:
                self._entries.pop(event.kv.key, None)
            elif self._role.is_entry(event.kv):
                self._entries[event.kv.key] = event.kv
        return self._new_leader()

    def _new_leader(self) -> KeyValue | None:
        leader = next(iter(self._entries.values()), None)
        if leader is None or leader == self._shown:
            return None
        self._shown = leader
        return leader
