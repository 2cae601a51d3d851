"""Service type changes and node port allocation."""

from typing import Any

import pytest

from tests.support.kube.process import KubeClient


def service(name: str, kind: str, *ports: Any, **spec: Any) -> dict[str, Any]:
    wanted = ports or ({"port": 80},)
    return {"metadata": {"name": name}, "spec": {"type": kind, "ports": list(wanted), **spec}}


@pytest.mark.parametrize("first", ["NodePort", "LoadBalancer"])
def test_a_service_can_change_to_every_type(kube: KubeClient, namespace: str, first: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/services"
    made = kube.create(path, service("web", first, externalTrafficPolicy="Local"))
    assert ("healthCheckNodePort" in made["spec"]) == (first == "LoadBalancer")
    plain = kube.patch(f"{path}/web", {"spec": {"type": "ClusterIP"}})["spec"]
    assert plain["ports"] == [{"port": 80, "protocol": "TCP", "targetPort": 80}]
    only = {"externalTrafficPolicy", "healthCheckNodePort", "allocateLoadBalancerNodePorts"}
    assert not only & plain.keys()
    assert plain["clusterIP"] == made["spec"]["clusterIP"]
    named = {"type": "ExternalName", "externalName": "example.com"}
    alias = kube.patch(f"{path}/web", {"spec": named})["spec"]
    assert not {"clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy"} & alias.keys()
    again = kube.patch(f"{path}/web", {"spec": {"type": first, "externalName": None}})["spec"]
    assert again["ports"][0]["nodePort"]


def test_a_port_keeps_its_node_port_and_shares_it_with_the_other_protocol(
    kube: KubeClient, namespace: str
) -> None:
    path = f"/api/v1/namespaces/{namespace}/services"
    dns = [{"name": "tcp", "port": 53}, {"name": "udp", "port": 53, "protocol": "UDP"}]
    tcp, udp = kube.create(path, service("dns", "NodePort", *dns))["spec"]["ports"]
    assert tcp["nodePort"] == udp["nodePort"]
    changed = kube.patch(f"{path}/dns", {"spec": {"ports": [{"name": "tcp", "port": 54}]}})
    assert changed["spec"]["ports"][0]["nodePort"] == tcp["nodePort"]


def test_a_load_balancer_may_opt_out_of_node_ports(kube: KubeClient, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/services"
    body = service("web", "LoadBalancer", allocateLoadBalancerNodePorts=False)
    assert "nodePort" not in kube.create(path, body)["spec"]["ports"][0]


def test_a_load_balancer_without_node_ports_keeps_the_port_of_its_health_check(
    kube: KubeClient, namespace: str
) -> None:
    path = f"/api/v1/namespaces/{namespace}/services"
    options = {"allocateLoadBalancerNodePorts": False, "externalTrafficPolicy": "Local"}
    body = service("web", "LoadBalancer", **options)
    port = kube.create(path, body)["spec"]["healthCheckNodePort"]
    found = kube.request("PUT", f"{path}/web", body).json["spec"]
    assert found["healthCheckNodePort"] == port
    assert "nodePort" not in found["ports"][0]
    patched = kube.patch(f"{path}/web", {"spec": {"allocateLoadBalancerNodePorts": True}})["spec"]
    assert patched["ports"][0]["nodePort"]
    kept = kube.patch(f"{path}/web", {"spec": {"allocateLoadBalancerNodePorts": False}})["spec"]
    assert kept["ports"] == patched["ports"]


def test_only_load_balancers_choose_whether_they_have_node_ports(
    kube: KubeClient, namespace: str
) -> None:
    path = f"/api/v1/namespaces/{namespace}/services"
    body = service("web", "NodePort", allocateLoadBalancerNodePorts=False)
    response = kube.request("POST", path, body)
    assert response.code == 422
    assert "may only be used when `type` is 'LoadBalancer'" in response.json["message"]


def test_a_dry_run_gets_placeholders_and_allocates_nothing(
    kube: KubeClient, namespace: str
) -> None:
    path = f"/api/v1/namespaces/{namespace}/services"
    spec = kube.create(path, service("web", "NodePort"), dryRun="All")["spec"]
    assert (spec["clusterIPs"], spec["ports"][0]["nodePort"]) == (["10.96.0.0"], 32769)


def test_a_service_that_the_store_refuses_keeps_no_allocation(
    kube: KubeClient, namespace: str
) -> None:
    path = f"/api/v1/namespaces/{namespace}/services"
    body = service("web", "NodePort", {"port": 80, "nodePort": 30077}, clusterIP="10.96.0.77")
    large = body | {"spec": body["spec"] | {"loadBalancerIP": "a" * 2_000_000}}
    assert kube.request("POST", path, large).code in (413, 500)
    kube.create(path, body)
    label = {"metadata": {"labels": {"a": "b"}}}
    kube.patch("/apis/networking.k8s.io/v1/ipaddresses/10.96.0.77", label)


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"ipFamilies": ["IPv6"]}, 'spec.ipFamilies[0]: Invalid value: "IPv6": not configured'),
        ({"ipFamilyPolicy": "RequireDualStack"}, "not configured for dual-stack services"),
        ({"clusterIP": "10.96.0.0"}, "does not match the current range"),
    ],
)
def test_addresses_that_the_cluster_does_not_have_are_refused(
    kube: KubeClient, namespace: str, spec: dict[str, Any], message: str
) -> None:
    path = f"/api/v1/namespaces/{namespace}/services"
    assert message in kube.request("POST", path, service("a", "ClusterIP", **spec)).json["message"]
