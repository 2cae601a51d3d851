"""Leases and locks as a model for the linearizability search.

The state includes the earliest possible time: that of the latest invocation or expiry so far. A
renewal lasts its TTL from then on. Expiry is lazy: it is part of the step that needs the lease to
be gone, and moves the time to the lease's deadline. A step is impossible once the time is past its
operation's return.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from kvstore.check.components import components
from kvstore.check.history import FOREVER, History, Operation, Outcome
from kvstore.check.json_value import frozen, integer, text
from kvstore.check.linearizability import Call, Part
from kvstore.check.persistent_map import PersistentMap
from kvstore.check.store_evidence import LEASE_KINDS, revision_of

_OVERDUE = -FOREVER
"""The deadline of a lease whose TTL was reported as negative. Its keys may be deleted later."""


class Leases(NamedTuple):
    """The existing leases, each with the earliest time at which it may expire."""

    now: float
    deadlines: PersistentMap[float]

    def deadline(self, lease: int) -> float | None:
        """Return the lease's deadline; None if it does not exist."""
        return self.deadlines.get(str(lease))

    def is_alive(self, lease: int) -> bool:
        """Whether the lease can be used."""
        return self.deadline(lease) not in {None, _OVERDUE}

    def at(self, time: float) -> "Leases":
        """Advance to `time`, unless it has passed."""
        return self if time <= self.now else Leases(time, self.deadlines)

    def until(self, lease: int, deadline: float) -> "Leases":
        """Set a lease's deadline."""
        return Leases(self.now, self.deadlines.with_item(str(lease), deadline))

    def revoked(self, lease: int) -> "Leases":
        """Remove an existing lease."""
        return Leases(self.now, self.deadlines.without(str(lease)))

    def expired(self, lease: int) -> "Leases":
        """Wait for the lease's deadline and remove it, if it exists."""
        deadline = self.deadline(lease)
        return self if deadline is None else self.at(deadline).revoked(lease)


def lease_of(operation: Operation) -> int:
    """Return the lease that an operation is about or uses; 0 if none."""
    if operation.kind in LEASE_KINDS:
        return integer(operation.arguments, "id")
    return integer(operation.arguments, "lease", 0) if operation.kind in {"put", "lock"} else 0


def ttl_of(operation: Operation) -> float | None:
    """Return the TTL in the result, or else the requested one; None if neither is recorded."""
    ttl = operation.fields.get("ttl", operation.arguments.get("ttl"))
    return ttl if isinstance(ttl, int | float) else None


def preexisting_leases(history: History) -> set[int]:
    """Return the leases that may be older than the history.

    These are the ones that it never tries to grant, or all of them if it is incomplete.
    """
    used = {lease_of(o) for o in history.operations if o.outcome is not Outcome.REFUSED}
    granted = {
        frozen(o.arguments.get("id"))
        for o in history.operations
        if o.kind == "grant" and history.is_complete and "already exists" not in o.error
    }
    return {lease for lease in used if lease and lease not in granted}


def initial_leases(leases: Iterable[int], start: float) -> Leases:
    """Return a state with these leases, which may expire at any time from `start` on."""
    state = Leases(start, PersistentMap())
    for lease in leases:
        state = state.until(lease, start)
    return state


def constrains_leases(operation: Operation) -> bool:
    """Whether a lease operation matters. An unacknowledged renewal promises nothing."""
    if operation.kind in {"grant", "revoke"}:
        return operation.outcome is not Outcome.REFUSED
    return operation.outcome is Outcome.OK and ttl_of(operation) is not None


def lease_step(leases: Leases, operation: Operation, drift_s: float = 0.0) -> Leases | None:
    """Execute an operation on a lease, or one that uses it; None if it cannot have its result."""
    lease, ttl = lease_of(operation), ttl_of(operation) or 0.0
    leases = leases.at(operation.invoked)
    deadline = leases.deadline(lease)
    match operation.kind:
        case "grant":
            leases = leases.expired(lease)
            return leases.until(lease, leases.now + ttl - drift_s)
        case "keep_alive" if ttl <= 0:
            return leases.expired(lease)
        case "time_to_live" if ttl < 0:
            return leases if deadline is None else leases.at(deadline).until(lease, _OVERDUE)
        case _ if deadline is None or deadline == _OVERDUE:
            return None
        case "revoke":
            # After the deadline, an expiry explains all that an unacknowledged revoke could.
            is_needless = operation.outcome is not Outcome.OK and deadline <= leases.now
            return None if is_needless else leases.revoked(lease)
        case kind:
            renewed = max(deadline, leases.now + ttl - drift_s)
            return leases.until(lease, renewed) if kind == "keep_alive" else leases


class _Hold(NamedTuple):
    name: str
    client: str
    key: str
    """Empty if it was not recorded."""
    lease: int


def is_reentry(lock: Operation, key: str, client: str, lease: int) -> bool:
    """Whether `lock` repeats an acquisition. etcd identifies a holder by its lease."""
    is_same_owner = lock.client == client or (lease != 0 and lease_of(lock) == lease)
    return bool(key) and lock.fields.get("key") == key and is_same_owner


