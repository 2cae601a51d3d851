"""Turns NetworkPolicies, pods and namespaces into the nftables table of one node. Pure.

    egress, ingress  map    each of the node's pods to `accept`, or to its `isolated` chain
    hairpins         set    pod . pod: no policy keeps a pod from itself
    isolated-H       chain  tries the policies that select a pod, then drops
    policy-H         chain  accepts what one policy allows in one direction
    peers-H          set    the addresses that a peer's selectors match
    ports-H          set    address . number, for a port name

H is a hash of what the chain or set stands for, so that pods and policies share them. The table
grows with pods plus rules, and holds only the policies that select a pod of this node.

Each direction has its own base chain, so a packet must be accepted twice. The output hook has none:
a node always reaches its pods.
"""

import hashlib
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Network, collapse_addresses
from typing import NamedTuple

from kvstore_kube.kube_api.accessors import namespace_of
from kvstore_kube.kube_api.objects import JsonObject, compact, list_at, object_at
from kvstore_kube.kube_api.validation.ip_addresses import parse_network
from kvstore_kube.kube_proxy.network_policy.peers import Peers, Pod

_TYPES = {
    "egress": "map ip {} {} {{ type ipv4_addr : verdict; }}",
    "ingress": "map ip {} {} {{ type ipv4_addr : verdict; }}",
    "hairpins": "set ip {} {} {{ type ipv4_addr . ipv4_addr; }}",
    "peers": "set ip {} {} {{ type ipv4_addr; }}",
    "ports": "set ip {} {} {{ type ipv4_addr . inet_service; }}",
}
_HOOKS = {
    "sources": "prerouting priority -290",
    "to-node": "input priority -10",
    "from-pod": "forward priority -10",
    "to-pod": "forward priority -9",
}
_OWN_SOURCE_ONLY = 'iifname "pod*" fib saddr . iif oif missing drop'
"""Policies know a pod by its address, so it must not send from another."""
_HASH_LETTERS = 16


class _Direction(NamedTuple):
    name: str
    policy_type: str
    peers_field: str
    own_address: str
    peer_address: str
    base_chains: tuple[str, ...]


_DIRECTIONS = (
    _Direction("egress", "Egress", "to", "ip saddr", "ip daddr", ("from-pod", "to-node")),
    _Direction("ingress", "Ingress", "from", "ip daddr", "ip saddr", ("to-pod",)),
)


@dataclass(frozen=True, slots=True)
class Ruleset:
    """The desired contents of the table."""

    sets: dict[str, list[str]] = field(default_factory=dict)
    """The elements of each set and map."""
    chains: dict[str, list[str]] = field(default_factory=dict)

    @property
    def names(self) -> frozenset[str]:
        """The names of all chains and sets."""
        return frozenset(self.chains) | frozenset(self.sets)


def table_of(pod_cidr: IPv4Network) -> str:
    """Return the name of a node's table."""
    return f"network-policy-{pod_cidr.network_address}"


def compiled(
    policies: Iterable[JsonObject],
    pods: Sequence[Pod],
    namespaces: Iterable[JsonObject],
    pod_cidr: IPv4Network,
) -> Ruleset:
    """Return the ruleset of the node that has `pod_cidr`."""
    policies = list(policies)
    local = [pod for pod in pods if IPv4Address(pod.address) in pod_cidr]
    compiler = _Compiler(Peers(pods, namespaces), local)
    for direction in _DIRECTIONS:
        if isolating := [
            policy
            for policy in policies
            if direction.policy_type in list_at(policy, "spec", "policyTypes")
        ]:
            compiler.isolate(direction, isolating, pod_cidr)
    return compiler.ruleset


def closed(pod_cidr: IPv4Network) -> Ruleset:
    """Return the ruleset of a node that does not know its policies yet: no pod is open."""
    return compiled([{"spec": {"policyTypes": ["Ingress", "Egress"]}}], (), (), pod_cidr)


def update(table: str, ruleset: Ruleset) -> str:
    """Return the transaction that installs a ruleset, whatever the table holds.

    The base chains stay. If they were replaced, a packet could pass the new one before the commit,
    and the old one after it, and find both empty.
    """
    lines = [f"add table ip {table}"]
    for name, hook in _HOOKS.items():
        lines.append(f"add chain ip {table} {name} {{ type filter hook {hook}; }}")
    lines += [f"add chain ip {table} {name}" for name in ruleset.chains if name not in _HOOKS]
    lines.append(f"flush table ip {table}")
    for name in dict.fromkeys(("egress", "ingress", "hairpins", *ruleset.sets)):
        declaration = _TYPES[name.partition("-")[0]].format(table, name)
        lines += [f"add {declaration}", f"flush {declaration.partition(' {')[0]}"]
        if elements := ruleset.sets.get(name):
            lines.append(f"add element ip {table} {name} {_braced(elements)}")
    for name, rules in ruleset.chains.items():
        lines += [f"add rule ip {table} {name} {rule}" for rule in rules]
    return "\n".join(lines) + "\n"


