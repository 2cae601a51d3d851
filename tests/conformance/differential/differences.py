"""Every intended difference from etcd 3.7, with its reason. Nothing else may differ.

With etcd on both sides, no response may differ at all.
"""

from dataclasses import dataclass
from enum import Enum


@dataclass(frozen=True, slots=True)
class Difference:
    """One intended difference."""

    reference: str
    """What etcd 3.7 does."""
    ours: str
    reason: str


class Allowed(Enum):
    """The table of intended differences."""

    HASH_AT_COMPACT_REVISION = Difference(
        reference="HashKV returns cached hashes for the revisions of the last ten compactions",
        ours="the hash of what is left at the compact revision; compacted below it",
        reason="hashes are comparable at equal compact revisions only; a restarted etcd agrees",
    )
    ID_OF_COMPACTED_WATCH = Difference(
        reference=(
            "the id of a watch canceled as compacted stays in use until a cancel request, "
            "which gets a second canceled response"
        ),
        ours="the id is free once its canceled response is sent",
        reason="a watch is canceled once; no client can depend on an id that only leaks",
    )
    TIMEOUT_WITHOUT_LEADER = Difference(
        reference="without a leader, a proposal fails with DeadlineExceeded",
        ours="Unavailable `etcdserver: request timed out`, as when a leader is lost midway",
        reason="etcd leaks its own context's error; the outcome a client must assume is the same",
    )
    LEASES_OF_KEYS_ONLY = Difference(
        reference="a keys-only range has no leases, unless it is sorted by value",
        ours="it has them, as in etcd up to 3.6",
        reason="etcd serves it from an index without leases; clients may still depend on them",
    )


COUNTED = frozenset({Allowed.HASH_AT_COMPACT_REVISION})
"""Differences that a full run counts and must exercise."""

WATCH_RESPONSES_MAY_BE_MERGED = (
    "several revisions may share a watch response, and a catch-up may split them anywhere between "
    "two revisions: events are compared one by one, and a revision must never be split"
)
"""Not in the table: also true of etcd, whose batches depend on its timers."""
