"""`--network namespaces`: every pod has its own IP address with all ports."""

from pathlib import Path
from typing import Any

import pytest

from kvstore_kube.kubelet.sandbox.pod_networks import addresses_in
from tests.support.containers.pod_networks import need_pod_networks
from tests.support.kube.nodes import NAMESPACE, is_serving, nodes_cluster, responses, until

WHO = (
    "import http.server, socket;"
    "H = type('H', (http.server.BaseHTTPRequestHandler,), {"
    "'do_GET': lambda s: (s.send_response(200), s.end_headers(),"
    " s.wfile.write(socket.gethostname().encode())), 'log_message': lambda s, *a: None});"
    "http.server.ThreadingHTTPServer(('', 8080), H).serve_forever()"
)
FETCH = "import sys, urllib.request as r; print(r.urlopen(sys.argv[1], timeout=20).read().decode())"
LOCAL = "import socket; s = socket.create_server(('127.0.0.1', 99)); s.accept()[0].send(b'inside')"

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(600),
    # Python's client leaves the sockets of its streams to the garbage collector.
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
    pytest.mark.usefixtures("forgotten_sockets"),
]


@pytest.fixture(autouse=True)
async def _permitted() -> None:
    await need_pod_networks()


def test_pods_bind_the_wildcard_address_and_are_reached_by_pod_ip(tmp_path: Path) -> None:
    with nodes_cluster(tmp_path / "cluster", nodes=2, network="namespaces") as cluster:
        cluster.core.create_namespaced_replication_controller(NAMESPACE, _controller())
        ports = [{"port": 80, "targetPort": 8080}]
        cluster.core.create_namespaced_service(
            NAMESPACE,
            {
                "metadata": {"name": "web"},
                "spec": {"type": "NodePort", "selector": {"app": "web"}, "ports": ports},
            },
        )
        cluster.until_ready("web", 3)
        names = cluster.ready("web")
        for url in cluster.urls("web"):
            until("the proxy leads there", lambda url=url: is_serving(url))  # type: ignore[misc]
            assert set(responses(url, 60)) == names
        for name in sorted(names):  # a service may route a pod to itself
            for _ in range(6):
                said, code = cluster.run(name, "python3", "-c", FETCH, "http://web")
                assert (said.strip() in names, code) == (True, 0)
        first = min(names)
        host = "https://kubernetes.default.svc/healthz"
        assert "CERTIFICATE_VERIFY_FAILED" in cluster.run(first, "sh", "-c", _quiet(host))[0]
        _what_listens_at_the_loopback_of_a_pod_is_forwarded(cluster, first)
        pods = cluster.addresses.pod_range
        assert len(addresses_in(pods)) == 3
    assert not addresses_in(pods), "what was made is removed"


def _quiet(url: str) -> str:
    """Connect to a server with an untrusted certificate; a TLS error proves that it was reached."""
    return f'python3 -c "{FETCH}" {url} 2>&1 | tail -1'


def _controller() -> dict[str, Any]:
    container = {
        "name": "web",
        "image": "python:3",
        "command": ["python3", "-c", WHO],
        "readinessProbe": {"httpGet": {"port": 8080}, "periodSeconds": 1, "timeoutSeconds": 5},
    }
    labels = {"app": "web"}
    spec = {"terminationGracePeriodSeconds": 2, "containers": [container]}
    template = {"metadata": {"labels": labels}, "spec": spec}
    return {
        "metadata": {"name": "web"},
        "spec": {"replicas": 3, "selector": labels, "template": template},
    }


def _what_listens_at_the_loopback_of_a_pod_is_forwarded(cluster: Any, pod: str) -> None:
    cluster.run(pod, "sh", "-c", f'python3 -c "{LOCAL}" >/dev/null 2>&1 & sleep 1')
    assert cluster.port_forward(pod, 99) == b"inside"
