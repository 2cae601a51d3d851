"""Renders the metrics in Prometheus's text format, under kube-apiserver's names."""

import re
from collections.abc import Iterable, Iterator, Mapping
from http import HTTPStatus

from prometheus_client import PROCESS_COLLECTOR, CollectorRegistry, generate_latest
from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from kvstore.base.histogram import Histogram
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.endpoints.documents import HEALTH_PATHS, version
from kvstore_kube.apiserver.filters.measurements import Labels, Measurements
from kvstore_kube.kube_api.errors import qualified

Samples = Iterable[tuple[Mapping[str, str], float]]
_NOT_STORED = frozenset({"componentstatuses"})


def metrics(measured: Measurements, context: ServerContext, store_bytes: int | None) -> bytes:
    """Return the content of `/metrics`."""
    build = {
        re.sub("[A-Z]", lambda upper: f"_{upper[0].lower()}", name): value
        for name, value in version().items()
        if not name.startswith(("emulation", "minCompatibility"))
    }
    return _text(
        *_requests(measured, context),
        *_admissions(measured),
        *_storage(context, store_bytes),
        *(
            _counter(name, text, [({}, value())])
            for name, (text, value) in measured.counters.items()
        ),
        _gauge("kubernetes_build_info", "Always 1; the labels describe the server.", [(build, 1)]),
        *PROCESS_COLLECTOR.collect(),
    )


def slis(measured: Measurements, *, has_store: bool) -> bytes:
    """Return the content of `/metrics/slis`."""
    states, totals = [], []
    for path in HEALTH_PATHS:
        series = measured.requests.get(Labels("GET", subresource=f"/{path}"))
        codes: Mapping[int, int] = series.codes if series else {}
        good, bad = codes.get(HTTPStatus.OK, 0), codes.get(HTTPStatus.INTERNAL_SERVER_ERROR, 0)
        for name, is_up, failed in (("ping", True, 0), ("etcd", has_store or path == "livez", bad)):
            labels = {"name": name, "type": path}
            states.append((labels, float(is_up)))
            totals.append((labels | {"status": "success"}, good + bad - failed))
            totals.append((labels | {"status": "error"}, failed))
    return _text(
        _gauge("kubernetes_healthcheck", "1 if the health check passes.", states),
        _counter("kubernetes_healthchecks_total", "Health checks, by result.", totals),
    )


def _requests(measured: Measurements, context: ServerContext) -> Iterator[Metric]:
    requests = measured.requests
    real = {labels: series for labels, series in requests.items() if not labels.dry_run}
    yield _counter(
        "apiserver_request_total",
        "Finished requests.",
        (
            (labels._asdict() | {"code": str(code)}, count)
            for labels, series in requests.items()
            for code, count in series.codes.items()
        ),
    )
    yield _histogram(
        "apiserver_request_duration_seconds",
        "The time to serve a request.",
        ((labels._asdict(), series.durations_s) for labels, series in requests.items()),
    )
    yield _histogram(
        "apiserver_response_sizes",
        "The size of the response to a read, in bytes.",
        ((_without_dry_run(labels), series.sizes_bytes) for labels, series in real.items()),
    )
    yield _gauge(
        "apiserver_longrunning_requests",
        "Open watches and streams.",
        (
            (_without_dry_run(labels), series.open)
            for labels, series in real.items()
            if labels.verb in {"WATCH", "CONNECT"}
        ),
    )
    yield _gauge(
        "apiserver_current_inflight_requests",
        "Requests in progress, other than long-running ones.",
        (({"request_kind": kind}, count) for kind, count in measured.in_flight.items()),
    )
    deprecated = {
        (labels.group, labels.version, labels.resource, labels.subresource, removal): None
        for labels in requests
        if (found := context.resources.find(labels.group, labels.version, labels.resource))
        and found.deprecation
        for removal in re.findall(r"unavailable in v(\d+\.\d+)", found.deprecation) or [""]
    }
    names = ("group", "version", "resource", "subresource", "removed_release")
    yield _gauge(
        "apiserver_requested_deprecated_apis",
        "1 for each deprecated API that has been requested.",
        ((dict(zip(names, values, strict=True)), 1) for values in deprecated),
    )


def _without_dry_run(labels: Labels) -> dict[str, str]:
    return {name: value for name, value in labels._asdict().items() if name != "dry_run"}


def _admissions(measured: Measurements) -> Iterator[Metric]:
    steps, webhooks = [], []
    for admission, histogram in measured.admissions.items():
        labels = {
            "operation": admission.operation,
            "rejected": str(admission.is_rejected).lower(),
            "type": admission.phase,
        }
        if admission.webhook:
            phase = "validating" if admission.phase == "validate" else admission.phase
            webhooks.append((labels | {"name": admission.webhook, "type": phase}, histogram))
        else:
            steps.append((labels, histogram))
    name = "apiserver_admission_{}_admission_duration_seconds"
    yield _histogram(name.format("step"), "The time of one phase of admission.", steps)
    yield _histogram(name.format("webhook"), "The time of a call of a webhook.", webhooks)


def _storage(context: ServerContext, store_bytes: int | None) -> Iterator[Metric]:
    counts = {
        (resource.group, resource.plural): context.cache.count(context.prefix(resource))
        for resource in context.resources
        if "list" in resource.verbs and resource.plural not in _NOT_STORED
    }
    yield _gauge(
        "apiserver_storage_objects",
        "Stored objects.",
        (({"resource": qualified(plural, group)}, n) for (group, plural), n in counts.items()),
    )
    yield _gauge(
        "apiserver_resource_objects",
        "Stored objects.",
        (({"group": group, "resource": plural}, n) for (group, plural), n in counts.items()),
    )
    sizes = [] if store_bytes is None else [({"storage_cluster_id": "etcd-0"}, store_bytes)]
    yield _gauge("apiserver_storage_size_bytes", "The size of the store's database.", sizes)


def _gauge(name: str, text: str, samples: Samples) -> Metric:
    return _filled(Metric(name, text, "gauge"), name, samples)


def _counter(name: str, text: str, samples: Samples) -> Metric:
    return _filled(Metric(name.removesuffix("_total"), text, "counter"), name, samples)


def _filled(family: Metric, name: str, samples: Samples) -> Metric:
    for labels, value in samples:
        family.add_sample(name, dict(labels), value)
    return family


def _histogram(name: str, text: str, all_: Iterable[tuple[dict[str, str], Histogram]]) -> Metric:
    family = Metric(name, text, "histogram")
    for labels, histogram in all_:
        if count := sum(histogram.counts):
            buckets = ((labels | {"le": _as_in_go(bound)}, n) for bound, n in histogram.cumulated())
            _filled(family, f"{name}_bucket", buckets)
            family.add_sample(f"{name}_sum", labels, histogram.sum)
            family.add_sample(f"{name}_count", labels, count)
    return family


def _as_in_go(bound: str) -> str:
    """Queries select a bucket by its label, so `1e+06` must not be `1000000`."""
    return bound if bound == "+Inf" else f"{float(bound):g}"


def _text(*families: Metric) -> bytes:
    class Fixed(Collector):
        def collect(self) -> Iterable[Metric]:
            return [family for family in families if family.samples]

    registry = CollectorRegistry()
    registry.register(Fixed())
    return generate_latest(registry)
