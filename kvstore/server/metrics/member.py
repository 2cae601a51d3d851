"""Metrics of a member's operations, proposals, disk activity and leases."""

from collections.abc import Iterable

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from kvstore.member.node import Node
from kvstore.server.metrics.families import (
    counter,
    counters,
    gauge,
    gauges,
    histogram,
    histograms,
)


class WorkCollector(Collector):
    """Collects the counters and histograms that a member's components maintain."""

    def __init__(self, node: Node) -> None:
        self._node = node

    def collect(self) -> Iterable[Metric]:
        yield from self._operations()
        yield from self._requests()
        yield from self._disk()
        yield from self._leases()
        yield from self._read_replicas()
        yield from self._versions()
        yield from self._repairs()
        compared_at = self._node.corruption.compared_at()
        yield gauges(
            "kvstore_member_last_compared_timestamp_seconds",
            "When this process, as the leader, last compared each member's hash; 0 if never.",
            ("member",),
            [((f"{member:x}",), unix_s) for member, unix_s in compared_at.items()],
        )

    def _repairs(self) -> Iterable[Metric]:
        node = self._node
        yield gauges(
            "kvstore_member_repair",
            "1 for each member under repair, which is waiting for a quorum or catching_up.",
            ("member", "state"),
            [((f"{peer:x}", state), 1) for peer, state in sorted(node.repairs.states().items())],
        )
        marks = node.member.keyspace.term_marks
        yield gauges(
            "kvstore_member_history",
            "The last term that this member has applied, by the token with which it began.",
            ("token",),
            [((mark.token.hex(),), mark.term) for mark in (marks.marks[-1:] if marks else ())],
        )
        yield gauge(
            "kvstore_member_is_recovering",
            "Whether this member started without data, and serves no clients until it catches up.",
            node.member.is_recovering,
        )
        yield counter(
            "kvstore_member_replacements_total",
            "Number of replacements of damaged members that this member has applied.",
            node.member.cluster.replacements,
        )
        yield counter(
            "kvstore_member_keyspace_transfers_total",
            "Number of times that a member with a damaged keyspace began to fetch this one.",
            node.repairs.donor.transfers.begun,
        )

    def _read_replicas(self) -> Iterable[Metric]:
        member = self._node.member
        consensus = member.consensus
        replicas = sorted(consensus.membership.read_replicas)
        yield gauge(
            "kvstore_server_is_read_replica",
            "Whether this member is a read replica.",
            member.cluster.is_read_replica,
        )
        yield gauge("kvstore_read_replicas", "Number of read replicas.", len(replicas))
        committed = consensus.commit_index
        yield gauges(
            "kvstore_read_replica_lag_entries",
            "On the leader, the committed entries that each read replica has not acknowledged.",
            ("member",),
            [
                ((f"{replica:x}",), max(committed - consensus.match_index(replica), 0))
                for replica in (replicas if member.is_leader else ())
            ],
        )

    def _versions(self) -> Iterable[Metric]:
        node = self._node
        yield gauge(
            "kvstore_cluster_version", "The applied cluster version.", node.versions.version
        )
        yield gauge(
            "kvstore_cluster_version_supported",
            "The newest cluster version that this member supports.",
            node.member.config.versions.version_max,
        )
        yield gauge(
            "kvstore_keyspace_has_checksums",
            "Whether the keyspace is stored with checksums.",
            node.integrity.has_checksums,
        )
        yield gauge(
            "kvstore_keyspace_scrubbed_timestamp_seconds",
            "Unix time at which the scrubber last finished a pass; 0 if it has not.",
            node.integrity.scrubbed_unix_s,
        )

    def _operations(self) -> Iterable[Metric]:
        hub, counts = self._node.hub, self._node.member.metrics.counts
        for name, help_text, value in (
            ("etcd_mvcc_put_total", "Number of puts, including those in txns.", counts.puts),
            (
                "etcd_mvcc_delete_total",
                "Number of deletes, including those in txns.",
                counts.deletes,
            ),
            ("etcd_mvcc_range_total", "Number of ranges, including those in txns.", counts.ranges),
            ("etcd_mvcc_txn_total", "Number of txns with several operations.", counts.txns),
            ("etcd_debugging_mvcc_events_total", "Number of watch events sent.", hub.events_sent),
        ):
            yield counter(name, help_text, value)
        yield gauge(
            "etcd_debugging_mvcc_total_put_size_in_bytes",
            "Total size of all keys and values put, in bytes.",
            counts.put_bytes,
        )
        yield gauge(
            "etcd_debugging_mvcc_pending_events_total",
            "Number of watchers with pending events.",
            hub.behind_count,
        )

    def _requests(self) -> Iterable[Metric]:
        member = self._node.member
        metrics, proposals = member.metrics, member.proposals
        yield gauge(
            "etcd_server_proposals_pending", "Number of pending proposals.", proposals.outstanding
        )
        for name, help_text, value in (
            ("etcd_server_proposals_failed_total", "Number of failed proposals.", proposals.failed),
            (
                "etcd_server_slow_apply_total",
                "Number of apply batches that took over 100 ms.",
                metrics.slow_applies,
            ),
            (
                "etcd_server_read_indexes_failed_total",
                "Number of linearizable reads that failed to get a read index.",
                member.reads.failed,
            ),
            (
                "etcd_server_slow_read_indexes_total",
                "Always 0: a read index that times out counts as failed.",
                0,
            ),
            (
                "etcd_server_heartbeat_send_failures_total",
                "Number of Raft messages dropped because a send queue was full.",
                metrics.dropped_messages.total(),
            ),
            (
                "etcd_server_learner_promote_successes",
                "Number of learners promoted.",
                metrics.promotions,
            ),
        ):
            yield counter(name, help_text, value)
        yield counters(
            "etcd_server_learner_promote_failures",
            "Number of rejected learner promotions, by reason.",
            ("Reason",),
            [((why,), count) for why, count in sorted(metrics.refused_promotions.items())],
        )
        yield gauge(
            "etcd_server_snapshot_apply_in_progress_total",
            "Whether this member is receiving a snapshot.",
            self._node.is_receiving_snapshot,
        )
        yield histograms(
            "etcd_server_range_duration_seconds",
            "Latency of range reads; the ranges of a batch share its duration.",
            ("success",),
            [(("true",), metrics.ranges)],
        )
        yield histograms(
            "etcd_server_apply_duration_seconds",
            "Latency of applying one batch of committed entries.",
            ("version", "op", "success"),
            [(("v3", "Turn", "true"), metrics.apply)],
        )

    def _disk(self) -> Iterable[Metric]:
        node = self._node
        member, metrics = node.member, node.member.metrics
        yield gauge(
            "etcd_disk_wal_write_bytes_total", "Size of the WAL in bytes.", member.log_bytes
        )
        yield gauge(
            "etcd_disk_defrag_inflight",
            "Whether a defragmentation is in progress.",
            node.defragmentation.is_running,
        )
        yield gauge(
            "etcd_mvcc_db_open_read_transactions",
            "Number of long-lived read transactions that are open.",
            member.keyspace.readers,
        )
        for name, help_text, observed in (
            (
                "etcd_disk_wal_fsync_duration_seconds",
                "Latency of WAL writes including their fsync.",
                metrics.wal_sync,
            ),
            (
                "etcd_disk_wal_write_duration_seconds",
                "Same as wal_fsync_duration_seconds: WAL writes are synchronous.",
                metrics.wal_sync,
            ),
            (
                "etcd_disk_backend_commit_duration_seconds",
                "Latency of backend commits, which do not fsync.",
                metrics.backend_commit,
            ),
            (
                "etcd_debugging_disk_backend_commit_write_duration_seconds",
                "Same as backend_commit_duration_seconds: a commit has no other phase.",
                metrics.backend_commit,
            ),
            (
                "etcd_disk_backend_defrag_duration_seconds",
                "Duration of defragmentations.",
                metrics.defragmentation,
            ),
            (
                "etcd_disk_backend_snapshot_duration_seconds",
                "Duration of snapshot saves.",
                metrics.backup,
            ),
            ("etcd_mvcc_hash_duration_seconds", "Duration of Hash requests.", metrics.hash),
            (
                "etcd_mvcc_hash_rev_duration_seconds",
                "Duration of HashKV requests.",
                metrics.hash_at_revision,
            ),
        ):
            yield histogram(name, help_text, observed)
        yield from self._compaction()

    def _compaction(self) -> Iterable[Metric]:
        metrics = self._node.member.metrics
        yield counter(
            "etcd_debugging_mvcc_db_compaction_keys_total",
            "Number of records scanned by compactions.",
            metrics.removal_records,
        )
        yield gauge(
            "etcd_debugging_mvcc_db_compaction_last",
            "Unix time at which the last compaction finished.",
            metrics.removed_unix_s,
        )
        for name, help_text, observed in (
            ("pause", "Duration of each step of a compaction.", metrics.removal_slices_ms),
            ("total", "Total duration of each compaction.", metrics.removals_ms),
        ):
            full_name = f"etcd_debugging_mvcc_db_compaction_{name}_duration_milliseconds"
            yield histogram(full_name, help_text, observed)

    def _leases(self) -> Iterable[Metric]:
        metrics = self._node.member.metrics
        counts = metrics.counts
        for name, help_text, value in (
            (
                "etcd_debugging_lease_granted_total",
                "Number of leases granted.",
                counts.leases_granted,
            ),
            (
                "etcd_debugging_lease_revoked_total",
                "Number of leases revoked.",
                counts.leases_revoked,
            ),
            (
                "etcd_debugging_lease_renewed_total",
                "Number of leases renewed by this member as the leader.",
                metrics.leases_renewed,
            ),
            (
                "etcd_debugging_server_lease_expired_total",
                "Number of leases that expired.",
                counts.leases_expired,
            ),
            (
                "kvstore_rate_limit_slowed_total",
                "Number of requests that waited, and pauses of streams, because of a rate limit.",
                metrics.slowed_requests,
            ),
            (
                "kvstore_rate_limit_refused_total",
                "Number of requests that were refused because of a rate limit.",
                metrics.refused_requests,
            ),
        ):
            yield counter(name, help_text, value)
        yield histogram(
            "etcd_debugging_lease_ttl_total",
            "TTLs of granted leases, in seconds.",
            metrics.lease_ttl,
        )
