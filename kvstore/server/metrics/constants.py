"""etcd metrics that are constant in kvstore, mostly 0, and the file descriptor gauges."""

import platform
from collections.abc import Iterable, Mapping
from pathlib import Path

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from kvstore.base import system_calls
from kvstore.base.histogram import DISK_BOUNDS_S, Histogram
from kvstore.server.config.feature_gates import FEATURES
from kvstore.server.metrics.families import counter, gauge, gauges, histogram, labelled

_NOT_APPLICABLE = "Always 0: not applicable to kvstore."
ZERO_HISTOGRAMS = (
    "etcd_debugging_disk_backend_commit_rebalance_duration_seconds",
    "etcd_debugging_disk_backend_commit_spill_duration_seconds",
    "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
    "etcd_debugging_snap_save_marshalling_duration_seconds",
    "etcd_debugging_snap_save_total_duration_seconds",
    "etcd_snap_db_fsync_duration_seconds",
    "etcd_snap_db_save_total_duration_seconds",
    "etcd_snap_fsync_duration_seconds",
)
"""These measure bbolt's trees, etcd's in-memory index and its snapshot files."""
ZERO_COUNTERS = (
    "etcd_debugging_store_expires_total",
    "etcd_debugging_store_reads_total",
    "etcd_debugging_store_watch_requests_total",
    "etcd_debugging_store_writes_total",
    "etcd_grpc_proxy_events_coalescing_total",
)
"""These count operations of etcd's v2 store and gRPC proxy."""
ZERO_GAUGES = (
    "etcd_debugging_store_watchers",
    "etcd_grpc_proxy_cache_hits_total",
    "etcd_grpc_proxy_cache_keys_total",
    "etcd_grpc_proxy_cache_misses_total",
    "etcd_grpc_proxy_watchers_coalescing_total",
)


def _open_files() -> int:
    linux = Path("/proc/self/fd")
    return sum(1 for _ in (linux if linux.exists() else Path("/dev/fd")).iterdir())


class FixedCollector(Collector):
    """Collects the metrics that exist only for compatibility with etcd's dashboards."""

    def __init__(self, features: Mapping[str, bool]) -> None:
        self._features = features

    def collect(self) -> Iterable[Metric]:
        yield gauges(
            "etcd_server_feature_enabled",
            "Whether a feature gate is enabled (1) or not (0).",
            ("name", "stage"),
            [
                ((name, FEATURES[name].stage.value), float(is_on))
                for name, is_on in sorted(self._features.items())
            ],
        )
        runtime = f"none ({platform.python_implementation()} {platform.python_version()})"
        name, help_text = "etcd_server_go_version", "The Python runtime; kvstore has no Go."
        yield labelled(name, help_text, {"server_go_version": runtime}, 1.0)
        limit = system_calls.open_files_limit()
        yield gauge("os_fd_limit", "Limit on open file descriptors.", limit)
        yield gauge("os_fd_used", "Number of open file descriptors.", _open_files())
        for name in ZERO_HISTOGRAMS:
            yield histogram(name, _NOT_APPLICABLE, Histogram(DISK_BOUNDS_S))
        for name in ZERO_COUNTERS:
            yield counter(name, _NOT_APPLICABLE, 0.0)
        for name in ZERO_GAUGES:
            yield gauge(name, _NOT_APPLICABLE, 0.0)
