"""The objects that belong to the DNS server and the proxies, which may not create them."""

import asyncio
import logging
from http import HTTPStatus
from pathlib import Path

from kvstore_kube.informer.api import Api, ApiError, Unreachable, ref_to
from kvstore_kube.informer.connection import from_kubeconfig
from kvstore_kube.informer.http_api import HttpApi
from kvstore_kube.informer.resources import NETWORK_POLICIES, SERVICES, resource
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_proxy.rules import OTHER_PROXY
from kvstore_kube.launcher import companion, nodes
from kvstore_kube.launcher.addresses import Addresses

logger = logging.getLogger(__name__)

_RBAC = "rbac.authorization.k8s.io"
_POLICY_READER = "system:kvstore:network-policy"
_RETRY_S = 2.0


def objects(addresses: Addresses) -> list[tuple[Resource, JsonObject]]:
    """Return the Service `kube-dns`, and the proxies' right to read what policies refer to."""
    port = nodes.DNS_PORT if addresses.has_networks else nodes.dns_port()
    # The server listens at the cluster IP itself, so the proxies must leave that address alone.
    labels = {"k8s-app": "kube-dns", "kubernetes.io/name": "KubeDNS", OTHER_PROXY: "kube-dns"}
    ports = [
        {"name": "dns", "port": port, "protocol": "UDP"},
        {"name": "dns-tcp", "port": port, "protocol": "TCP"},
    ]
    service = {
        "metadata": {"name": "kube-dns", "namespace": "kube-system", "labels": labels},
        "spec": {"clusterIP": addresses.dns, "ports": ports},
    }
    if not addresses.has_node_networks:
        return [(SERVICES, service)]
    named, verbs = {"metadata": {"name": _POLICY_READER}}, ["list", "watch"]
    rules = [
        {"apiGroups": [""], "resources": ["namespaces", "pods"], "verbs": verbs},
        {"apiGroups": ["networking.k8s.io"], "resources": ["networkpolicies"], "verbs": verbs},
    ]
    binding = {
        "roleRef": {"apiGroup": _RBAC, "kind": "ClusterRole", "name": _POLICY_READER},
        "subjects": [{"apiGroup": _RBAC, "kind": "User", "name": "system:kube-proxy"}],
    }
    return [
        (resource(f"{_RBAC}/v1", "clusterroles"), named | {"rules": rules}),
        (resource(f"{_RBAC}/v1", "clusterrolebindings"), named | binding),
        (SERVICES, service),
    ]


async def install(directory: Path, addresses: Addresses) -> None:
    """Create the objects that are missing. A webhook whose pod is not up yet only delays that."""
    async with _admin_api(directory) as api:
        await asyncio.gather(*(_ensure(api, kind, body) for kind, body in objects(addresses)))


async def may_have_policies(directory: Path) -> bool:
    """Whether the cluster has NetworkPolicies, or cannot say."""
    async with _admin_api(directory) as api:
        try:
            return bool((await api.list(NETWORK_POLICIES)).items)
        except (ApiError, Unreachable) as error:
            logger.warning("cannot list NetworkPolicies, so pods start closed: %s", error)
            return True


def _admin_api(directory: Path) -> HttpApi:
    return HttpApi(from_kubeconfig(directory / companion.KUBECONFIG), field_manager="kvstore-local")


async def _ensure(api: Api, kind: Resource, body: JsonObject) -> None:
    ref = ref_to(kind, body)
    selector = f"metadata.name={ref.name}"
    while True:
        try:
            if not (await api.list(kind, namespace=ref.namespace, fields=selector)).items:
                await api.create(kind, body)
        except (ApiError, Unreachable) as error:
            logger.warning("cannot create the %s %s: %s", kind.kind, ref.name, error)
            if isinstance(error, Unreachable) or error.code >= HTTPStatus.TOO_MANY_REQUESTS:
                await asyncio.sleep(_RETRY_S)
                continue
        return
