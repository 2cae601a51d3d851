"""All limits on the memory, disk space and work that clients or peers can cause."""

from dataclasses import dataclass, replace
from typing import Final

KIB: Final = 1024
MIB: Final = 1024 * KIB
GIB: Final = 1024 * MIB

READ_REPLICAS_MAX: Final = 128
"""The leader sends every entry to each read replica, and every voter keeps a link to each."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    """The limits of one member. Simulations also run with extreme values."""

    # --- the client port
    request_bytes_max: int = 1_572_864
    """etcd's --max-request-bytes: the largest proposal."""
    request_overhead_bytes: int = 512 * KIB
    """A gRPC message that exceeds `request_bytes_max` by more than this is rejected unread."""
    txn_ops_max: int = 128
    rate_limits_bound_time: bool = False
    """Whether a user's limit of requests also limits the time that they take."""
    header_list_bytes_max: int = 64 * KIB
    continuation_frames_max: int = 32
    concurrent_streams_max: int = 4_294_967_295
    abandoned_streams_per_s_max: int = 5000
    """A client that resets more streams than this is not read for the rest of the second."""
    handshake_timeout_s: float = 10.0
    stalled_request_timeout_s: float = 30.0
    """The longest pause between two parts of a request."""
    idle_http1_timeout_s: float = 3600.0
    """How long an HTTP/1.1 connection may be idle; clients close idle connections sooner."""
    unread_response_timeout_s: float = 600.0
    """A range or snapshot stream is aborted if its client reads nothing for this long.

    Such a stream pins old pages of the backend. Watches have no such timeout.
    """
    ping_interval_min_s: float = 5.0
    connection_unsent_bytes_max: int = 64 * MIB
    """With more unsent data than this, the server stops reading from the connection."""
    watch_unsent_bytes_max: int = 4 * MIB
    """With more unsent data than this, a watch stream gets no events until it drains."""
    watch_response_bytes_max: int = 4 * MIB - 64 * KIB
    """The largest response that spans several past revisions; gRPC clients accept 4 MiB."""
    watchers_per_stream_max: int = 100_000

    # --- batching and the log
    entry_bytes_max: int = 4 * MIB
    entry_operations_max: int = 4096
    entries_in_flight_max: int = 4
    unapplied_entries_max: int = 5000
    apply_step_bytes: int = 128 * KIB
    """The most entry bytes applied in one step, unless a single entry is larger."""
    forwarded_bytes_max: int = 64 * MIB
    peer_frame_bytes_max: int = 256 * KIB
    peer_window_bytes: int = 4 * MIB
    wal_first_segment_bytes: int = 4 * MIB
    """Later segments are larger, so that a new cluster starts quickly and uses little disk."""
    wal_segment_bytes: int = 32 * MIB
    wal_retained_bytes_max: int = 1 * GIB
    """The most WAL kept on disk, capped at twice the quota.

    A member that needs older entries gets a snapshot.
    """
    wal_held_bytes_max: int = 64 * GIB
    """Behind a snapshot or a defragmentation, the WAL may grow to the size of the data, or this."""
    journal_bytes_max: int = 128 * MIB
    """The most bytes of log entries kept in memory."""
    retained_entries: int = 5000
    """Entries kept below the applied index for members that are unreachable."""
    retained_bytes: int = 16 * MIB
    """The size limit of those entries, since one entry holds a whole batch of requests."""
    snapshot_entries: int = 10_000
    """etcd's --snapshot-count: entries between two compactions of the Raft log."""

    # --- storage
    quota_bytes: int = 2 * GIB
    reserve_bytes: int = 64 * MIB
    """Disk space reserved for writing the term and vote, and for a clean shutdown."""
    checkpoint_wal_bytes: int = 32 * MIB
    checkpoint_interval_s: float = 5.0
    """Until a checkpoint is durable, every modified page is stored twice."""
    compaction_batch: int = 1000
    """Revisions removed per slice of background compaction."""
    slice_s: float = 0.010
    """The longest step of a background task on the event loop, which must not block for 20 ms."""
    slow_apply_s: float = 0.1
    """A transaction that takes longer to apply is logged."""
    catch_up_revisions_max: int = 1000
    """Revisions in one response to an unsynced watcher, as in etcd."""

    def for_log_disk(self, disk_bytes: int) -> "Limits":
        """Return limits that keep the WAL within about a quarter of a small filesystem.

        In addition to the retained entries, the WAL has an open segment and up to two spare ones.
        """
        segment_bytes = max(disk_bytes // 32 // MIB * MIB, self.wal_first_segment_bytes)
        return replace(
            self,
            wal_segment_bytes=min(self.wal_segment_bytes, segment_bytes),
            wal_retained_bytes_max=min(self.wal_retained_bytes_max, 4 * segment_bytes),
            wal_held_bytes_max=min(self.wal_held_bytes_max, 4 * segment_bytes),
            checkpoint_wal_bytes=min(self.checkpoint_wal_bytes, 2 * segment_bytes),
        )
