"""A member's counters and histograms, exported at `/metrics`."""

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


def _disk() -> Histogram:
    return Histogram(DISK_BOUNDS_S)


@dataclass(slots=True)
class Transfers:
    """Statistics of the snapshots sent or received, by peer."""

    under_way: dict[MemberId, float] = field(default_factory=dict)
    """The start time of each running transfer."""
    seconds: dict[MemberId, Histogram] = field(default_factory=dict)
    """The durations of successful transfers."""
    failures: Counter[MemberId] = field(default_factory=Counter)

    def begin(self, member: MemberId, now: float) -> None:
        """Record the start of a transfer."""
        self.under_way[member] = now

    def end(self, member: MemberId, now: float, *, has_arrived: bool) -> None:
        """Record the end of the running transfer, if there is one."""
        started = self.under_way.pop(member, None)
        if started is None:
            return
        if has_arrived:
            histogram = self.seconds.setdefault(member, Histogram(TRANSFER_BOUNDS_S))
            histogram.observe(now - started)
        else:
            self.failures[member] += 1


@dataclass(slots=True)
class MemberMetrics:
    """The metrics of one member, updated by all its parts."""

    counts: Counts = field(default_factory=Counts)
    wal_sync: Histogram = field(default_factory=_disk)
    backend_commit: Histogram = field(default_factory=_disk)
    apply: Histogram = field(default_factory=lambda: Histogram(CALL_BOUNDS_S))
    """The duration of each apply transaction."""
    apply_started_at: float = 0.0
    """When the latest one began, on the monotonic clock."""
    slow_applies: int = 0
    apply_s: float = 0.0
    """The loop time of all of them, without the pauses between their slices."""
    watch_s: float = 0.0
    """The loop time spent on sending changes to watchers."""
    ranges: Histogram = field(default_factory=lambda: Histogram(CALL_BOUNDS_S))
    """The duration of range reads, excluding the wait for ReadIndex."""
    hash: Histogram = field(default_factory=lambda: Histogram(HASH_BOUNDS_S))
    hash_at_revision: Histogram = field(default_factory=lambda: Histogram(HASH_BOUNDS_S))
    defragmentation: Histogram = field(default_factory=lambda: Histogram(LONG_BOUNDS_S))
    backup: Histogram = field(default_factory=lambda: Histogram(LONG_BOUNDS_S))
    lease_ttl: Histogram = field(default_factory=lambda: Histogram(TTL_BOUNDS_S))
    leases_renewed: int = 0
    slowed_requests: int = 0
    refused_requests: int = 0
    """Both because of rate limits."""
    unconfirmed_reads: int = 0
    """Backups and hashes taken without a quorum, which may lack acknowledged writes."""
    dropped_messages: Counter[MemberId] = field(default_factory=Counter)
    """Raft messages that the transport could not queue, by peer. Raft resends them."""
    promotions: int = 0
    refused_promotions: Counter[str] = field(default_factory=Counter)
    """Counted by error message."""
    snapshots_sent: Transfers = field(default_factory=Transfers)
    snapshots_received: Transfers = field(default_factory=Transfers)
    removal_slices_ms: Histogram = field(default_factory=lambda: Histogram(PAUSE_BOUNDS_MS))
    """The duration of each slice of removing compacted history."""
    removals_ms: Histogram = field(default_factory=lambda: Histogram(REMOVAL_BOUNDS_MS))
    """The duration of each whole removal."""
    removal_records: int = 0
    """The number of records that removals have scanned."""
    removed_unix_s: float = 0.0
    """When the last removal finished; 0 if none has."""
    lost_links: Counter[MemberId] = field(default_factory=Counter)

    def shared_s(self) -> float:
        """Return the loop time so far of apply and watchers, which any read may trigger."""
        return self.apply_s + self.watch_s
