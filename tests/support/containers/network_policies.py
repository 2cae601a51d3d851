"""Generated clusters with NetworkPolicies, and the specification's verdict on a connection."""

from ipaddress import IPv4Network, ip_address, ip_network
from random import Random
from typing import NamedTuple

from kvstore_kube.kube_proxy.network_policy.peers import current_pods
from kvstore_kube.kube_proxy.network_policy.ruleset import compiled

NODES = (IPv4Network("10.9.1.0/24"), IPv4Network("10.9.2.0/24"))
POD_ADDRESSES = ("10.9.1.2", "10.9.1.3", "10.9.1.130", "10.9.2.2", "10.9.2.3")
OUTSIDE = "10.8.0.1"
PROTOCOLS = ("TCP", "UDP", "SCTP")
PORTS = (80, 81, 82)
_NAMESPACES = ("x", "y")
_PORT_NAMES = ("web", "admin")
_SELECTOR_FIELDS = ("podSelector", "namespaceSelector")
_SELECTORS = (
    {"matchLabels": {"a": "1"}},
    {"matchLabels": {"a": "1"}, "matchExpressions": [{"key": "b", "operator": "Exists"}]},
    {"matchExpressions": [{"key": "b", "operator": "DoesNotExist"}]},
    {"matchExpressions": [{"key": "a", "operator": "In", "values": ["1", "2"]}]},
    {"matchExpressions": [{"key": "b", "operator": "NotIn", "values": ["1"]}]},
)
_BLOCKS = (
    {"cidr": "0.0.0.0/0"},
    {"cidr": "0.0.0.0/0", "except": ["10.9.0.0/16", "10.9.1.0/24"]},
    {"cidr": "10.9.0.0/16", "except": ["10.9.1.128/25", "10.9.2.2/32"]},
    {"cidr": "10.9.1.3/32"},
    {"cidr": "10.9.2.7/24"},
    {"cidr": "::/0", "except": ["fd00::/8"]},
)


class Connection(NamedTuple):
    source: str
    destination: str
    protocol: str
    port: int


class Cluster(NamedTuple):
    policies: list
    pods: list
    namespaces: list

    def ruleset(self, node):
        return compiled(self.policies, current_pods(self.pods), self.namespaces, node)


def random_cluster(seed):
    """Return a cluster whose policies overlap, and draw on few selectors and ports."""
    rng = Random(seed)

    def labels():
        return {key: rng.choice("12") for key in "ab" if rng.random() < 0.8}

    def some(make):
        return [make() for _ in range(rng.choice([0, 1, 1, 1, 2, 2]))]

    def peer():
        pods, namespaces = ({field: rng.choice(selectors)} for field in _SELECTOR_FIELDS)
        return rng.choice(
            [pods, pods, namespaces, pods | namespaces, {"ipBlock": rng.choice(_BLOCKS)}]
        )

    def port():
        numbers = [{}, {"port": rng.choice(PORTS)}, {"port": 80, "endPort": 81}]
        names = [{"port": name} for name in _PORT_NAMES]
        return {"protocol": rng.choice(PROTOCOLS), **rng.choice(numbers + names)}

    def policy():
        spec = {
            "podSelector": rng.choice(selectors),
            "policyTypes": rng.choice([["Ingress"], ["Egress"], ["Ingress", "Egress"]]),
            "ingress": some(lambda: {"from": some(peer), "ports": some(port)}),
            "egress": some(lambda: {"to": some(peer), "ports": some(port)}),
        }
        return {"metadata": {"namespace": rng.choice(_NAMESPACES)}, "spec": spec}

    def pod(address):
        ports = [
            {"name": name, "protocol": rng.choice(PROTOCOLS), "containerPort": rng.choice(PORTS)}
            for name in _PORT_NAMES
        ]
        return {
            "metadata": {"namespace": rng.choice(_NAMESPACES), "labels": labels()},
            "spec": {"containers": [{"ports": ports}]},
            "status": {"podIP": address},
        }

    selectors = [{}, rng.choice(_SELECTORS)]
    namespaces = [{"metadata": {"name": name, "labels": labels()}} for name in _NAMESPACES]
    policies = [policy() for _ in range(rng.randint(1, 6))]
    return Cluster(policies, list(map(pod, POD_ADDRESSES)), namespaces)


def is_allowed(cluster, connection):
    """Judge a connection by brute force, with none of the product's code."""
    pods = {pod["status"]["podIP"]: pod for pod in cluster.pods}
    namespaces = {namespace["metadata"]["name"]: namespace for namespace in cluster.namespaces}

    def is_peer(peer, address, namespace):
        if block := peer.get("ipBlock"):
            within = [
                ip_address(address) in ip_network(cidr, strict=False)
                for cidr in (block["cidr"], *block.get("except", ()))
            ]
            return within[0] and not any(within[1:])
        if address not in pods or not _selects(peer.get("podSelector", {}), pods[address]):
            return False
        home = pods[address]["metadata"]["namespace"]
        if "namespaceSelector" in peer:
            return _selects(peer["namespaceSelector"], namespaces[home])
        return home == namespace

    def permits(policy_type, peers_field, own, other):
        selecting = [
            policy
            for policy in cluster.policies
            if own in pods
            and policy_type in policy["spec"]["policyTypes"]
            and is_peer(
                {"podSelector": policy["spec"].get("podSelector", {})},
                own,
                policy["metadata"]["namespace"],
            )
        ]
        server = pods.get(connection.destination)
        return not selecting or any(
            _any_or_none(is_peer, rule.get(peers_field), other, policy["metadata"]["namespace"])
            and _any_or_none(_is_port, rule.get("ports"), connection, server)
            for policy in selecting
            for rule in policy["spec"].get(policy_type.lower(), ())
        )

    source, destination = connection[:2]
    return source == destination or (
        permits("Egress", "to", source, destination)
        and permits("Ingress", "from", destination, source)
    )


def _any_or_none(matches, entries, *arguments):
    return not entries or any(matches(entry, *arguments) for entry in entries)


def _is_port(entry, connection, server):
    port = entry.get("port", connection.port)
    if entry["protocol"] != connection.protocol:
        return False
    if isinstance(port, int):
        return port <= connection.port <= entry.get("endPort", port)
    wanted = {"name": port, "protocol": connection.protocol, "containerPort": connection.port}
    return server is not None and wanted in server["spec"]["containers"][0]["ports"]


def _selects(selector, obj):
    labels = obj["metadata"]["labels"]
    return selector.get("matchLabels", {}).items() <= labels.items() and all(
        {
            "Exists": term["key"] in labels,
            "DoesNotExist": term["key"] not in labels,
            "In": labels.get(term["key"]) in term.get("values", ()),
            "NotIn": labels.get(term["key"]) not in term.get("values", ()),
        }[term["operator"]]
        for term in selector.get("matchExpressions", ())
    )
