"""Counters and timings of a member's work; `/metrics` reads them."""

from collections import Counter
from dataclasses import dataclass, field

from kvstore.base.histogram import (
    CALL_BOUNDS_S,
    DISK_BOUNDS_S,
    HASH_BOUNDS_S,
    LONG_BOUNDS_S,
    PAUSE_BOUNDS_MS,
    REMOVAL_BOUNDS_MS,
    TRANSFER_BOUNDS_S,
    TTL_BOUNDS_S,
    Histogram,
)
from kvstore.base.ids import MemberId
from kvstore.mvcc import Counts

SLOW_APPLY_S = 0.1
"""etcd's --warning-apply-duration."""


def _disk() -> Histogram:
    return Histogram(DISK_BOUNDS_S)


@dataclass(slots=True)
class Transfers:
    """Snapshots sent or received, by the other member."""

    under_way: dict[MemberId, float] = field(default_factory=dict)
    """When each began."""
    seconds: dict[MemberId, Histogram] = field(default_factory=dict)
    """How long those took that arrived."""
    failures: Counter[MemberId] = field(default_factory=Counter)

    def begin(self, member: MemberId, now: float) -> None:
        """Count one as under way."""
        self.under_way[member] = now

    def end(self, member: MemberId, now: float, *, has_arrived: bool) -> None:
        """Count the one under way as ended, if there is one."""
        started = self.under_way.pop(member, None)
        if started is None:
            return
        if has_arrived:
            found = self.seconds.setdefault(member, Histogram(TRANSFER_BOUNDS_S))
            found.observe(now - started)
        else:
            self.failures[member] += 1


@dataclass(slots=True)
class Meters:
    """One member's figures; each of its parts adds to them."""

    counts: Counts = field(default_factory=Counts)
    wal_sync: Histogram = field(default_factory=_disk)
    backend_commit: Histogram = field(default_factory=_disk)
    apply: Histogram = field(default_factory=lambda: Histogram(CALL_BOUNDS_S))
    """One for each turn that applied something."""
    slow_applies: int = 0
    ranges: Histogram = field(default_factory=lambda: Histogram(CALL_BOUNDS_S))
    """Reads of the keyspace, without the time that they waited."""
    hash: Histogram = field(default_factory=lambda: Histogram(HASH_BOUNDS_S))
    hash_at_revision: Histogram = field(default_factory=lambda: Histogram(HASH_BOUNDS_S))
    defragmentation: Histogram = field(default_factory=lambda: Histogram(LONG_BOUNDS_S))
    backup: Histogram = field(default_factory=lambda: Histogram(LONG_BOUNDS_S))
    lease_ttl: Histogram = field(default_factory=lambda: Histogram(TTL_BOUNDS_S))
    leases_renewed: int = 0
    unconfirmed_reads: int = 0
    """Backups and hashes made without a majority: they may lack writes that others answered."""
    dropped_messages: Counter[MemberId] = field(default_factory=Counter)
    """Messages of consensus for which there was no room; it sends them again."""
    promotions: int = 0
    refused_promotions: Counter[str] = field(default_factory=Counter)
    """By the text of the refusal."""
    snapshots_sent: Transfers = field(default_factory=Transfers)
    snapshots_received: Transfers = field(default_factory=Transfers)
    removal_slices_ms: Histogram = field(default_factory=lambda: Histogram(PAUSE_BOUNDS_MS))
    """Steps of removing compacted history."""
    removals_ms: Histogram = field(default_factory=lambda: Histogram(REMOVAL_BOUNDS_MS))
    """From the first step to the last."""
    removal_records: int = 0
    """Records that removals have looked at."""
    removed_unix_s: float = 0.0
    """When the last removal ended; 0: none has."""
    lost_links: Counter[MemberId] = field(default_factory=Counter)
