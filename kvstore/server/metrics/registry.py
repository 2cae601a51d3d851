"""Assembles `/metrics`, with the metric names that etcd's dashboards expect."""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from kvstore.backend.schema import Tree
from kvstore.base.key_range import KeyRange
from kvstore.base.version import ETCD_SERIES, ETCD_VERSION
from kvstore.member import Member
from kvstore.member.node import Node
from kvstore.mvcc import RangeQuery
from kvstore.rpc.http.health_checks import HealthChecks
from kvstore.rpc.services.maintenance import ALARM_NAMES
from kvstore.server.metrics.backup import BackupCollector
from kvstore.server.metrics.constants import FixedCollector
from kvstore.server.metrics.exposition import text_of
from kvstore.server.metrics.families import counter, gauge, labelled
from kvstore.server.metrics.member import WorkCollector
from kvstore.server.metrics.peers import PeerCollector
from kvstore.server.metrics.rpcs import RpcCollector
from kvstore.transport.transport import PeerTransport
from kvstore.watch import WatchHub

if TYPE_CHECKING:
    from kvstore.backup.agent import BackupAgent

_KEYS_COUNTED_MAX = 10_000
"""Up to this many keys are counted exactly, which takes a few milliseconds."""


class MemberCollector(Collector):
    """Reads a member's state at scrape time, so that these metrics cost requests nothing."""

    def __init__(self, member: Member, hub: WatchHub, checks: HealthChecks) -> None:
        self._member = member
        self._hub = hub
        self._checks = checks

    def collect(self) -> Iterable[Metric]:
        member, consensus = self._member, self._member.consensus
        keyspace = member.keyspace
        for name, help_text, value in (
            (
                "etcd_server_has_leader",
                "Whether this member knows a leader.",
                consensus.leader is not None,
            ),
            ("etcd_server_is_leader", "Whether this member is the leader.", member.is_leader),
            (
                "etcd_server_is_learner",
                "Whether this member is a learner.",
                member.is_learner,
            ),
            (
                "etcd_server_proposals_committed_total",
                "Index of the last committed entry.",
                consensus.commit_index,
            ),
            (
                "etcd_server_proposals_applied_total",
                "Index of the last applied entry.",
                keyspace.applied_index,
            ),
            (
                "etcd_server_quota_backend_bytes",
                "Backend size quota in bytes.",
                member.config.limits.quota_bytes,
            ),
            (
                "etcd_mvcc_db_total_size_in_bytes",
                "Size of the backend on disk without its indexes, in bytes.",
                keyspace.size_bytes,
            ),
            (
                "etcd_mvcc_db_total_size_in_use_in_bytes",
                "Size of the backend that is in use, in bytes.",
                keyspace.live_bytes,
            ),
            (
                "kvstore_keyspace_index_size_in_bytes",
                "Size of the indexes on disk, which the backend's sizes and quota leave out.",
                keyspace.index_bytes,
            ),
            (
                "etcd_debugging_mvcc_current_revision",
                "The current revision of the store.",
                keyspace.revision,
            ),
            (
                "etcd_debugging_mvcc_compact_revision",
                "The last compacted revision.",
                keyspace.compact_revision,
            ),
            (
                "etcd_debugging_mvcc_watcher_total",
                "Number of watchers on this member.",
                self._hub.watcher_count,
            ),
            (
                "etcd_debugging_mvcc_watch_stream_total",
                "Number of watch streams on this member.",
                self._hub.stream_count,
            ),
            (
                "etcd_debugging_mvcc_slow_watcher_total",
                "Number of unsynced watchers, which are catching up from history.",
                self._hub.behind_count,
            ),
        ):
            yield GaugeMetricFamily(name, help_text, value=float(value))
        yield CounterMetricFamily(
            "etcd_server_leader_changes_seen",
            "Number of leader changes that this member has seen.",
            value=member.leader_changes,
        )
        yield from self._identity()
        yield from self._health()
        yield from self._keyspace()
        yield from self._network()

    def _identity(self) -> Iterable[Metric]:
        member = self._member
        for name, help_text, label, value in (
            ("etcd_server_id", "This member's ID.", "server_id", f"{member.id:x}"),
            ("etcd_server_version", "This member's version.", "server_version", ETCD_VERSION),
            ("etcd_cluster_version", "The cluster's version.", "cluster_version", ETCD_SERIES),
        ):
            yield labelled(name, help_text, {label: value}, 1.0)

    def _health(self) -> Iterable[Metric]:
        checks = self._checks
        for name, help_text, is_healthy in (
            ("etcd_server_health_success", "Number of successful /health checks.", True),
            ("etcd_server_health_failures", "Number of failed /health checks.", False),
        ):
            yield counter(name, help_text, checks.health_counts[is_healthy])
        last = GaugeMetricFamily(
            "etcd_server_healthcheck",
            "The last result of each health check.",
            labels=("type", "name"),
        )
        for check, has_passed in sorted(checks.last.items()):
            last.add_metric(check, float(has_passed))
        yield last
        counts = CounterMetricFamily(
            "etcd_server_healthchecks",
            "Number of health checks, by result.",
            labels=("type", "name", "status"),
        )
        for labels, count in sorted(checks.counts.items()):
            counts.add_metric(labels, float(count))
        yield counts

    def _keyspace(self) -> Iterable[Metric]:
        tables = self._member.keyspace.tables
        yield gauge(
            "etcd_debugging_mvcc_keys_total",
            "Number of keys. Above 10,000 it includes deleted keys that are not compacted yet.",
            self._keys(),
        )
        yield GaugeMetricFamily(
            "etcd_debugging_auth_revision",
            "The current revision of the auth store.",
            value=float(tables.auth.revision),
        )
        alarms = GaugeMetricFamily(
            "etcd_debugging_server_alarms",
            "Active alarms, by member and type.",
            labels=("server_id", "alarm_type"),
        )
        for member_id, alarm in tables.alarms.raised():
            alarms.add_metric((f"{member_id:x}", ALARM_NAMES[alarm]), 1.0)
        yield alarms

    def _keys(self) -> int:
        stored = self._member.keyspace.trees()
        count = stored.count(Tree.KEYS) + stored.count(Tree.LONG_KEYS)
        if count > _KEYS_COUNTED_MAX:
            return count
        everything = RangeQuery(keys=KeyRange(b"\x00", None), count_only=True)
        return self._member.keyspace.view().range(everything).count

    def _network(self) -> Iterable[Metric]:
        member = self._member
        others = sorted(member.cluster.peers)
        for name, help_text, is_counted in (
            ("etcd_network_known_peers", "The other members of the cluster.", lambda _: True),
            (
                "etcd_network_active_peers",
                "Whether each peer is connected.",
                member.links.is_linked,
            ),
        ):
            peers = GaugeMetricFamily(name, help_text, labels=("Local", "Remote"))
            for other in others:
                peers.add_metric((f"{member.id:x}", f"{other:x}"), float(is_counted(other)))
            yield peers


def metrics_text(  # noqa: PLR0913
    node: Node,
    checks: HealthChecks,
    features: Mapping[str, bool],
    transport: PeerTransport,
    rpcs: RpcCollector,
    *,
    backup: "BackupAgent | None" = None,
) -> "MetricsText":
    """Return the function that renders `/metrics` for this member."""
    registry = CollectorRegistry()
    registry.register(MemberCollector(node.member, node.hub, checks))
    registry.register(WorkCollector(node))
    registry.register(PeerCollector(node.member, transport))
    registry.register(FixedCollector(features))
    registry.register(rpcs)
    if backup is not None:
        registry.register(BackupCollector(backup))
    ProcessCollector(registry=registry)
    return MetricsText(registry, rpcs)


class MetricsText:
    """Renders the current values of all metrics when called."""

    def __init__(self, registry: CollectorRegistry, rpcs: RpcCollector) -> None:
        self._registry = registry
        self._rpcs = rpcs

    def __call__(self) -> bytes:
        """Return the metrics in the Prometheus text format."""
        return text_of(self._registry.collect()) + self._rpcs.rows()
