"""`/metrics` has etcd's names, labels and counts, apart from intentional omissions."""

import http.client
import re
import urllib.request
from collections.abc import Iterator
from typing import NamedTuple, Self

import pytest

from kvstore.client import Client
from tests.support.clusters.process import KVSTORED, ClusterProcess, Program

pytestmark = [pytest.mark.slow, pytest.mark.etcd]

ABSENT = {
    "go_": "Go runtime metrics",
    "promhttp_": "metrics of Go's Prometheus handler",
    "process_network_": "machine-wide outside a container",
    "process_virtual_memory_max_bytes": "the limit is rarely set",
    "etcd_debugging_server_watch_send_loop_": "new in 3.7; there is no such loop here",
    "etcd_server_request_duration_seconds": "new in 3.7; requests are served in batches here",
}
"""Prefixes of the omitted metrics, with the reason for each."""


@pytest.fixture(scope="module")
def pages(reference_etcd: Program) -> Iterator[tuple["Scrapes", "Scrapes"]]:
    with ClusterProcess(KVSTORED, 1) as ours, ClusterProcess(reference_etcd, 1) as theirs:
        yield Scrapes.of(ours.endpoints[0]), Scrapes.of(theirs.endpoints[0])


@pytest.fixture(scope="module")
def texts(pages: tuple["Scrapes", "Scrapes"]) -> tuple[str, str]:
    ours, theirs = pages
    return ours.after_requests, theirs.after_requests


class Scrapes(NamedTuple):
    """The metrics scraped from one server."""

    at_the_start: str
    after_requests: str
    after_the_gateway: str

    @classmethod
    def of(cls, endpoint: str) -> Self:
        """Scrape the metrics after each kind of request."""
        at_the_start = metrics(endpoint)
        with Client(endpoint) as client:
            client.put("k", "v")
            client.range("k")
            client.delete("k")
            with client.lease(60):
                client.compact(client.put("k", "w").header.revision)
        after_requests = metrics(endpoint)
        for path, body in GATEWAY:
            connection = http.client.HTTPConnection(endpoint, timeout=20)
            connection.request("POST", path, body)
            connection.getresponse().read()
            connection.close()
        return cls(at_the_start, after_requests, metrics(endpoint))


GATEWAY = (
    ("/v3/kv/put", '{"key":"YQ==","value":"YQ=="}'),
    ("/v3/kv/range", '{"key":"YQ=="}'),
    ("/v3/kv/range", "{}"),
    ("/v3/kv/range", '{"key":"no base64"}'),
    ("/v3/auth/user/get", '{"name":"x"}'),
    ("/v3/lease/keepalive", '{"ID":"5"}'),
)
"""JSON requests: one put, two valid ranges and an invalid one, and two for other services."""


def metrics(endpoint: str) -> str:
    with urllib.request.urlopen(f"http://{endpoint}/metrics", timeout=20) as response:
        return str(response.read().decode())


def rows(text: str, family: str) -> dict[str, float]:
    """Return the samples of a metric family, keyed by their label text."""
    found = re.findall(rf"^{family}\{{(.*)\}} (\S+)$", text, re.MULTILINE)
    return {labels: float(value) for labels, value in found}


def names(text: str) -> set[str]:
    return set(re.findall(r"^# TYPE (\S+)", text, re.MULTILINE))


def test_every_etcd_metric_is_exported_or_omitted_with_a_reason(texts: tuple[str, str]) -> None:
    ours, theirs = map(names, texts)
    missing = {name for name in theirs - ours if not name.startswith(tuple(ABSENT))}
    assert missing == set()


def test_omitted_metrics_are_not_exported(texts: tuple[str, str]) -> None:
    assert [name for name in names(texts[0]) if name.startswith(tuple(ABSENT))] == []


@pytest.mark.parametrize(
    "sample",
    [
        r"etcd_mvcc_put_total 2",
        r"etcd_mvcc_delete_total 1",
        r"etcd_debugging_mvcc_keys_total 1",
        r"etcd_debugging_lease_granted_total 1",
        r'grpc_server_handled_total{grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV"'
        r',grpc_type="unary"} 2',
        r'grpc_server_msg_received_total{grpc_method="Range",grpc_service="etcdserverpb.KV"'
        r',grpc_type="unary"} 1',
    ],
)
def test_counts_match_etcd(texts: tuple[str, str], sample: str) -> None:
    for text in texts:
        assert re.search(f"^{re.escape(sample)}$", text, re.MULTILINE)


CALLS = (
    "grpc_server_started_total",
    "grpc_server_handled_total",
    "grpc_server_msg_received_total",
    "grpc_server_msg_sent_total",
)


@pytest.mark.parametrize("family", CALLS)
def test_every_call_series_exists_before_the_first_call(
    pages: tuple[Scrapes, Scrapes], family: str
) -> None:
    """A rate over a series that first appears with a failure would miss that failure."""
    ours, theirs = (rows(page.at_the_start, family) for page in pages)
    assert len(theirs) > 30
    missing = {
        labels for labels in theirs.keys() - ours.keys() if 'grpc_method="List"' not in labels
    }
    assert missing == set()
    assert set(ours.values()) <= {0, 1}  # 1: there may have been a health check


def test_gateway_calls_are_counted_like_grpc_calls(pages: tuple[Scrapes, Scrapes]) -> None:
    counted = []
    for page in pages:
        before = rows(page.after_requests, "grpc_server_handled_total")
        after = rows(page.after_the_gateway, "grpc_server_handled_total")
        counted.append(
            {labels: count - before.get(labels, 0) for labels, count in after.items() if count}
        )
    ours, theirs = ({labels: n for labels, n in counts.items() if n} for counts in counted)
    assert ours == theirs
    assert sum(ours.values()) == len(GATEWAY) - 1  # an unparsable request is not counted


def test_numbers_are_written_as_in_go(texts: tuple[str, str]) -> None:
    for text in texts:
        assert re.search(r"\.0$", text, re.MULTILINE) is None
        assert 'le="1"' in text
        assert 'le="1.0"' not in text
        assert " untyped\n" not in text
