"""`metrics.k8s.io`, from a fake kubelet whose counters advance by ten seconds per scrape."""

import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, HTTPServer
from itertools import count, repeat

import pytest

from tests.support.kube.nodes import until
from tests.support.kube.process import KubeClient, kube_cluster

pytestmark = pytest.mark.slow

API = "/apis/metrics.k8s.io/v1beta1"
PODS = "/namespaces/default/pods"


def scrapes() -> Iterator[str]:
    for now in count(1000, 10):
        lines = [f"node_cpu_usage_seconds_total {now * 2}", "node_memory_working_set_bytes 1048576"]
        for pod, cpu in (("a", now / 4), ("b", 7), ("elsewhere", now), ("broken", "NaN")):
            labels = f'{{container="c",namespace="default",pod="{pod}"}}'
            lines.append(f"container_cpu_usage_seconds_total{labels} {cpu}")
            lines.append(f"container_memory_working_set_bytes{labels} 4096")
        yield "".join(f"{line} {now}000\n" for line in lines)


@contextmanager
def kubelet(bodies: Iterator[str]) -> Iterator[int]:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response_only(200 if self.path == "/metrics/resource" else 404)
            self.end_headers()
            with suppress(ConnectionError):  # the API server hangs up on too much
                self.wfile.write(next(bodies).encode())

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield server.server_port
        finally:
            server.shutdown()
            thread.join()


@pytest.fixture(scope="module")
def measured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[KubeClient]:
    nodes = {
        "good": scrapes(),
        "garbled": repeat("<html> {{ no"),
        "huge": (text + "\n" * 2**21 for text in scrapes()),
    }
    with (
        kube_cluster(tmp_path_factory.mktemp("top"), "--resource-metrics") as kube,
        ExitStack() as stack,
    ):
        for name, bodies in nodes.items():
            port = stack.enter_context(kubelet(bodies))
            status = {
                "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
                "daemonEndpoints": {"kubeletEndpoint": {"Port": port}},
            }
            kube.create("/api/v1/nodes", {"metadata": {"name": name}, "status": status})
        for name in ("a", "b", "elsewhere", "broken"):
            node = "garbled" if name == "elsewhere" else "good"
            spec = {"nodeName": node, "containers": [{"name": "c", "image": "i"}]}
            metadata = {"name": name, "labels": {"app": name}}
            kube.create(f"/api/v1{PODS}", {"metadata": metadata, "spec": spec})
            running = {"containerStatuses": [{"name": "c", "state": {"running": {}}}]}
            kube.patch(f"/api/v1{PODS}/{name}/status", {"status": running})
        yield kube


def names(kube: KubeClient, path: str, **query: str) -> list[str]:
    return [item["metadata"]["name"] for item in kube.get(API + path, **query)["items"]]


def is_discovered(kube: KubeClient) -> bool:
    return "metrics.k8s.io" in [group["name"] for group in kube.get("/apis")["groups"]]


def test_usage_is_the_rate_between_two_scrapes(measured: KubeClient) -> None:
    assert measured.get(f"{API}/nodes/good")["usage"] == {"cpu": "2", "memory": "1Mi"}
    table = {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}
    (row,) = measured.request("GET", f"{API}{PODS}/a", headers=table).json["rows"]
    assert row["cells"] == ["a", "250m", "4Ki", "10.000s"]


def test_bad_values_and_claims_about_the_pods_of_others_are_left_out(measured: KubeClient) -> None:
    assert names(measured, "/nodes") == ["good"]
    assert names(measured, "/pods") == ["a", "b"]


def test_lists_are_filtered(measured: KubeClient) -> None:
    assert names(measured, PODS, labelSelector="app=b") == ["b"]
    assert names(measured, PODS, fieldSelector="metadata.name=a") == ["a"]
    assert names(measured, "/namespaces/kube-system/pods") == []


@pytest.mark.parametrize(
    ("method", "path", "code"),
    [
        ("GET", f"{PODS}/nobody", 404),
        ("GET", f"{PODS}/a/log", 404),
        ("GET", "/namespaces/default/nodes", 404),
        ("GET", "/pods?labelSelector=(", 400),
        ("GET", "/pods?watch=1", 405),
        ("DELETE", f"{PODS}/a", 405),
    ],
)
def test_other_requests_are_refused(
    measured: KubeClient, method: str, path: str, code: int
) -> None:
    assert measured.request(method, API + path).code == code


def test_the_group_is_absent_by_default(kube: KubeClient) -> None:
    assert not is_discovered(kube)
    assert kube.request("GET", f"{API}/nodes").code == 404


def test_an_api_service_takes_over_all_versions_while_it_exists(measured: KubeClient) -> None:
    services, name = "/apis/apiregistration.k8s.io/v1/apiservices", "v1beta1.metrics.k8s.io"
    spec = {
        "group": "metrics.k8s.io",
        "version": "v1beta1",
        "groupPriorityMinimum": 100,
        "versionPriority": 100,
        "service": {"namespace": "kube-system", "name": "metrics-server"},
    }
    measured.create(services, {"metadata": {"name": name}, "spec": spec})
    until("requests go to the service", lambda: measured.request("GET", f"{API}/nodes").code == 503)
    assert measured.request("GET", "/apis/metrics.k8s.io/v1/nodes").code == 404
    measured.request("DELETE", f"{services}/{name}")
    until("ours is back", lambda: is_discovered(measured))
    assert names(measured, "/nodes") == ["good"]
