"""Forwarding of `hostPort`s from the node to pods. Pure."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from kvstore_kube.kube_api.names import is_ipv4
from kvstore_kube.kube_api.objects import JsonObject, integer_at, list_at, string_at
from kvstore_kube.kube_api.pod_resources import is_sidecar

_TABLE = """\
add table ip {table}
delete table ip {table}
table ip {table} {{
  chain prerouting {{
    type nat hook prerouting priority -101;
    {rules}
  }}
  chain output {{
    type nat hook output priority -101;
    {rules}
  }}
  chain postrouting {{
    type nat hook postrouting priority 101;
    ct status dnat ip saddr {{ 127.0.0.0/8, {pod} }} ip daddr {pod} masquerade
  }}
}}
"""


class HostPort(NamedTuple):
    """A mapping from a host port to a container port."""

    protocol: str
    number: int
    address: str
    """The `hostIP`; empty means the node's address."""
    target: int


def host_ports(pod: JsonObject) -> list[HostPort]:
    """Return the host ports that a pod's containers and sidecars request."""
    sidecars = filter(is_sidecar, list_at(pod, "spec", "initContainers"))
    return [
        HostPort(
            string_at(port, "protocol") or "TCP",
            integer_at(port, "hostPort"),
            string_at(port, "hostIP").replace("0.0.0.0", ""),  # noqa: S104 - not listened on
            integer_at(port, "containerPort"),
        )
        for container in (*list_at(pod, "spec", "containers"), *sidecars)
        for port in list_at(container, "ports")
        if integer_at(port, "hostPort")
    ]


def clash(ours: Iterable[HostPort], theirs: Sequence[HostPort]) -> bool:
    """Whether the ports of pods of one node conflict."""
    return any(_is_same(port, other) for port in ours for other in theirs)


def _is_same(port: HostPort, other: HostPort) -> bool:
    is_apart = port.address and other.address and port.address != other.address
    return port[:2] == other[:2] and not is_apart


def forwarding(table: str, ports: Iterable[HostPort], *, pod: str, node: str) -> str:
    """Return the nftables transaction that DNATs host ports to the pod IP.

    Traffic from loopback or from the pod itself is masqueraded, because replies could not
    be routed back otherwise.
    """
    rules = [
        f"ip daddr {port.address or node} {port.protocol.lower()} dport {port.number}"
        f" dnat to {pod}:{port.target}"
        for port in ports
        if is_ipv4(port.address or node)
    ]
    return _TABLE.format(table=table, rules="\n    ".join(rules), pod=pod)


def removal(table: str) -> str:
    """Return the transaction that deletes a table if it exists."""
    return f"add table ip {table}\ndelete table ip {table}\n"
