"""All bounds on memory, disk and work that clients or peers could make grow."""

from dataclasses import dataclass, replace
from typing import Final

KIB: Final = 1024
MIB: Final = 1024 * KIB
GIB: Final = 1024 * MIB


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    """The bounds of one member; simulations draw them at extremes."""

    # --- the client port
    request_bytes_max: int = 1_572_864
    """etcd's --max-request-bytes: the largest proposal."""
    request_overhead_bytes: int = 512 * KIB
    """A gRPC message may exceed `request_bytes_max` by this much before it is refused unread."""
    txn_ops_max: int = 128
    header_list_bytes_max: int = 64 * KIB
    continuation_frames_max: int = 32
    concurrent_streams_max: int = 4_294_967_295
    abandoned_streams_per_s_max: int = 5000
    """A client that resets more is not read until the second is over."""
    handshake_timeout_s: float = 10.0
    stalled_request_timeout_s: float = 30.0
    """How long after one part of a request the next may come."""
    idle_http1_timeout_s: float = 3600.0
    """How long a connection may wait for its next request; clients close unused ones sooner."""
    unread_answer_timeout_s: float = 600.0
    """A list or backup ends if its client takes nothing this long: it holds old pages of the
    store. A watch goes on, however slowly it is read."""
    ping_interval_min_s: float = 5.0
    connection_unsent_bytes_max: int = 64 * MIB
    """Above this we stop reading the connection."""
    watch_unsent_bytes_max: int = 4 * MIB
    """Above this a watch stream is sent nothing more until it drains; its watchers fall behind."""
    watch_response_bytes_max: int = 4 * MIB - 64 * KIB
    """The longest response with several past revisions: gRPC clients take 4 MiB by default."""
    watchers_per_stream_max: int = 100_000

    # --- one turn and the log
    entry_bytes_max: int = 4 * MIB
    entry_operations_max: int = 4096
    entries_in_flight_max: int = 4
    unapplied_entries_max: int = 5000
    apply_step_bytes: int = 128 * KIB
    """The most bytes of entries that are applied at once, unless one entry has more. So many take
    some milliseconds: the disk and the other members are set to work first."""
    forwarded_bytes_max: int = 64 * MIB
    peer_frame_bytes_max: int = 256 * KIB
    peer_window_bytes: int = 4 * MIB
    wal_first_segment_bytes: int = 4 * MIB
    """Each later one is larger: a new cluster takes little of the disk, and starts quickly."""
    wal_segment_bytes: int = 64 * MIB
    wal_retained_bytes_max: int = 1 * GIB
    """Of the log's files, or twice the quota if less; a member that needs more gets a snapshot."""
    journal_bytes_max: int = 128 * MIB
    """The same for entries in memory."""
    retained_entries: int = 5000
    """Entries kept below the applied index for members that do not answer."""
    retained_bytes: int = 16 * MIB
    """How many bytes these may have: one entry holds a whole batch of requests."""
    snapshot_entries: int = 10_000
    """etcd's --snapshot-count: entries between two trims of the log."""

    # --- storage
    quota_bytes: int = 2 * GIB
    reserve_bytes: int = 64 * MIB
    """Disk space kept back, so that term, vote and an orderly stop can still be written."""
    checkpoint_wal_bytes: int = 64 * MIB
    checkpoint_interval_s: float = 5.0
    """Until a checkpoint is durable, every page that changes is kept twice."""
    compaction_batch: int = 1000
    """Revisions removed per slice of background compaction."""
    slice_s: float = 0.010
    """Longest single step of a long task on the event loop (nothing may hold it over 20 ms)."""
    catch_up_revisions_max: int = 1000
    """Revisions in one response to a watcher that is behind, as in etcd."""

    def for_log_disk(self, disk_bytes: int) -> "Limits":
        """Return limits under which the log takes about a quarter of a small filesystem at most.

        Beside the entries that it keeps, the log has an open segment and up to two spare ones.
        """
        segment_bytes = max(disk_bytes // 32 // MIB * MIB, self.wal_first_segment_bytes)
        return replace(
            self,
            wal_segment_bytes=min(self.wal_segment_bytes, segment_bytes),
            wal_retained_bytes_max=min(self.wal_retained_bytes_max, 4 * segment_bytes),
            checkpoint_wal_bytes=min(self.checkpoint_wal_bytes, 2 * segment_bytes),
        )
