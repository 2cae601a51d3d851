"""Generated clusters with NetworkPolicies, and the specification's verdict on a connection."""

from ipaddress import IPv4Network, ip_address, ip_network
from typing import NamedTuple

from hypothesis import strategies as st

from kvstore_kube.kube_proxy.network_policy.peers import current_pods
from kvstore_kube.kube_proxy.network_policy.ruleset import compiled

NODES = (IPv4Network("10.9.1.0/24"), IPv4Network("10.9.2.0/24"))
POD_ADDRESSES = ("10.9.1.2", "10.9.1.3", "10.9.1.130", "10.9.2.2", "10.9.2.3")
OUTSIDE = "10.8.0.1"
PROTOCOLS = ("TCP", "UDP", "SCTP")
PORTS = (80, 81, 82)
_NAMESPACES = ("x", "y")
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


def _optional(**fields):
    return st.fixed_dictionaries({}, optional=fields)


_keys, _values = st.sampled_from("ab"), st.sampled_from("12")
_labels = st.dictionaries(_keys, _values)
_expressions = st.fixed_dictionaries(
    {"key": _keys, "operator": st.sampled_from(["Exists", "DoesNotExist"])}
) | st.fixed_dictionaries(
    {
        "key": _keys,
        "operator": st.sampled_from(["In", "NotIn"]),
        "values": st.lists(_values, min_size=1, max_size=2),
    }
)
_selectors = _optional(matchLabels=_labels, matchExpressions=st.lists(_expressions, max_size=1))
_peers = st.one_of(
    st.fixed_dictionaries({"podSelector": _selectors}),
    st.fixed_dictionaries({"namespaceSelector": _selectors}, optional={"podSelector": _selectors}),
    st.fixed_dictionaries({"ipBlock": st.sampled_from(_BLOCKS)}),
)
_protocols, _numbers, _names = map(st.sampled_from, (PROTOCOLS, PORTS, ("web", "admin")))
_ports = st.fixed_dictionaries(
    {"protocol": _protocols}, optional={"port": _numbers | _names}
) | st.fixed_dictionaries(
    {"protocol": _protocols, "port": st.sampled_from([80, 81]), "endPort": st.just(81)}
)


def _rules(peers_field):
    fields = {peers_field: st.lists(_peers, max_size=2), "ports": st.lists(_ports, max_size=2)}
    return st.lists(_optional(**fields), max_size=2)


_policies = st.fixed_dictionaries(
    {
        "metadata": st.fixed_dictionaries({"namespace": st.sampled_from(_NAMESPACES)}),
        "spec": st.fixed_dictionaries(
            {
                "policyTypes": st.sampled_from([["Ingress"], ["Egress"], ["Ingress", "Egress"]]),
                "ingress": _rules("from"),
                "egress": _rules("to"),
            },
            optional={"podSelector": _selectors},
        ),
    }
)
_container_ports = st.lists(
    st.fixed_dictionaries({"name": _names, "protocol": _protocols, "containerPort": _numbers}),
    max_size=3,
)


@st.composite
def clusters(draw):
    pods = [
        {
            "metadata": {"namespace": draw(st.sampled_from(_NAMESPACES)), "labels": draw(_labels)},
            "spec": {"containers": [{"ports": draw(_container_ports)}]},
            "status": {"podIP": address},
        }
        for address in POD_ADDRESSES
    ]
    namespaces = [{"metadata": {"name": name, "labels": draw(_labels)}} for name in _NAMESPACES]
    return Cluster(draw(st.lists(_policies, min_size=1, max_size=4)), pods, namespaces)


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
