"""Proxy rules derived from Services and EndpointSlices."""

from typing import Any

import pytest

from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_proxy.relay import LoadBalancer
from kvstore_kube.kube_proxy.rules import Backend, Frontend, Rule, rules, without_loopback
from tests.support.controllers.world import CountingEntropy


def service(**spec: Any) -> JsonObject:
    port = {"name": "http", "port": 80, "protocol": "TCP", **spec.pop("port", {})}
    return {
        "metadata": {"namespace": "default", "name": "web"},
        "spec": {"clusterIP": "10.0.0.1", "ports": [port], **spec},
    }


def endpoint(address: str, node: str = "n1", **conditions: bool) -> JsonObject:
    return {"addresses": [address], "nodeName": node, "conditions": conditions}


def slices(*endpoints: JsonObject) -> list[JsonObject]:
    labels = {"kubernetes.io/service-name": "web"}
    return [
        {
            "metadata": {"namespace": "default", "name": "web-1", "labels": labels},
            "ports": [{"name": "http", "port": 8080, "protocol": "TCP"}],
            "endpoints": list(endpoints),
        }
    ]


def made(exposed: JsonObject, *endpoints: JsonObject, machine: str = "") -> dict[Frontend, Rule]:
    node = {"node_name": "n1", "node_addresses": ["127.0.0.1"], "machine": machine}
    return rules([exposed], slices(*endpoints), **node)


CLUSTER_IP = Frontend("10.0.0.1", 80, "TCP")


def test_only_ready_endpoints_are_used() -> None:
    found = made(service(), endpoint("a", ready=True), endpoint("b", ready=False))
    assert found[CLUSTER_IP].backends == (Backend("a", 8080),)


def test_terminating_endpoints_are_used_when_none_is_ready() -> None:
    ending = endpoint("b", ready=False, serving=True, terminating=True)
    assert made(service(), endpoint("a"), ending)[CLUSTER_IP].backends == (Backend("a", 8080),)
    assert made(service(), ending)[CLUSTER_IP].backends == (Backend("b", 8080),)


def test_a_service_without_endpoints_has_a_rule_without_backends() -> None:
    assert made(service())[CLUSTER_IP].backends == ()


def test_a_node_port_with_local_policy_uses_only_local_endpoints() -> None:
    node_port = service(type="NodePort", externalTrafficPolicy="Local", port={"nodePort": 30080})
    found = made(node_port, endpoint("a", "n1"), endpoint("b", "n2"))
    assert found[Frontend("127.0.0.1", 30080, "TCP")].backends == (Backend("a", 8080),)
    assert found[CLUSTER_IP].backends == (Backend("a", 8080), Backend("b", 8080))


def test_a_local_policy_without_local_endpoints_drops_all_but_the_nodes_own_connections():
    policies = {"internalTrafficPolicy": "Local", "externalTrafficPolicy": "Local"}
    local = service(type="NodePort", port={"nodePort": 30080}, **policies)
    found = made(local, endpoint("b", "n2"), machine="10.20.0.1")
    assert found[CLUSTER_IP] == Rule("default/web:http", (), is_elsewhere=True)
    node_port = found[Frontend("127.0.0.1", 30080, "TCP")]
    assert (node_port.is_elsewhere, node_port.own_backends) == (True, (Backend("b", 8080),))
    without_any = made(local, machine="10.20.0.1")
    assert not without_any[CLUSTER_IP].is_elsewhere, "without any endpoint, it refuses"
    outside = rules([local], slices(endpoint("b", "n2")), node_name="", node_addresses=[])
    assert outside == {CLUSTER_IP: Rule("default/web:http", (Backend("b", 8080),))}


def test_a_node_on_a_shared_network_leaves_a_local_service_to_the_node_with_the_endpoint():
    found = made(service(internalTrafficPolicy="Local"), endpoint("b", "n2"))
    assert found[CLUSTER_IP] == Rule("default/web:http", (), is_elsewhere=False)


def test_a_load_balancer_ip_is_proxied_unless_its_ip_mode_is_proxy() -> None:
    balancer = service(type="LoadBalancer")
    ingress = [{"ip": "192.0.2.5"}, {"ip": "192.0.2.6", "ipMode": "Proxy"}, {"hostname": "lb"}]
    balancer["status"] = {"loadBalancer": {"ingress": ingress}}
    found = made(balancer, endpoint("a"))
    assert set(found) == {CLUSTER_IP, Frontend("192.0.2.5", 80, "TCP")}


def test_a_service_of_another_proxy_is_ignored() -> None:
    meshed = service()
    meshed["metadata"]["labels"] = {"service.kubernetes.io/service-proxy-name": "mesh"}
    assert made(meshed, endpoint("a")) == {}


def test_headless_and_external_name_services_have_no_frontend() -> None:
    assert made(service(clusterIP="None"), endpoint("a")) == {}
    assert made(service(type="ExternalName", clusterIP=""), endpoint("a")) == {}


def test_session_affinity_holds_until_the_backend_is_removed() -> None:
    balancer = LoadBalancer(CountingEntropy())
    backends = (Backend("a", 1), Backend("b", 1), Backend("c", 1))
    rule = Rule("s", backends, affinity_s=60)
    first = balancer.order(rule, "client", 0)[0]
    balancer.chosen(rule, "client", first, 0)
    assert all(balancer.order(rule, "client", now)[0] == first for now in (1, 30, 59))
    rest = Rule("s", tuple(backend for backend in backends if backend != first), affinity_s=60)
    assert balancer.order(rest, "client", 1)[0] != first


def test_without_affinity_backends_are_used_round_robin() -> None:
    balancer = LoadBalancer(CountingEntropy())
    rule = Rule("s", (Backend("a", 1), Backend("b", 1), Backend("c", 1)))
    firsts = [balancer.order(rule, "client", 0)[0].address for _ in range(6)]
    assert sorted(firsts) == ["a", "a", "b", "b", "c", "c"]


@pytest.mark.parametrize("address", ["127.0.0.1", "::1", "::ffff:127.0.0.1", "::", "127.1", "a.b"])
def test_of_the_loopback_ports_only_the_api_servers_stays_an_endpoint(address: str) -> None:
    found = made(service(), endpoint(address), endpoint("10.1.0.2"))
    assert without_loopback(found, 6443)[CLUSTER_IP].backends == (Backend("10.1.0.2", 8080),)
    assert without_loopback(found, 8080) == found


def test_a_load_balancer_cannot_capture_a_loopback_port() -> None:
    balancer = service() | {"status": {"loadBalancer": {"ingress": [{"ip": "127.0.0.1"}]}}}
    assert set(without_loopback(made(balancer), 6443)) == {CLUSTER_IP}


def test_prefer_same_node_falls_back_to_other_nodes() -> None:
    preferring, far = service(trafficDistribution="PreferSameNode"), endpoint("b", "n2")
    assert made(preferring, endpoint("a"), far)[CLUSTER_IP].backends == (Backend("a", 8080),)
    unready = endpoint("a", ready=False)
    assert made(preferring, unready, far)[CLUSTER_IP].backends == (Backend("b", 8080),)
