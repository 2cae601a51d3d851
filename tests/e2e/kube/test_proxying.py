"""Requests to pods and services, through the API server."""

import gzip
import json
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import IncompleteRead
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import aiohttp
import pytest
from aiohttp import web

from kvstore.base.trust import trust
from tests.support.kube.process import KubeClient, kube_cluster
from tests.support.tls.files import TlsFiles

pytestmark = pytest.mark.slow


PAGE = """<!-- <a href="/no"> --><a class=x href="/there?a=1&amp;b=2">grüße</a>
<script src='/s.js'>"<a href='/no'>"</script><a href="near">near</a><a href="//far/x">far</a>"""


class Mirror(BaseHTTPRequestHandler):
    """Echoes each request; `/away` redirects to `/there`."""

    def _respond(self) -> None:
        length = int(self.headers.get("Content-Length") or 0)
        body = self.rfile.read(length).decode()
        self.send_response(302 if self.path == "/away" else 200)
        if self.path == "/away":
            self.send_header("Location", "/there")
        self.end_headers()
        secret = self.headers.get("Authorization")
        self.wfile.write(json.dumps([self.command, self.path, body, secret]).encode())

    def do_GET(self) -> None:
        if self.path == "/heard":
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps(sorted(map(str.lower, self.headers))).encode())
            return
        if self.path.startswith("/broken/"):
            self.send_response(200)
            self.send_header("Content-Type", self.path.removeprefix("/broken/"))
            self.send_header("Transfer-Encoding", "chunked")
            self.end_headers()
            self.wfile.write(b"4\r\npart\r\n")
            return
        if self.path != "/page":
            self._respond()
            return
        body = gzip.compress(PAGE.encode())
        self.send_response(200)
        self.send_header("Content-Type", "text/html; charset=utf-8")
        self.send_header("Content-Encoding", "gzip")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_PUT = do_DELETE = do_PATCH = do_OPTIONS = _respond  # noqa: N815

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002  http.server's name
        return


@contextmanager
def serving(server: ThreadingHTTPServer) -> Iterator[int]:
    thread = Thread(target=server.serve_forever)
    thread.start()
    try:
        yield server.server_port
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


@pytest.fixture(scope="module")
def port() -> Iterator[int]:
    with serving(ThreadingHTTPServer(("127.0.0.1", 0), Mirror)) as port:
        yield port


@pytest.fixture
def there(kube: KubeClient, namespace: str, port: int) -> str:
    """A namespace with a pod and a service that both point to the echo server."""
    namespace = f"proxy-{namespace}"  # "proxy" then occurs twice in the path
    kube.create("/api/v1/namespaces", {"metadata": {"name": namespace}})
    base = f"/api/v1/namespaces/{namespace}"
    containers = [{"name": "c", "image": "i", "ports": [{"name": "main", "containerPort": port}]}]
    kube.create(f"{base}/pods", {"metadata": {"name": "web"}, "spec": {"containers": containers}})
    kube.patch(f"{base}/pods/web/status", {"status": {"podIP": "127.0.0.1"}})
    ports = [{"name": "http", "port": 80}]
    kube.create(f"{base}/services", {"metadata": {"name": "web"}, "spec": {"ports": ports}})
    pod = {"kind": "Pod", "namespace": namespace, "name": "web"}
    subset = {
        "addresses": [{"ip": "127.0.0.1", "targetRef": pod}],
        "ports": [{"name": "http", "port": port}],
    }
    kube.create(f"{base}/endpoints", {"metadata": {"name": "web"}, "subsets": [subset]})
    return base


@pytest.mark.parametrize("name", ["services/web", "services/web:80", "services/http:web:http"])
def test_a_service_is_reached_by_each_of_its_names(kube: KubeClient, there: str, name: str) -> None:
    assert kube.get(f"{there}/{name}/proxy/a%20b/", x="1") == ["GET", "/a%20b/?x=1", "", None]


