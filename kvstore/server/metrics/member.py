"""Metrics of a member's work, from its meters."""

from collections.abc import Iterable

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from kvstore.member.node import Node
from kvstore.server.metrics.families import (
    counter,
    counters,
    gauge,
    histogram,
    histograms,
)


class WorkCollector(Collector):
    """Reads the counts of a member's parts."""

    def __init__(self, node: Node) -> None:
        self._node = node

    def collect(self) -> Iterable[Metric]:
        """Yield every metric of work done."""
        yield from self._operations()
        yield from self._requests()
        yield from self._disk()
        yield from self._leases()

    def _operations(self) -> Iterable[Metric]:
        hub, counts = self._node.hub, self._node.member.meters.counts
        for name, help_text, value in (
            ("etcd_mvcc_put_total", "Puts, those of transactions included.", counts.puts),
            ("etcd_mvcc_delete_total", "Deletes, likewise.", counts.deletes),
            ("etcd_mvcc_range_total", "Ranges, likewise.", counts.ranges),
            ("etcd_mvcc_txn_total", "Transactions of several operations.", counts.txns),
            ("etcd_debugging_mvcc_events_total", "Events sent to watchers.", hub.events_sent),
        ):
            yield counter(name, help_text, value)
        yield gauge(
            "etcd_debugging_mvcc_total_put_size_in_bytes",
            "Bytes of keys and values put.",
            counts.put_bytes,
        )
        yield gauge(
            "etcd_debugging_mvcc_pending_events_total",
            "Watchers that have events to come.",
            hub.behind_count,
        )

    def _requests(self) -> Iterable[Metric]:
        member = self._node.member
        meters, proposals = member.meters, member.proposals
        yield gauge("etcd_server_proposals_pending", "Proposals that wait.", proposals.unanswered)
        for name, help_text, value in (
            ("etcd_server_proposals_failed_total", "Proposals that failed.", proposals.failed),
            ("etcd_server_slow_apply_total", "Turns of more than 100 ms.", meters.slow_applies),
            (
                "etcd_server_read_indexes_failed_total",
                "Linearizable reads that were not confirmed in time.",
                member.reads.failed,
            ),
            (
                "etcd_server_slow_read_indexes_total",
                "Always 0: a read that is not confirmed in time has failed.",
                0,
            ),
            (
                "etcd_server_heartbeat_send_failures_total",
                "Messages of consensus that found no room and were left out.",
                meters.dropped_messages.total(),
            ),
            ("etcd_server_learner_promote_successes", "Promoted learners.", meters.promotions),
        ):
            yield counter(name, help_text, value)
        yield counters(
            "etcd_server_learner_promote_failures",
            "Promotions that were refused.",
            ("Reason",),
            [((why,), count) for why, count in sorted(meters.refused_promotions.items())],
        )
        yield gauge(
            "etcd_server_snapshot_apply_in_progress_total",
            "Whether another member's snapshot is being received.",
            self._node.is_receiving_snapshot,
        )
        yield histograms(
            "etcd_server_range_duration_seconds",
            "Time to read what ranges ask for; those that came together share it.",
            ("success",),
            [(("true",), meters.ranges)],
        )
        yield histograms(
            "etcd_server_apply_duration_seconds",
            "Time to apply what is committed, turn by turn.",
            ("version", "op", "success"),
            [(("v3", "Turn", "true"), meters.apply)],
        )

    def _disk(self) -> Iterable[Metric]:
        node = self._node
        member, meters = node.member, node.member.meters
        yield gauge(
            "etcd_disk_wal_write_bytes_total", "Bytes in the write-ahead log.", member.log_bytes
        )
        yield gauge(
            "etcd_disk_defrag_inflight",
            "Whether a defragmentation is under way.",
            node.defragmentation.is_running,
        )
        yield gauge(
            "etcd_mvcc_db_open_read_transactions",
            "Readers that hold a view for longer than a request takes.",
            member.keyspace.readers,
        )
        for name, help_text, found in (
            (
                "etcd_disk_wal_fsync_duration_seconds",
                "Writes to the log with their syncs, which are one call.",
                meters.wal_sync,
            ),
            (
                "etcd_disk_wal_write_duration_seconds",
                "The same: a write is durable when it returns.",
                meters.wal_sync,
            ),
            (
                "etcd_disk_backend_commit_duration_seconds",
                "Commits of the keyspace; they wait for no disk.",
                meters.backend_commit,
            ),
            (
                "etcd_debugging_disk_backend_commit_write_duration_seconds",
                "The same: a commit is nothing but its write.",
                meters.backend_commit,
            ),
            (
                "etcd_disk_backend_defrag_duration_seconds",
                "Defragmentations.",
                meters.defragmentation,
            ),
            ("etcd_disk_backend_snapshot_duration_seconds", "Backups.", meters.backup),
            ("etcd_mvcc_hash_duration_seconds", "Hashes of everything.", meters.hash),
            (
                "etcd_mvcc_hash_rev_duration_seconds",
                "Hashes at a revision.",
                meters.hash_at_revision,
            ),
        ):
            yield histogram(name, help_text, found)
        yield from self._compaction()

    def _compaction(self) -> Iterable[Metric]:
        meters = self._node.member.meters
        yield counter(
            "etcd_debugging_mvcc_db_compaction_keys_total",
            "Records that removals of what is compacted have looked at.",
            meters.removal_records,
        )
        yield gauge(
            "etcd_debugging_mvcc_db_compaction_last",
            "When the last compaction was removed, in seconds since 1970.",
            meters.removed_unix_s,
        )
        for name, help_text, found in (
            ("pause", "Slices of removal.", meters.removal_slices_ms),
            ("total", "Removals, from the first slice to the last.", meters.removals_ms),
        ):
            full_name = f"etcd_debugging_mvcc_db_compaction_{name}_duration_milliseconds"
            yield histogram(full_name, help_text, found)

    def _leases(self) -> Iterable[Metric]:
        meters = self._node.member.meters
        counts = meters.counts
        for name, help_text, value in (
            ("etcd_debugging_lease_granted_total", "Leases granted.", counts.leases_granted),
            ("etcd_debugging_lease_revoked_total", "Leases revoked.", counts.leases_revoked),
            (
                "etcd_debugging_lease_renewed_total",
                "Renewals, while this member led.",
                meters.leases_renewed,
            ),
            (
                "etcd_debugging_server_lease_expired_total",
                "Leases that ran out.",
                counts.leases_expired,
            ),
        ):
            yield counter(name, help_text, value)
        yield histogram("etcd_debugging_lease_ttl_total", "TTLs granted.", meters.lease_ttl)
