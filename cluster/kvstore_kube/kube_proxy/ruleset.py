"""Renders proxy rules as an nftables table. Pure.

    services    map     address . protocol . port to the Service's chain, or to `drop`
    own         map     the same, and before it, for connections from the node and its pods
    closed      set     the same key, for Services without endpoints: connections are rejected
    hairpins    set     endpoint . endpoint, for a pod that reaches itself through a Service
    service-H   chain   picks an endpoint at random, or by session affinity
    endpoint-H  chain   records the client for session affinity, and applies DNAT
    clients-H   set     an endpoint's clients, until their affinity times out

H is a hash of the content. Chains are therefore only added and deleted, never modified, and an
endpoint keeps its affinity set when other endpoints change.
"""

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from kvstore_kube.kube_api.names import is_ipv4
from kvstore_kube.kube_proxy.rules import Backend, Frontend, Rule

_BASE = """\
add table ip {table}
add map ip {table} services {{ type ipv4_addr . inet_proto . inet_service : verdict; }}
add map ip {table} own {{ type ipv4_addr . inet_proto . inet_service : verdict; }}
add set ip {table} closed {{ type ipv4_addr . inet_proto . inet_service; }}
add set ip {table} hairpins {{ type ipv4_addr . ipv4_addr; }}
add chain ip {table} prerouting {{ type nat hook prerouting priority -100; }}
add chain ip {table} output {{ type nat hook output priority -100; }}
add chain ip {table} postrouting {{ type nat hook postrouting priority 100; }}
add chain ip {table} refuse-input {{ type filter hook input priority 0; }}
add chain ip {table} refuse-forward {{ type filter hook forward priority 0; }}
add chain ip {table} refuse-output {{ type filter hook output priority 0; }}
"""
_LEAD = "ip daddr . meta l4proto . th dport vmap @services"
_LEAD_OWN = "ip daddr . meta l4proto . th dport vmap @own"
_REFUSE = "ct state new ip daddr . meta l4proto . th dport @closed reject"
_BASE_RULES = {
    "prerouting": _LEAD,
    "output": _LEAD,
    "postrouting": "ct status dnat ip saddr . ip daddr @hairpins masquerade",
    "refuse-input": _REFUSE,
    "refuse-forward": _REFUSE,
    # Locally destined packets are rejected in the input hook instead, so that the sender gets
    # ECONNREFUSED and not EPERM.
    "refuse-output": f"fib daddr type != local {_REFUSE}",
}
_CLIENTS_MAX = 65536
"""The size of an endpoint's affinity set; further clients are served without affinity."""
_HASH_LETTERS = 16


@dataclass(frozen=True, slots=True)
class Ruleset:
    """The desired contents of the table."""

    services: dict[Frontend, str] = field(default_factory=dict)
    """The chain of each frontend that has endpoints."""
    own: dict[Frontend, str] = field(default_factory=dict)
    """The chain for the node and its pods, where that differs."""
    dropped: list[Frontend] = field(default_factory=list)
    closed: list[Frontend] = field(default_factory=list)
    endpoints: set[str] = field(default_factory=set)
    """The addresses of all endpoints."""
    sets: dict[str, str] = field(default_factory=dict)
    """The declaration of each affinity set, by name."""
    chains: dict[str, list[str]] = field(default_factory=dict)
    """The rules of each chain. A chain comes after those to which it jumps."""

    @property
    def names(self) -> frozenset[str]:
        """The names of all chains and sets."""
        return frozenset(self.chains) | frozenset(self.sets)


def compiled(rules: Mapping[Frontend, Rule]) -> tuple[Ruleset, list[str]]:
    """Return the ruleset for `rules`, and a message for each unsupported rule."""
    ruleset = Ruleset()
    failures = []
    for frontend, rule in sorted(rules.items()):
        if not is_ipv4(frontend.address):
            failures.append(f"{frontend.address}:{frontend.port}: only IPv4 is supported")
            continue
        if backends := _ipv4(rule.own_backends):
            ruleset.own[frontend] = _add_service(ruleset, frontend.protocol, rule, backends)
        if backends := _ipv4(rule.backends):
            ruleset.services[frontend] = _add_service(ruleset, frontend.protocol, rule, backends)
        elif rule.is_elsewhere:
            ruleset.dropped.append(frontend)
        else:
            ruleset.closed.append(frontend)
    return ruleset, failures


def _ipv4(backends: Iterable[Backend]) -> list[Backend]:
    return [backend for backend in backends if is_ipv4(backend.address)]