def cleanup(table: str, unused: Iterable[str]) -> str:
    """Return the transaction that deletes the chains and sets that an update has left unused."""
    kinds = {"isolated": "chain", "policy": "chain", "peers": "set", "ports": "set"}
    return "".join(
        f"delete {kind} ip {table} {name}\n"
        for name in sorted(unused)
        if (kind := kinds.get(name.partition("-")[0]))
    )


class _Compiler:
    """Adds each chain and set to `ruleset` when it is first needed."""

    def __init__(self, peers: Peers, local: Sequence[Pod]) -> None:
        self.ruleset = Ruleset()
        self._peers = peers
        self._local = local
        self._local_peers = Peers(local, ())

    def isolate(
        self, direction: _Direction, policies: Iterable[JsonObject], pod_cidr: IPv4Network
    ) -> None:
        """Add all rules of one direction."""
        selecting: dict[str, list[str]] = {pod.address: [] for pod in self._local}
        for policy in policies:
            subjects = {"podSelector": object_at(policy, "spec", "podSelector")}
            namespace = namespace_of(policy)
            if addresses := list(self._local_peers.selected(subjects, namespace)):
                chain = self._policy_chain(direction, policy)
                for address in addresses:
                    selecting[address].append(chain)
        sets, chains = self.ruleset.sets, self.ruleset.chains
        sets[direction.name] = [
            f"{address} : {self._verdict(allowing)}" for address, allowing in selecting.items()
        ]
        sets["hairpins"] = [f"{address} . {address}" for address in selecting]
        chains["sources"] = [_OWN_SOURCE_ONLY]
        for name in direction.base_chains:
            chains[name] = [
                "ct state established,related accept",
                "ip saddr . ip daddr @hairpins accept",
                f"{direction.own_address} vmap @{direction.name}",
                # The range's first address is the node's own.
                f"{direction.own_address} {pod_cidr[2]}-{pod_cidr[-1]} drop",
            ]

    def _verdict(self, policy_chains: Sequence[str]) -> str:
        if not policy_chains:
            return "accept"
        name = _name("isolated", policy_chains)
        self.ruleset.chains[name] = [*(f"jump {chain}" for chain in policy_chains), "drop"]
        return f"goto {name}"

    def _policy_chain(self, direction: _Direction, policy: JsonObject) -> str:
        namespace = namespace_of(policy)
        rules = []
        for rule in list_at(policy, "spec", direction.name):
            # An empty list allows everything, unlike a list whose entries match nothing.
            peers, ports = list_at(rule, direction.peers_field), list_at(rule, "ports")
            key = direction.peer_address
            by_peer = self._peer_matches(key, peers, namespace) if peers else [""]
            by_port = list(self._port_matches(ports)) if ports else [""]
            rules += [f"{peer}{port}accept" for peer in by_peer for port in by_port]
        name = _name("policy", rules)
        self.ruleset.chains[name] = rules
        return name

    def _peer_matches(self, key: str, peers: Iterable[JsonObject], namespace: str) -> Iterator[str]:
        for peer in peers:
            if block := object_at(peer, "ipBlock"):
                excepted = _ipv4_networks(list_at(block, "except"))
                exception = f"{key} != {_braced(excepted)} " if excepted else ""
                yield from (f"{key} {cidr} {exception}" for cidr in _ipv4_networks([block["cidr"]]))
                continue
            is_anywhere = peer.get("namespaceSelector") is not None
            name = _name("peers", [peer, "" if is_anywhere else namespace])
            if name not in self.ruleset.sets:
                self.ruleset.sets[name] = list(self._peers.selected(peer, namespace))
            yield f"{key} @{name} "

    def _port_matches(self, ports: Iterable[JsonObject]) -> Iterator[str]:
        for entry in ports:
            protocol, port = entry.get("protocol", "TCP"), entry.get("port")
            match = f"meta l4proto {protocol.lower()} "
            if port is None:
                yield match
            elif isinstance(port, int):
                end = entry.get("endPort", port)
                yield f"{match}th dport {port}-{end} " if end > port else f"{match}th dport {port} "
            else:
                name = _name("ports", [port, protocol])
                if name not in self.ruleset.sets:
                    listening = sorted(set(self._peers.listening(port, protocol)))
                    self.ruleset.sets[name] = [f"{ip} . {number}" for ip, number in listening]
                yield f"{match}ip daddr . th dport @{name} "


def _ipv4_networks(cidrs: Iterable[str]) -> list[str]:
    """Return the IPv4 networks among `cidrs`, without the overlaps that nft refuses."""
    networks = [
        network for network in map(parse_network, cidrs) if isinstance(network, IPv4Network)
    ]
    return [str(network) for network in collapse_addresses(networks)]


def _name(kind: str, meaning: object) -> str:
    return f"{kind}-{hashlib.sha256(compact(meaning).encode()).hexdigest()[:_HASH_LETTERS]}"


def _braced(elements: Iterable[str]) -> str:
    return f"{{ {', '.join(elements)} }}"