def test_every_method_is_forwarded_without_credentials(kube: KubeClient, there: str) -> None:
    for method in ("POST", "PUT", "PATCH", "DELETE"):
        headers = {"Authorization": "Bearer secret"}
        response = kube.request(method, f"{there}/pods/web/proxy/x", b"said", headers=headers)
        assert response.json == [method, "/x", "said", None]


def test_the_backend_gets_no_header_that_the_client_did_not_send(
    kube: KubeClient, there: str
) -> None:
    received = kube.request("GET", f"{there}/pods/web/proxy/heard", b"said").json
    by_the_proxy = {"host", "connection", "content-length", "transfer-encoding", "x-forwarded-uri"}
    assert set(received) <= by_the_proxy | {"accept-encoding"}, "which http.client sends"


def test_cookies_are_forwarded_but_tokens_and_impersonation_are_not(
    kube: KubeClient, there: str
) -> None:
    headers = {
        "Cookie": "a=b",
        "Impersonate-User": "ann",
        "Sec-WebSocket-Protocol": "base64url.bearer.authorization.k8s.io.eA",
    }
    received = kube.request("GET", f"{there}/pods/web/proxy/heard", headers=headers).json
    assert [name for name in headers if name.lower() in received] == ["Cookie"]


def test_a_query_is_forwarded_as_it_came(kube: KubeClient, there: str) -> None:
    assert kube.get(f"{there}/pods/web/proxy/x?q=a%20b%26")[1] == "/x?q=a%20b%26"


def test_an_endpoint_that_is_no_pod_is_not_proxied_to(kube: KubeClient, there: str) -> None:
    unlink = [{"op": "remove", "path": "/subsets/0/addresses/0/targetRef"}]
    kube.patch(f"{there}/endpoints/web", unlink, kind="json-patch+json")
    assert kube.request("GET", f"{there}/services/web/proxy/").code == 503


def test_redirects_are_rewritten_to_use_the_proxy(kube: KubeClient, there: str) -> None:
    away = kube.request("GET", f"{there}/pods/web/proxy/away")
    assert (away.code, away.headers["Location"]) == (302, f"{there}/pods/web/proxy/there")
    bare = kube.request("GET", f"{there}/pods/web/proxy")
    assert (bare.code, bare.headers["Location"]) == (301, f"{there}/pods/web/proxy/")


@pytest.mark.parametrize(
    ("path", "code", "why"),
    [
        ("services/web:nope/proxy/", 503, 'no service port "nope" found for service "web"'),
        ("services/none:80/proxy/", 404, 'services "none" not found'),
        ("services/none/proxy/", 503, 'no endpoints available for service "none"'),
        ("pods/web:1/proxy/", 503, "error trying to reach service"),
        ("pods/a:b:c:d/proxy/", 400, "SCHEME:NAME:PORT"),
    ],
)
def test_an_unreachable_backend_is_reported(
    kube: KubeClient, there: str, path: str, code: int, why: str
) -> None:
    refused = kube.request("GET", f"{there}/{path}")
    assert refused.code == code
    assert why in refused.json["message"]


def test_a_response_that_breaks_off_does_not_look_complete(kube: KubeClient, there: str) -> None:
    assert kube.request("GET", f"{there}/pods/web/proxy/broken/text/html").code == 503
    with pytest.raises(IncompleteRead):
        kube.request("GET", f"{there}/pods/web/proxy/broken/text/plain")


def test_html_links_are_rewritten_to_use_the_proxy(kube: KubeClient, there: str) -> None:
    proxy = f"{there}/pods/web/proxy"
    response = kube.request("GET", f"{proxy}/page")
    changed = PAGE.replace('"/there', f'"{proxy}/there').replace("'/s.js'", f'"{proxy}/s.js"')
    assert response.body.decode() == changed
    assert "Content-Encoding" not in response.headers


