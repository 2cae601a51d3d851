"""Lease safety: a lease lasts at least its TTL, and an expired or revoked lease stays gone.

A renewal takes effect after its invocation, so the lease lasts at least its TTL from then on. If a
client observes the lease as gone before that, and no client revoked it, the store expired it early.
The clocks of client and store may drift apart by `drift_s`.

Rules find the common violations in linear time. A search of each lease's operations finds the rest.
"""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field

from kvstore.check.history import History, Operation, Outcome, WatchResponse
from kvstore.check.json_value import frozen, integer
from kvstore.check.lease_model import LeaseModel, ttl_of
from kvstore.check.revisions import Replay
from kvstore.check.search_report import confirmed
from kvstore.check.store_evidence import LEASE_KINDS
from kvstore.check.verdict import Budget, Finding, Verdict
from kvstore.check.wording import operation_text

GUARANTEE = "lease safety"


@dataclass(slots=True)
class _Lease:
    renewals: list[tuple[Operation, float]] = field(default_factory=list)
    """Each renewal, with its TTL in seconds."""
    grants: list[Operation] = field(default_factory=list)
    """The grants that may have taken effect; an id may be granted again once it is gone."""
    revoked: float = float("inf")
    """The earliest time at which a client's revoke can have taken effect."""
    endings: list[tuple[float, Operation | None, str]] = field(default_factory=list)
    """Each observation that the lease is gone: the time, the operation, and a description."""
    uses: list[Operation] = field(default_factory=list)
    """Operations that succeed only while the lease exists."""

    def may_precede_a_grant(self, evidence: Operation | None) -> bool:
        """Whether a lease that `evidence` found missing may have been granted afterward."""
        if evidence is None or evidence.kind == "revoke":  # these prove that it had existed
            return len(self.grants) > 1
        return any(grant.completed >= evidence.invoked for grant in self.grants)


def check_leases(
    history: History, replay: Replay | None, budget: Budget | None = None, *, drift_s: float = 0.0
) -> Finding:
    """Check all leases; `replay` adds the expiries that are visible as deleted keys."""
    leases = _leases(history)
    if replay is not None:
        _add_deleted_keys(leases, history, replay)
    for number, lease in sorted(leases.items()):
        problem = _expired_early(number, lease, drift_s) or _resurrected(number, lease)
        if problem is None and history.is_complete:
            problem = _used_before_grant(number, lease)
        if problem is not None:
            return problem
    holds = Finding(guarantee=GUARANTEE, verdict=Verdict.HOLDS, summary=f"on {len(leases)} leases")
    operations = [o for o in history.operations if o.kind in LEASE_KINDS or o.kind == "put"]
    return confirmed(holds, operations, LeaseModel(history, "leases", drift_s), budget or Budget())


def _leases(history: History) -> dict[int, _Lease]:
    leases: dict[int, _Lease] = defaultdict(_Lease)
    for operation in history.operations:
        if operation.outcome is Outcome.REFUSED:
            continue
        if operation.kind == "grant":
            leases[integer(operation.arguments, "id")].grants.append(operation)
        match operation.kind:
            case "revoke":
                lease = leases[integer(operation.arguments, "id")]
                lease.revoked = min(lease.revoked, operation.invoked)
                if operation.outcome is Outcome.OK:
                    lease.endings.append((operation.returned, operation, "its revoke returned"))
                    lease.uses.append(operation)
            case "grant" | "keep_alive" | "time_to_live" if operation.outcome is Outcome.OK:
                _record_ttl(leases[integer(operation.arguments, "id")], operation)
            case "put" if operation.outcome is Outcome.OK:
                if number := integer(operation.arguments, "lease", 0):
                    leases[number].uses.append(operation)
            case _:
                pass
    return leases


def _record_ttl(lease: _Lease, operation: Operation) -> None:
    if (ttl := ttl_of(operation)) is None:
        return
    if operation.kind == "time_to_live":
        if ttl < 0:
            lease.endings.append((operation.returned, operation, "its TTL was negative"))
        else:
            lease.uses.append(operation)
    elif ttl > 0:
        lease.renewals.append((operation, ttl))
        lease.uses.append(operation)
    elif operation.kind == "keep_alive":
        lease.endings.append((operation.returned, operation, "a keep-alive found it expired"))


def _add_deleted_keys(leases: dict[int, _Lease], history: History, replay: Replay) -> None:
    """Record as expiries the revisions that deleted a lease's keys without a client request."""
    by_clients = {frozen(o.fields.get("revision")) for o in history.operations if o.kind != "get"}
    first_seen: dict[int, tuple[float, str]] = {}
    for watch in history.watches:
        for response in watch.responses:
            for revision in _revisions(response):
                sighting = (response.time, f"watch {watch.name}")
                first_seen[revision] = min(first_seen.get(revision, sighting), sighting)
    unknown = any(
        o.outcome is Outcome.UNKNOWN and o.kind in {"delete", "txn"} for o in history.operations
    )
    for revision, effects in replay.effects.items():
        if revision in by_clients or revision not in first_seen or unknown:
            continue
        for effect in effects:
            if effect.after is None and effect.before is not None and effect.before.lease:
                time, who = first_seen[revision]
                how = f"{who} saw its key {effect.key!r} deleted at revision {revision}"
                leases[effect.before.lease].endings.append((time, None, how))


def _revisions(response: WatchResponse) -> Iterator[int]:
    return (event.revision for event in response.events)


def _expired_early(number: int, lease: _Lease, drift_s: float) -> Finding | None:
    for time, evidence, how in lease.endings:
        if lease.revoked <= time:
            continue
        is_ambiguous = len(lease.grants) > 1 or lease.may_precede_a_grant(evidence)
        for renewal, ttl in lease.renewals:
            promised = renewal.invoked + ttl - drift_s
            # If the id may have been between two grants, only earlier renewals count.
            is_earlier = evidence is not None and renewal.returned < evidence.invoked
            if renewal.invoked < time < promised and (is_earlier or not is_ambiguous):
                return _violation(
                    f"lease {number} was valid until {promised:.6f} s, but gone at {time:.6f} s",
                    [renewal, evidence],
                    how,
                )
    return None


def _resurrected(number: int, lease: _Lease) -> Finding | None:
    final = [ending for ending in lease.endings if not lease.may_precede_a_grant(ending[1])]
    if not final:
        return None
    time, evidence, how = min(final, key=lambda ending: ending[0])
    for use in lease.uses:
        if use.invoked > time:
            return _violation(
                f"lease {number} was gone at {time:.6f} s, but exists again for #{use.index}",
                [evidence, use],
                how,
            )
    return None


def _used_before_grant(number: int, lease: _Lease) -> Finding | None:
    if not lease.grants:
        return None
    first = min(lease.grants, key=lambda grant: grant.invoked)
    for use in lease.uses:
        if use.returned < first.invoked:
            summary = f"lease {number} exists for #{use.index} before it is granted"
            return _violation(summary, [use, first], "the store had no leases at the start")
    return None


def _violation(summary: str, shown: list[Operation | None], how: str) -> Finding:
    operations = [operation for operation in shown if operation is not None]
    return Finding(
        guarantee=GUARANTEE,
        verdict=Verdict.VIOLATED,
        summary=summary,
        operations=tuple(operation.index for operation in operations),
        steps=(how, *(operation_text(operation) for operation in operations)),
    )
