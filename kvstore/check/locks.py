"""Lock safety: two clients never hold a lock at the same time, and fencing tokens increase.

A client certainly holds a lock from the return of `lock` until it invokes `unlock` or its lease's
TTL has passed, whichever is first. It may still believe that it holds the lock after that. This is
not a fault of the store; the fencing token (the lock's revision) guards against it. An unlock that
is still pending, or of unknown outcome, may release a later acquisition of the same lock.

Rules find overlapping holds and stale tokens in linear time. A search then finds the rest, such as
an unlock that would have had to take effect twice, or an acquisition with an expired lease.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass

from kvstore.check.components import components
from kvstore.check.history import FOREVER, History, Operation, Outcome
from kvstore.check.json_value import integer, text
from kvstore.check.lease_model import LeaseModel, is_reentry, lease_of, ttl_of
from kvstore.check.search_report import confirmed
from kvstore.check.store_evidence import LEASE_KINDS
from kvstore.check.verdict import Budget, Finding, Verdict
from kvstore.check.wording import operation_text

GUARANTEE = "lock safety"


@dataclass(frozen=True, slots=True)
class _Hold:
    lock: Operation
    until: float
    """The lock is certainly held until this time."""
    token: int | None
    key: str


def check_locks(history: History, budget: Budget | None = None) -> Finding:
    """Check all `lock` and `unlock` operations."""
    taken = [o for o in history.operations if o.kind == "lock" and o.outcome is Outcome.OK]
    releases = _Releases(history)
    groups = components(taken, lambda o: (text(o.arguments, "name"),))
    for name, locks in groups:
        holds = [releases.hold(lock) for lock in locks]
        for problem in (_overlap(name, holds), _token(name, holds)):
            if problem is not None:
                return problem
    safe = Finding(
        guarantee=GUARANTEE,
        verdict=Verdict.HOLDS,
        summary=f"{len(taken)} acquisitions of {len(groups)} locks",
    )
    leases = set(map(lease_of, taken))
    operations = [
        o
        for o in history.operations
        if o.kind in {"lock", "unlock"} or (o.kind in LEASE_KINDS and lease_of(o) in leases)
    ]
    return confirmed(safe, operations, LeaseModel(history, "locks"), budget or Budget())


def certain_holds(history: History) -> list[tuple[Operation, float]]:
    """Return each successful `lock`, with the time until which it was certainly held."""
    releases = _Releases(history)
    taken = (o for o in history.operations if o.kind == "lock" and o.outcome is Outcome.OK)
    return [(lock, releases.hold(lock).until) for lock in taken]


class _Releases:
    """Indexes the operations that release locks: unlocks, revokes and lease expiry."""

    def __init__(self, history: History) -> None:
        self._unlocked: dict[tuple[str, ...], list[tuple[float, float]]] = defaultdict(list)
        """For each unlock, the latest completion of it and all earlier ones, and its invocation."""
        self._granted: dict[int, list[float]] = defaultdict(list)
        self._promised: dict[int, float] = {}
        self._revoked: dict[int, float] = {}
        for operation in sorted(history.operations, key=lambda o: o.invoked):
            if operation.outcome is Outcome.REFUSED:
                continue
            if operation.kind == "grant":
                self._granted[integer(operation.arguments, "id")].append(operation.completed)
            match operation.kind:
                case "unlock":
                    for name in _names_of(operation):
                        unlocks = self._unlocked[name]
                        latest = max(operation.completed, unlocks[-1][0] if unlocks else -FOREVER)
                        unlocks.append((latest, operation.invoked))
                case "revoke":
                    lease = integer(operation.arguments, "id")
                    self._revoked.setdefault(lease, operation.invoked)
                case "grant" | "keep_alive" if operation.outcome is Outcome.OK:
                    lease = integer(operation.arguments, "id")
                    # A keep-alive returns 0 if the lease has expired.
                    if (ttl := ttl_of(operation) or 0) > 0:
                        end = operation.invoked + ttl
                        self._promised[lease] = max(end, self._promised.get(lease, end))
                case _:
                    pass

    def hold(self, lock: Operation) -> _Hold:
        """Return the interval in which a lock is certainly held."""
        key, token = lock.fields.get("key"), lock.fields.get("revision")
        name = text(lock.arguments, "name")
        until = FOREVER
        by_key = ("key", key) if isinstance(key, str) and key else ("any key of", lock.client)
        for ended in (by_key, ("name", lock.client, name)):
            times = self._unlocked.get(ended, [])
            place = bisect_left(times, (lock.invoked,))
            if place < len(times):
                until = min(until, times[place][1])
        if lease := integer(lock.arguments, "lease", 0):
            promised = self._promised.get(lease, lock.returned)
            grants = self._granted.get(lease, [])
            if len(grants) > 1 and max(grants) >= lock.invoked:
                promised = lock.returned  # the renewals may be those of a later lease with this id
            until = min(until, promised, self._revoked.get(lease, FOREVER))
        return _Hold(
            lock,
            until,
            token if isinstance(token, int) else None,
            key if isinstance(key, str) else "",
        )


def _names_of(unlock: Operation) -> list[tuple[str, ...]]:
    """Identify the lock that an `unlock` releases: by its key, or by client and name."""
    if "key" in unlock.arguments:  # the lock's result may not have recorded the key
        return [("key", text(unlock.arguments, "key")), ("any key of", unlock.client)]
    return [("name", unlock.client, text(unlock.arguments, "name"))]


def _overlap(name: str, holds: Sequence[_Hold]) -> Finding | None:
    held: list[_Hold] = []
    for other in sorted(holds, key=lambda hold: hold.lock.returned):
        now = other.lock.returned
        held = [hold for hold in held if hold.until > now]
        for hold in held:
            if other.until > now and not _is_same(hold, other):
                return _violation(
                    f"lock {name!r} is held by both {hold.lock.client} and {other.lock.client} "
                    f"from {now:.6f} s",
                    hold,
                    other,
                    f"#{hold.lock.index} holds it until {_instant(hold.until)} at least",
                )
        held.append(other)
    return None


def _token(name: str, holds: Sequence[_Hold]) -> Finding | None:
    """Check that a lock acquired after another acquisition returned has a higher token."""
    with_token = [(hold, hold.token) for hold in holds if hold.token is not None]
    returned = sorted(with_token, key=lambda pair: pair[0].lock.returned)
    highest: tuple[_Hold, int] | None = None
    place = 0
    for hold, token in sorted(with_token, key=lambda pair: pair[0].lock.invoked):
        while place < len(returned) and returned[place][0].lock.returned < hold.lock.invoked:
            if highest is None or returned[place][1] > highest[1]:
                highest = returned[place]
            place += 1
        if highest is not None and token <= highest[1] and not _is_same(hold, highest[0]):
            return _violation(
                f"lock {name!r} was given the token {token} after the token {highest[1]}",
                highest[0],
                hold,
                "a fencing token must be higher than all earlier ones",
            )
    return None


def _is_same(hold: _Hold, other: _Hold) -> bool:
    """Whether both are the same acquisition, reported twice."""
    return is_reentry(other.lock, hold.key, hold.lock.client, lease_of(hold.lock))


def _instant(time: float) -> str:
    return "the end" if time == FOREVER else f"{time:.6f} s"


def _violation(summary: str, hold: _Hold, other: _Hold, why: str) -> Finding:
    return Finding(
        guarantee=GUARANTEE,
        verdict=Verdict.VIOLATED,
        summary=summary,
        operations=(hold.lock.index, other.lock.index),
        steps=(operation_text(hold.lock), operation_text(other.lock), why),
    )
