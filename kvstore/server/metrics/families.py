"""Helpers that build one Prometheus metric family from its samples."""

from collections.abc import Iterable, Mapping

from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
    UntypedMetricFamily,
)

from kvstore.base.histogram import Histogram

Samples = Iterable[tuple[tuple[str, ...], float]]
"""Pairs of label values and sample value."""


def gauge(name: str, help_text: str, value: float) -> Metric:
    return GaugeMetricFamily(name, help_text, value=float(value))


def counter(name: str, help_text: str, value: float) -> Metric:
    return counters(name, help_text, (), [((), value)])


def labelled(name: str, help_text: str, labels: Mapping[str, str], value: float) -> Metric:
    return gauges(name, help_text, tuple(labels), [(tuple(labels.values()), value)])


def gauges(name: str, help_text: str, labels: tuple[str, ...], samples: Samples) -> Metric:
    family = GaugeMetricFamily(name, help_text, labels=labels)
    for values, value in samples:
        family.add_metric(values, float(value))
    return family


def counters(name: str, help_text: str, labels: tuple[str, ...], samples: Samples) -> Metric:
    """Return a counter family; untyped if its name lacks `_total`, which the library would add."""
    kind = CounterMetricFamily if name.endswith("_total") else UntypedMetricFamily
    family = kind(name, help_text, labels=labels)
    for values, value in samples:
        family.add_metric(values, float(value))
    return family


def histogram(name: str, help_text: str, found: Histogram) -> Metric:
    return histograms(name, help_text, (), [((), found)])


def histograms(
    name: str,
    help_text: str,
    labels: tuple[str, ...],
    samples: Iterable[tuple[tuple[str, ...], Histogram]],
) -> Metric:
    family = HistogramMetricFamily(name, help_text, labels=labels)
    for values, observed in samples:
        family.add_metric(values, buckets=observed.cumulated(), sum_value=observed.sum)
    return family
