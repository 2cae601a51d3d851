"""Watches and logs over WebSockets, as fabric8's clients read them."""

import base64
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import aiohttp
import pytest
from aiohttp import WSMsgType

from tests.support.kube.process import KubeClient

LOG = "grüße\nand no end of line".encode()


async def test_a_watch_sends_one_message_per_event(kube: KubeClient, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    kube.create(path, {"metadata": {"name": "a"}, "data": {"text": "one\u2028two"}})
    wanted = {"watch": "true", "resourceVersion": "0"}
    async with (
        aiohttp.ClientSession() as session,
        session.ws_connect(f"{kube.url}{path}", params=wanted) as socket,
    ):
        first = await socket.receive_json()
        assert (first["type"], first["object"]["data"]) == ("ADDED", {"text": "one\u2028two"})
        kube.patch(f"{path}/a", {"data": {"b": "c"}})
        assert (await socket.receive_json())["type"] == "MODIFIED"
        kube.request("DELETE", f"{path}/a")
        assert (await socket.receive_json())["type"] == "DELETED"


async def test_a_watch_ends_at_its_timeout(kube: KubeClient, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    wanted = {"watch": "true", "timeoutSeconds": "1"}
    async with (
        aiohttp.ClientSession() as session,
        session.ws_connect(f"{kube.url}{path}", params=wanted) as socket,
    ):
        assert (await socket.receive()).type is WSMsgType.CLOSE


@pytest.fixture
def pod(kube: KubeClient, namespace: str) -> Iterator[str]:
    """The path of a pod on a node whose fake kubelet only serves its log."""

    class Kubelet(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("Content-Length", str(len(LOG)))
            self.end_headers()
            self.wfile.write(LOG)

        def log_message(self, *_: object) -> None:
            """Suppress request logging."""

    server = ThreadingHTTPServer(("127.0.0.1", 0), Kubelet)
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    status = {
        "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": server.server_port}},
    }
    kube.create("/api/v1/nodes", {"metadata": {"name": f"{namespace}-node"}, "status": status})
    spec: dict[str, Any] = {"containers": [{"name": "c", "image": "i"}]}
    spec["nodeName"] = f"{namespace}-node"
    path = f"/api/v1/namespaces/{namespace}/pods"
    kube.create(path, {"metadata": {"name": "p"}, "spec": spec})
    try:
        yield f"{path}/p"
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


@pytest.mark.parametrize("protocol", ["", "binary.k8s.io", "base64.binary.k8s.io"])
async def test_a_log_is_bytes_or_base64(kube: KubeClient, pod: str, protocol: str) -> None:
    protocols = [protocol] if protocol else []
    async with (
        aiohttp.ClientSession() as session,
        session.ws_connect(f"{kube.url}{pod}/log", protocols=protocols) as socket,
    ):
        assert socket.protocol == (protocol or None)
        first, *messages = [message.data async for message in socket]
    assert not first
    if protocol.startswith("base64"):
        messages = [base64.b64decode(message) for message in messages]
    assert b"".join(messages) == LOG