def update(table: str, ruleset: Ruleset, present: frozenset[str], pod_cidr: str = "") -> str:
    """Return the transaction that updates a table which has the chains and sets `present`.

    Without `pod_cidr`, the node's own connections cannot be told from external ones.
    """
    lines = [_BASE.format(table=table)]
    for chain, rule in _BASE_RULES.items():
        lines += [f"flush chain ip {table} {chain}", f"add rule ip {table} {chain} {rule}"]
    if pod_cidr:
        lines.append(f"insert rule ip {table} prerouting ip saddr {pod_cidr} {_LEAD_OWN}")
        lines.append(f"insert rule ip {table} output {_LEAD_OWN}")
    for name, declared in ruleset.sets.items():
        if name not in present:
            lines.append(f"add set ip {table} {name} {{ {declared} }}")
    for name, chain_rules in ruleset.chains.items():
        if name not in present:
            lines.append(f"add chain ip {table} {name}")
            lines += [f"add rule ip {table} {name} {rule}" for rule in chain_rules]
    lines += [f"flush map ip {table} {name}" for name in ("services", "own")]
    lines += [f"flush set ip {table} {name}" for name in ("closed", "hairpins")]
    for name, chains in (("services", ruleset.services), ("own", ruleset.own)):
        goals = [f"{_key(frontend)} : goto {chain}" for frontend, chain in chains.items()]
        lines += _elements(table, name, goals)
    lines += _elements(
        table, "services", [f"{_key(frontend)} : drop" for frontend in ruleset.dropped]
    )
    lines += _elements(table, "closed", [_key(frontend) for frontend in ruleset.closed])
    twice = [f"{address} . {address}" for address in sorted(ruleset.endpoints)]
    lines += _elements(table, "hairpins", twice)
    return "\n".join(lines) + "\n"


def cleanup(table: str, unused: Iterable[str]) -> str:
    """Return the transaction that deletes unused chains and sets.

    It must be separate from the update: the kernel still counts references that the same
    transaction removes.
    """
    names = sorted(unused)
    chains = [name for name in names if not name.startswith("clients-")]
    return "".join(
        [f"flush chain ip {table} {name}\n" for name in chains]
        + [f"delete chain ip {table} {name}\n" for name in chains]
        + [f"delete set ip {table} {name}\n" for name in names if name.startswith("clients-")]
    )


def _add_service(ruleset: Ruleset, protocol: str, rule: Rule, backends: list[Backend]) -> str:
    """Add the chains of a rule, and return the name of its service chain."""
    match = f"meta l4proto {protocol.lower()}"
    count = len(backends)
    ruleset.endpoints.update(backend.address for backend in backends)
    if not rule.affinity_s:
        goals = ", ".join(
            f"{n} : {backend.address} . {backend.port}" for n, backend in enumerate(backends)
        )
        chosen = f"{match} dnat ip addr . port to numgen random mod {count} map {{ {goals} }}"
        return _add_chain(ruleset, "service", [chosen])
    known: list[str] = []
    choices: list[str] = []
    for number, backend in enumerate(backends):
        clients = (
            f"clients-{_hash(rule.service, protocol, str(rule.affinity_s), *map(str, backend))}"
        )
        ruleset.sets[clients] = (
            f"type ipv4_addr; size {_CLIENTS_MAX}; "
            f"flags dynamic,timeout; timeout {rule.affinity_s}s;"
        )
        endpoint = _add_chain(
            ruleset,
            "endpoint",
            [
                f"update @{clients} {{ ip saddr }}",
                f"{match} dnat to {backend.address}:{backend.port}",
            ],
        )
        known.append(f"ip saddr @{clients} goto {endpoint}")
        choices.append(f"{number} : goto {endpoint}")
    choice = f"numgen random mod {count} vmap {{ {', '.join(choices)} }}"
    return _add_chain(ruleset, "service", [*known, choice])


def _add_chain(ruleset: Ruleset, kind: str, chain_rules: list[str]) -> str:
    name = f"{kind}-{_hash(*chain_rules)}"
    ruleset.chains[name] = chain_rules
    return name


def _hash(*parts: str) -> str:
    return hashlib.sha256("\n".join(parts).encode()).hexdigest()[:_HASH_LETTERS]


def _key(frontend: Frontend) -> str:
    return f"{frontend.address} . {frontend.protocol.lower()} . {frontend.port}"


def _elements(table: str, name: str, elements: list[str]) -> list[str]:
    if not elements:
        return []
    return [f"add element ip {table} {name} {{ {', '.join(elements)} }}"]
