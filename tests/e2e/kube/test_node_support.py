"""What kvstore's nodes ignore in NetworkPolicies and Services gives a warning."""

from pathlib import Path

import pytest

from kvstore_kube.apiserver.registry.strategies.node_support import IGNORED_SERVICE_FIELDS
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.schema import definition
from kvstore_kube.kubelet.node import NodeConfig, node_object
from tests.support.readme import ROOT

IMPLEMENTED = {
    "ServiceSpec": "allocateLoadBalancerNodePorts clusterIP clusterIPs externalIPs externalName"
    " externalTrafficPolicy internalTrafficPolicy ipFamilies ipFamilyPolicy loadBalancerClass"
    " loadBalancerIP ports publishNotReadyAddresses selector sessionAffinity sessionAffinityConfig"
    " type",
    "ServicePort": "appProtocol name nodePort port protocol targetPort",
    "SessionAffinityConfig": "clientIP",
    "ClientIPConfig": "timeoutSeconds",
}


@pytest.mark.parametrize("minor", release.MINORS)
def test_every_field_of_a_service_is_implemented_or_warned_of(minor):
    with release.serve(release.Release(minor)):
        others = {
            name
            for kind, implemented in IMPLEMENTED.items()
            for name in definition(f"io.k8s.api.core.v1.{kind}").properties
            if name not in implemented.split()
        }
    assert others == set(IGNORED_SERVICE_FIELDS)


def test_the_manual_lists_each_ignored_field():
    section = (ROOT / "docs/guides/containers.md").read_text().partition("\n### Service\n")[2]
    assert all(f"| `{name}`" in section for name in IGNORED_SERVICE_FIELDS)


@pytest.mark.parametrize(
    ("has_own_network", "of_policy", "of_service"), [(None, 0, 0), (False, 1, 4), (True, 0, 3)]
)
def test_only_a_cluster_with_our_nodes_warns(
    kube, namespace, has_own_network, of_policy, of_service
):
    config = NodeConfig(
        name=namespace,
        address="127.0.0.1",
        port=0,
        directory=ROOT,
        pod_cidr="127.9.1.0/24",
        manifests=Path(),
        has_own_network=bool(has_own_network),
    )
    node = node_object(config, 0)
    if has_own_network is None:  # someone else's node
        del node["metadata"]["annotations"]
    spec = {
        "type": "LoadBalancer",
        "ports": [{"port": 80, "protocol": "SCTP"}],
        "externalTrafficPolicy": "Local",
        "healthCheckNodePort": 30017,
        "loadBalancerSourceRanges": ["192.0.2.0/24"],
        "trafficDistribution": "PreferSameZone",
    }
    named, services = {"metadata": {"name": "a"}}, f"/api/v1/namespaces/{namespace}/services"
    policies = f"/apis/networking.k8s.io/v1/namespaces/{namespace}/networkpolicies"
    kube.create("/api/v1/nodes", node)
    try:
        policy = kube.request("POST", policies, named | {"spec": {}})
        assert (policy.code, len(policy.warnings)) == (201, of_policy)
        service = kube.request("POST", services, named | {"spec": spec})
        assert (service.code, len(service.warnings)) == (201, of_service)
        unchanged = kube.request("PUT", f"{services}/a", service.json)
        assert (unchanged.code, unchanged.warnings) == (200, [])
    finally:
        kube.request("DELETE", f"/api/v1/nodes/{namespace}")
        kube.request("DELETE", f"{services}/a")
