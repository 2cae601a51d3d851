"""The nftables rules for NetworkPolicies, interpreted, compared with a brute-force evaluator."""

import re
from functools import cache
from ipaddress import ip_address, ip_network
from itertools import product

import pytest

from kvstore_kube.kube_proxy.network_policy.peers import current_pods, dns_pod
from kvstore_kube.kube_proxy.network_policy.ruleset import closed, compiled
from tests.conftest import FULL
from tests.support.containers.network_policies import (
    NODES,
    OUTSIDE,
    POD_ADDRESSES,
    PORTS,
    PROTOCOLS,
    Cluster,
    Connection,
    is_allowed,
    random_cluster,
)

KEY = r"(?:ip saddr|ip daddr|th dport|meta l4proto|ct state)"
MATCH = re.compile(rf"({KEY}(?: \. {KEY})?) (vmap |!= )?(\{{.*?\}}|\S+) ?")
DENY_ALL = {"metadata": {"namespace": "x"}, "spec": {"policyTypes": ["Ingress", "Egress"]}}


@cache
def is_within(value, pattern):
    if pattern.startswith("{"):
        return any(is_within(value, part) for part in pattern[2:-2].split(", "))
    if "/" in pattern:
        return ip_address(value) in ip_network(pattern)
    if "-" in pattern:
        parse = ip_address if "." in value else int
        low, high = map(parse, pattern.split("-"))
        return low <= parse(value) <= high
    return value in pattern.split(",")


@cache
def parsed(rule):
    return MATCH.findall(rule), MATCH.sub("", rule)


def verdict(ruleset, chain, packet):
    """Run a packet through a chain as the kernel does; None if the chain ends without a verdict."""
    for rule in ruleset.chains.get(chain, ()):
        matches, action = parsed(rule)
        for keys, operator, pattern in matches:
            value = " . ".join(packet[key] for key in keys.split(" . "))
            if operator == "vmap ":
                actions = dict(element.split(" : ") for element in ruleset.sets[pattern[1:]])
                is_match, action = value in actions, actions.get(value)
            elif pattern.startswith("@"):
                is_match = value in ruleset.sets[pattern[1:]]
            else:
                is_match = is_within(value, pattern) != bool(operator)
            if not is_match:
                break
        else:
            if action in ("accept", "drop"):
                return action
            verb, target = action.split()
            if (found := verdict(ruleset, target, packet)) or verb == "goto":
                return found
    return None


def passes(ruleset, connection, state="new"):
    packet = {
        "ip saddr": connection.source,
        "ip daddr": connection.destination,
        "meta l4proto": connection.protocol.lower(),
        "th dport": str(connection.port),
        "ct state": state,
    }
    return all(verdict(ruleset, chain, packet) != "drop" for chain in ("from-pod", "to-pod"))


def pod(address, *, namespace="x", metadata=(), spec=(), phase="Running", **labels):
    return {
        "metadata": {"namespace": namespace, "labels": labels, **dict(metadata)},
        "spec": dict(spec),
        "status": {"podIP": address, "phase": phase},
    }


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2000 if FULL else 150))
def test_the_nodes_pass_exactly_what_the_policies_allow(seed):
    cluster = random_cluster(seed)
    rulesets = [cluster.ruleset(node) for node in NODES]
    addresses = (*POD_ADDRESSES, OUTSIDE)
    for connection in map(Connection._make, product(addresses, addresses, PROTOCOLS, PORTS)):
        is_passed = all(passes(ruleset, connection) for ruleset in rulesets)
        assert is_passed == is_allowed(cluster, connection), connection


@pytest.mark.parametrize(
    "ruleset",
    [
        closed(NODES[0]),
        Cluster([DENY_ALL], [], []).ruleset(NODES[0]),
        Cluster([DENY_ALL], [pod("10.9.1.2", namespace="y", phase="Failed")], []).ruleset(NODES[0]),
    ],
    ids=["policies unknown", "pod unknown", "address given up"],
)
def test_an_address_is_closed_until_its_pod_is_known_but_replies_pass(ruleset):
    for ends in (("10.9.1.2", OUTSIDE), (OUTSIDE, "10.9.1.2")):
        assert not passes(ruleset, Connection(*ends, "TCP", 80))
        assert passes(ruleset, Connection(*ends, "TCP", 80), "established")


def test_without_policies_there_are_no_rules():
    assert not Cluster([], [pod("10.9.1.2")], []).ruleset(NODES[0]).names


def test_an_address_belongs_to_the_pod_that_is_not_being_deleted_and_never_to_a_host_pod():
    leaving = pod("10.9.1.2", namespace="y", metadata={"deletionTimestamp": "2026-01-01T00:00:00Z"})
    pods = [pod("10.9.1.2"), leaving, pod("10.9.1.1", spec={"hostNetwork": True}), pod("")]
    assert [(found.address, found.namespace) for found in current_pods(pods)] == [("10.9.1.2", "x")]


@pytest.mark.parametrize("port", [53, "dns"])
def test_the_usual_rule_for_dns_selects_the_dns_server(port):
    system = {"kubernetes.io/metadata.name": "kube-system"}
    peer = {
        "namespaceSelector": {"matchLabels": system},
        "podSelector": {"matchLabels": {"k8s-app": "kube-dns"}},
    }
    rule = {"to": [peer], "ports": [{"protocol": "UDP", "port": port}]}
    allow_dns = DENY_ALL | {"spec": {"policyTypes": ["Egress"], "egress": [rule]}}
    pods = [*current_pods([pod("10.9.1.2")]), dns_pod("10.109.0.10")]
    namespaces = [{"metadata": {"name": "kube-system", "labels": system}}]
    query = Connection("10.9.1.2", "10.109.0.10", "UDP", 53)
    assert not passes(compiled([DENY_ALL], pods, namespaces, NODES[0]), query)
    assert passes(compiled([DENY_ALL, allow_dns], pods, namespaces, NODES[0]), query)


def test_more_pods_add_set_elements_and_no_rules():
    spec = {"policyTypes": ["Ingress"], "ingress": [{"from": [{"podSelector": {}}]}]}
    few, many = (
        Cluster([DENY_ALL | {"spec": spec}], [pod(str(NODES[0][n])) for n in range(2, end)], [])
        for end in (4, 202)
    )
    assert few.ruleset(NODES[0]).chains == many.ruleset(NODES[0]).chains
    assert sum(map(len, many.ruleset(NODES[0]).sets.values())) == 3 * 200
