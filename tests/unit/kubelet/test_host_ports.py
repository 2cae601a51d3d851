"""Host ports: conflicts and forwarding rules."""

import pytest

from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kubelet.sandbox.host_ports import HostPort, clash, forwarding, host_ports


def pod(**port: object) -> JsonObject:
    ports = [{"containerPort": 80}, {"containerPort": 8080, "hostPort": 20080, **port}]
    return {"spec": {"containers": [{"ports": ports}]}}


@pytest.mark.parametrize(
    ("port", "is_taken"),
    [
        ({}, True),
        ({"hostIP": "0.0.0.0"}, True),
        ({"hostIP": "10.0.0.2"}, False),
        ({"protocol": "UDP"}, False),
        ({"hostPort": 20081}, False),
    ],
)
def test_ports_conflict_if_number_protocol_and_address_are_the_same(
    port: dict[str, object], is_taken: bool
) -> None:
    taken = host_ports(pod(hostIP="10.0.0.1"))
    assert clash(host_ports(pod(**port)), taken) is is_taken


def test_a_port_without_a_host_ip_uses_the_node_address() -> None:
    others = [HostPort("UDP", 53, "127.0.0.1", 5353), HostPort("TCP", 1, "::1", 1)]
    rules = forwarding("pod1", [*host_ports(pod()), *others], pod="10.1.0.2", node="10.0.0.1")
    assert rules.count("ip daddr 10.0.0.1 tcp dport 20080 dnat to 10.1.0.2:8080\n") == 2
    assert rules.count("ip daddr 127.0.0.1 udp dport 53 dnat to 10.1.0.2:5353\n") == 2
    assert "::1" not in rules


def test_sidecars_have_host_ports_but_other_init_containers_do_not() -> None:
    inits = [
        {"ports": [{"hostPort": 1, "containerPort": 1}]},
        {"ports": [{"hostPort": 2, "containerPort": 2}], "restartPolicy": "Always"},
    ]
    assert [port.number for port in host_ports({"spec": {"initContainers": inits}})] == [2]
