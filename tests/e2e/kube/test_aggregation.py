"""The aggregation layer: an APIService that points to another server, like metrics-server."""

import base64
import json
import ssl
import threading
from collections.abc import Iterator
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

from kvstore.server.tls.certificates import authority, signed
from kvstore_kube.launcher import pki
from kvstore_kube.testing import KubeCluster
from tests.support.kube.conversation import ADMIN, write_tokens
from tests.support.kube.nodes import until
from tests.support.kube.process import KubeClient
from tests.support.kube.real_apiserver import unverified

pytestmark = pytest.mark.slow

GROUP = "flowers.example.com"
SERVICES = "/apis/apiregistration.k8s.io/v1/apiservices"
TULIPS = f"/apis/{GROUP}/v1/namespaces/default/tulips"
HEADERS = {"Authorization": f"Bearer {ADMIN}"}
LISTED = {
    "kind": "APIResourceList",
    "apiVersion": "v1",
    "groupVersion": f"{GROUP}/v1",
    "resources": [
        {
            "name": "tulips",
            "singularName": "tulip",
            "namespaced": True,
            "kind": "Tulip",
            "verbs": ["get", "list"],
        },
        {"name": "tulips/colour", "namespaced": True, "kind": "Colour", "verbs": ["get"]},
        {"name": "pods/petals", "namespaced": True, "kind": "MetricValueList", "verbs": ["get"]},
    ],
}


class Flowers(BaseHTTPRequestHandler):
    """An aggregated API server that serves discovery, and echoes other requests with their user."""

    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        connection = self.connection
        assert isinstance(connection, ssl.SSLSocket)
        seen = {name: self.headers.get_all(name) for name in self.headers}
        seen["certificate"] = connection.getpeercert()["subject"][-1][0][1]  # type: ignore[index]
        lists = {f"/apis/{GROUP}/v1": LISTED, f"/apis/{GROUP}/v2": {"resources": []}}
        body = json.dumps(lists.get(self.path, {"path": self.path, "seen": seen})).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        """Suppress request logging."""


@pytest.fixture(scope="module")
def front(tmp_path_factory: pytest.TempPathFactory) -> tuple[pki.KeptPair, pki.KeptPair]:
    """The front-proxy CA and client certificate."""
    directory = tmp_path_factory.mktemp("front")
    vouching = pki.keep(directory / "ca", lambda: pki.Authority.make("front").pair)
    return vouching, pki.keep(
        directory / "client", lambda: pki.Authority(vouching.pair).user("front-proxy-client")
    )


@pytest.fixture(scope="module")
def kube(
    front: tuple[pki.KeptPair, pki.KeptPair], tmp_path_factory: pytest.TempPathFactory
) -> Iterator[KubeClient]:
    vouching, own = front
    flags = [
        f"--token-auth-file={write_tokens(tmp_path_factory.mktemp('tokens'))}",
        f"--requestheader-client-ca-file={vouching.certificate}",
        f"--proxy-client-cert-file={own.certificate}",
        f"--proxy-client-key-file={own.key}",
    ]
    with KubeCluster(flags=flags) as cluster:
        yield KubeClient(cluster.url, tls=unverified(), headers=HEADERS)


@pytest.fixture
def flowers(front: tuple[pki.KeptPair, pki.KeptPair], tmp_path: Path) -> Iterator[tuple[int, str]]:
    """The port and CA bundle of an aggregated API server."""
    now = datetime.now(UTC)
    own = authority("flowers", now=now, days=1)
    files = tmp_path / "server.crt", tmp_path / "server.key"
    signed(own, "flowers", ["flowers.default.svc"], now=now, days=1).write(*files)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=front[0].certificate)
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_cert_chain(*files)
    server = ThreadingHTTPServer(("127.0.0.1", 0), Flowers)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    try:
        yield server.server_port, base64.b64encode(files[0].read_bytes()).decode()
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


def available(kube: KubeClient) -> Any:
    conditions = kube.get(f"{SERVICES}/v1.{GROUP}").get("status", {}).get("conditions", [])
    return [(condition["status"], condition["reason"]) for condition in conditions]


def test_a_group_version_is_served_by_the_server_that_its_api_service_names(
    kube: KubeClient, flowers: tuple[int, str]
) -> None:
    port, bundle = flowers
    spec = {
        "group": GROUP,
        "version": "v1",
        "groupPriorityMinimum": 100,
        "versionPriority": 10,
        "caBundle": bundle,
        "service": {"namespace": "default", "name": "flowers", "port": 443},
    }
    kube.create(SERVICES, {"metadata": {"name": f"v1.{GROUP}"}, "spec": spec})
    until("no service", lambda: available(kube) == [("False", "ServiceNotFound")])
    assert kube.request("GET", TULIPS).code == 503

    name = {"metadata": {"name": "flowers"}}
    kube.create("/api/v1/namespaces/default/services", name | {"spec": {"ports": [{"port": 443}]}})
    until("no endpoint", lambda: available(kube) == [("False", "MissingEndpoints")])
    subsets = [{"addresses": [{"ip": "127.0.0.1"}], "ports": [{"port": port}]}]
    kube.create("/api/v1/namespaces/default/endpoints", name | {"subsets": subsets})
    until("an answer", lambda: available(kube) == [("True", "Passed")])

    assert kube.get(f"/apis/{GROUP}/v1")["resources"][0]["kind"] == "Tulip"
    assert GROUP in [group["name"] for group in kube.get("/apis")["groups"]]
    # Metrics adapters list subresources without a parent, or nothing.
    listed = [resource["name"] for resource in kube.get(f"/apis/{GROUP}/v1")["resources"]]
    assert listed == ["tulips", "tulips/colour", "pods/petals"]
    kube.create(SERVICES, {"metadata": {"name": f"v2.{GROUP}"}, "spec": spec | {"version": "v2"}})
    until("v2 is discovered", lambda: len(kube.get(f"/apis/{GROUP}")["versions"]) == 2)
    assert kube.get(f"/apis/{GROUP}/v2")["resources"] == []
    assert kube.request("DELETE", f"{SERVICES}/v2.{GROUP}").code == 200
    sent = {
        **HEADERS,
        "Impersonate-User": "ann",
        "Impersonate-Group": "system:masters",
        "X-Remote-User": "root",
    }
    response = kube.request("GET", f"{TULIPS}/red?pretty=1", headers=sent).json
    assert response["path"] == f"{TULIPS}/red?pretty=1"
    seen = response["seen"]
    assert seen["certificate"] == "front-proxy-client"
    assert seen["X-Remote-User"] == ["ann"], "nobody but the server says who asks"
    assert seen["X-Remote-Group"] == ["system:masters", "system:authenticated"]
    assert not {"Authorization", "Impersonate-User"} & seen.keys()

    assert kube.request("DELETE", f"{SERVICES}/v1.{GROUP}").code == 200
    assert kube.request("GET", TULIPS).code == 404
    until("it to go", lambda: GROUP not in str(kube.get("/apis")))


def test_client_cas_are_published_for_aggregated_servers(
    kube: KubeClient, front: tuple[pki.KeptPair, pki.KeptPair]
) -> None:
    path = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication"
    data = kube.get(path)["data"]
    assert data["requestheader-client-ca-file"] == front[0].certificate.read_text()
    assert data["requestheader-username-headers"] == '["X-Remote-User"]'
    assert "BEGIN CERTIFICATE" in data["client-ca-file"]