def test_a_pod_port_can_be_given_by_name(kube: KubeClient, there: str) -> None:
    assert kube.get(f"{there}/pods/http:web:main/proxy/x")[1] == "/x"
    unknown = kube.request("GET", f"{there}/pods/http:web:nobody/proxy/")
    assert (unknown.code, unknown.json["message"]) == (
        503,
        "error trying to reach service: unknown port nobody",
    )


def test_only_reads_are_redirected_to_a_trailing_slash(kube: KubeClient, there: str) -> None:
    assert kube.request("GET", f"{there}/pods/web/proxy").code == 301
    for method in ("POST", "OPTIONS"):
        assert kube.request(method, f"{there}/pods/web/proxy").json[:2] == [method, "/"]


async def test_a_web_socket_is_proxied(kube: KubeClient, namespace: str) -> None:
    async def echo(request: web.Request) -> web.WebSocketResponse:
        socket = web.WebSocketResponse(protocols=["chat"])
        await socket.prepare(request)
        async for message in socket:
            await socket.send_str(f"{request.path_qs} {message.data}")
        return socket

    application = web.Application()
    application.router.add_get("/echo", echo)
    runner = web.AppRunner(application)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    pods = f"/api/v1/namespaces/{namespace}/pods"
    spec = {"containers": [{"name": "c", "image": "i"}]}
    kube.create(pods, {"metadata": {"name": "p"}, "spec": spec})
    kube.patch(f"{pods}/p/status", {"status": {"podIP": "127.0.0.1"}})
    place = f"{kube.url}{pods}/p:{runner.addresses[0][1]}/proxy"
    try:
        async with aiohttp.ClientSession() as session:
            async with session.ws_connect(f"{place}/echo?a=b", protocols=["chat"]) as socket:
                await socket.send_str("grüße")
                assert (await socket.receive_str(), socket.protocol) == ("/echo?a=b grüße", "chat")
            with pytest.raises(aiohttp.WSServerHandshakeError) as refused:
                await session.ws_connect(f"{place}/nothing")
            assert refused.value.status == 404
    finally:
        await runner.cleanup()


def test_only_a_kubelet_sees_our_certificate_and_only_known_addresses_are_reached(
    tmp_path: Path,
) -> None:
    class Witness(Mirror):
        def do_GET(self) -> None:
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps(bool(self.connection.getpeercert())).encode())

    files, tls = TlsFiles(tmp_path), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*files.pair("client"))
    trust(tls, file=files.path("ca"))
    tls.verify_mode = ssl.CERT_OPTIONAL
    flags = (
        f"--kubelet-certificate-authority={files.path('ca')}",
        f"--kubelet-client-certificate={files.path('client')}",
        f"--kubelet-client-key={files.path('client-key')}",
    )
    server = ThreadingHTTPServer(("127.0.0.1", 0), Witness)
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    with serving(server) as port, kube_cluster(tmp_path, *flags) as kube:
        addresses = [{"type": "InternalIP", "address": "127.0.0.1"}]
        node = {"metadata": {"name": "n"}, "spec": {"podCIDRs": ["127.20.1.0/24"]}}
        kube.create("/api/v1/nodes", node | {"status": {"addresses": addresses}})
        kube.get("/api/v1/nodes")  # a list waits for the cache
        assert kube.get(f"/api/v1/nodes/https:n:{port}/proxy/") is False
        endpoints = {"daemonEndpoints": {"kubeletEndpoint": {"Port": port}}}
        kube.patch("/api/v1/nodes/n/status", {"status": endpoints})
        assert kube.get(f"/api/v1/nodes/https:n:{port}/proxy/") is True

        kube.patch("/api/v1/nodes/n/status", {"status": {"addresses": []}})
        kube.get("/api/v1/nodes")
        pods, spec = (
            "/api/v1/namespaces/default/pods",
            {"containers": [{"name": "c", "image": "i"}]},
        )
        kube.create(pods, {"metadata": {"name": "p"}, "spec": spec})
        kube.patch(f"{pods}/p/status", {"status": {"podIP": "127.0.0.1"}})
        assert kube.request("GET", f"{pods}/https:p:{port}/proxy/").code == 400
