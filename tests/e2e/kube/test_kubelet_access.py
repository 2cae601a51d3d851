"""Whom a kubelet with TLS serves, as a real API server reviews tokens and rights."""

import asyncio
import ssl

import aiohttp
import pytest

from kvstore_kube.informer.connection import Connection
from kvstore_kube.informer.http_api import HttpApi
from kvstore_kube.kubelet.server.access import CACHED_S
from kvstore_kube.kubelet.server.server import KubeletServer, ServingFiles
from kvstore_kube.launcher import pki
from tests.e2e.kube.test_protections import admin, stand_in
from tests.support.clusters.process import KVSTORED, ClusterProcess
from tests.support.kube.real_apiserver import TOKEN, real_api_server, unverified
from tests.support.ports import free_ports
from tests.unit.kubelet.test_kubelet import Machine

pytestmark = pytest.mark.slow

RBAC = "/apis/rbac.authorization.k8s.io/v1"
ACCOUNTS = "/api/v1/namespaces/default/serviceaccounts"


def token_of(kube, name, subresource, node="n1", **spec):
    """Let an account, and a user of the same name, get a subresource of a node."""
    rule = {"apiGroups": [""], "resources": [f"nodes/{subresource}"], "verbs": ["get"]}
    named = {"metadata": {"name": name}}
    kube.create(f"{RBAC}/clusterroles", named | {"rules": [rule | {"resourceNames": [node]}]})
    account = {"kind": "ServiceAccount", "name": name, "namespace": "default"}
    binding = {"roleRef": {"kind": "ClusterRole", "name": name}}
    subjects = [account, {"kind": "User", "name": name}]
    kube.create(f"{RBAC}/clusterrolebindings", named | binding | {"subjects": subjects})
    kube.create(ACCOUNTS, named)
    kube.get(ACCOUNTS)  # a list waits for the cache
    return kube.create(f"{ACCOUNTS}/{name}/token", {"spec": spec})["status"]["token"]


async def test_tokens_and_certificates_need_the_right_to_a_subresource(tmp_path):
    files, ca = pki.ensure(tmp_path, ["127.0.0.1"])
    machine, (port,) = Machine(tmp_path), free_ports(1)

    async def get(path, token="", user=()):
        tls = ssl.create_default_context(cafile=files.ca)
        if user:
            kept = pki.keep(tmp_path / user[0], lambda: ca.user(user[0], user[1:]))
            tls.load_cert_chain(kept.certificate, kept.key)
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        async with (
            aiohttp.ClientSession(headers=headers) as http,
            http.get(f"https://127.0.0.1:{port}/{path}", ssl=tls) as response,
        ):
            return await response.text() if response.status == 200 else response.status

    (api_port,) = free_ports(1)
    connection = Connection(server=f"https://127.0.0.1:{api_port}", tls=unverified(), token=TOKEN)
    async with HttpApi(connection, field_manager="kubelet") as api:
        server = KubeletServer(
            *(machine.kubelet(), machine.runtime, machine.clock),
            api=api,
            node="n1",
            address="127.0.0.1",
            port=port,
            files=ServingFiles(files.server, files.server_key, files.ca),
        )
        await server.start()
        try:
            assert await get("metrics", "early") == 503
            assert await get("healthz", user=["admin-client", "system:masters"]) == "ok"
            with ClusterProcess(KVSTORED, 1) as store:
                flags = [f"--etcd-servers=http://{store.members[0].endpoint}"]
                with real_api_server(stand_in(tmp_path), flags, tmp_path / "api", port=api_port):
                    await check(get, admin(api_port), machine.clock)
        finally:
            await server.stop()


async def check(get, kube, clock):
    scraper, reader = token_of(kube, "scraper", "metrics"), token_of(kube, "reader", "proxy")
    for text in await asyncio.gather(get("metrics", scraper), get("metrics", user=["scraper"])):
        assert 'kubelet_node_name{node="n1"} 1.0\n' in text
        assert "kubelet_running_pods 0.0\n" in text
        assert "process_cpu_seconds_total" in text
    assert "node_cpu_usage_seconds_total" in await get("metrics/resource", scraper)
    assert "PodList" in await get("pods", reader)
    assert await get("containerLogs/n/p/c", reader) == 404
    for path, token, status in (
        ("metrics", "", 401),
        ("healthz", "", 401),
        ("metrics", "early", 401),
        ("metrics", token_of(kube, "audience", "metrics", audiences=["vault"]), 401),
        ("metrics", token_of(kube, "elsewhere", "metrics", node="n2"), 403),
        ("metrics", reader, 403),
        ("pods", scraper, 403),
        ("containerLogs/n/p/c", scraper, 403),
        ("exec/n/p/c", reader, 403),
    ):
        assert await get(path, token) == status, path
    assert await get("metrics", user=["stranger"]) == 403
    kube.request("DELETE", f"{RBAC}/clusterrolebindings/scraper")
    kube.get(ACCOUNTS)
    assert await get("metrics", scraper) != 403
    clock.advance(CACHED_S)
    assert await get("metrics", scraper) == 403