class LockState(NamedTuple):
    """The leases, the holders of the locks, and each lock's latest fencing token."""

    leases: Leases
    holds: frozenset[_Hold]
    tokens: PersistentMap[int]


class LeaseModel:
    """Leases and locks without the keyspace, so that most of them are independent."""

    def __init__(self, history: History, name: str, drift_s: float = 0.0) -> None:
        self.name = name
        self._drift_s = drift_s
        self._preexisting = preexisting_leases(history)
        self._start = min((o.invoked for o in history.operations), default=0.0)

    def parts(self, operations: Sequence[Operation]) -> list[Part[LockState]]:
        """Partition into single leases, and locks with the leases that they use."""
        operations = [o for o in operations if _is_relevant(o)]
        locks: dict[tuple[str, str], set[str]] = defaultdict(set)
        for lock in (o for o in operations if o.kind == "lock"):
            hold = _hold(lock)
            locks[hold.key, "" if hold.key else hold.client].add(hold.name)

        def names(operation: Operation) -> Iterator[str]:
            if operation.kind == "unlock" and "key" in operation.arguments:
                owned = locks[text(operation.arguments, "key"), ""] | locks["", operation.client]
                yield from (f"lock {name!r}" for name in sorted(owned))
            elif operation.kind in {"lock", "unlock"}:
                yield f"lock {text(operation.arguments, 'name')!r}"
            if lease := lease_of(operation):
                yield f"lease {lease}"

        parts = []
        for name, group in components(operations, names):
            leases = initial_leases(self._preexisting & set(map(lease_of, group)), self._start)
            initial = LockState(leases, frozenset(), PersistentMap())
            title = next((next(names(o)) for o in group if o.kind == "lock"), name)
            parts.append(Part(title, initial, tuple(map(self._call, group))))
        return parts

    def describe(self, state: LockState) -> str:
        """Describe the holders, and the leases that cannot have expired yet."""
        holds = (f"{hold.name!r} held by {hold.client}" for hold in sorted(state.holds))
        return ", ".join((*holds, *valid_leases(state.leases))) or "no holder and no valid lease"

    def _call(self, operation: Operation) -> Call[LockState]:
        def step(state: LockState) -> LockState | None:
            after = self._step(state, operation)
            return None if after is None or after.leases.now > operation.completed else after

        return Call(operation.index, operation.invoked, operation.completed, step)

    def _step(self, state: LockState, operation: Operation) -> LockState | None:
        if operation.kind == "unlock":
            return _unlocked(state, operation)
        lease = lease_of(operation)
        leases = lease_step(state.leases, operation, self._drift_s) if lease else state.leases
        if leases is None:
            return None
        state = state._replace(leases=leases.at(operation.invoked))
        if operation.kind == "lock":
            return _locked(state, operation)
        if operation.kind == "grant" or not leases.is_alive(lease):
            return state._replace(holds=frozenset(h for h in state.holds if h.lease != lease))
        return state


def valid_leases(leases: Leases) -> list[str]:
    """Describe the leases whose deadline has not passed."""
    return [
        f"lease {lease} valid until {deadline:.6f} s"
        for lease, deadline in sorted(leases.deadlines.items())
        if deadline > leases.now
    ]


def _is_relevant(operation: Operation) -> bool:
    """Whether an operation matters. An unacknowledged lock could only block others."""
    if operation.kind in LEASE_KINDS:
        return constrains_leases(operation) and lease_of(operation) != 0
    if operation.outcome is not Outcome.OK:
        return operation.kind == "unlock"
    return operation.kind in {"lock", "unlock"} or lease_of(operation) != 0


def _hold(lock: Operation) -> _Hold:
    key = lock.fields.get("key")
    name = text(lock.arguments, "name")
    return _Hold(name, lock.client, key if isinstance(key, str) else "", lease_of(lock))


def _locked(state: LockState, lock: Operation) -> LockState | None:
    leases, holds, tokens = state
    mine, token = _hold(lock), revision_of(lock)
    latest = tokens.get(mine.name)
    holder = min((hold for hold in holds if hold.name == mine.name), default=None)
    is_newer = token is None or latest is None or token > latest
    if holder is not None and is_reentry(lock, holder.key, holder.client, holder.lease):
        mine = mine._replace(lease=holder.lease)
    elif not is_newer:
        return None
    elif holder is not None:
        if holder.lease in {0, mine.lease}:
            return None
        leases = leases.expired(holder.lease)
        holds = frozenset(hold for hold in holds if hold.lease != holder.lease)
    if token is not None and is_newer:
        tokens = tokens.with_item(mine.name, token)
    return LockState(leases, holds | {mine}, tokens)


def _unlocked(state: LockState, unlock: Operation) -> LockState | None:
    key, name = unlock.arguments.get("key"), unlock.arguments.get("name")
    released = {
        hold.name
        for hold in state.holds
        if (
            hold.key == key
            if key is not None and hold.key
            else hold.client == unlock.client and (key is not None or hold.name == name)
        )
    }
    if not released and unlock.outcome is not Outcome.OK:
        return None
    holds = frozenset(hold for hold in state.holds if hold.name not in released)
    return LockState(state.leases.at(unlock.invoked), holds, state.tokens)
