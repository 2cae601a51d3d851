"""Gives each node a network namespace, and connects it to the machine as `network_rules` says.

The namespaces are named, so they outlive every process. They are created on each start unless they
exist, and removed on exit. With `--no-node-namespaces`, each node is an address of the machine.
"""

import json
import logging
import re
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from ipaddress import IPv4Address, IPv4Network, ip_network
from pathlib import Path

from kvstore_kube.kube_proxy.network_policy import ruleset as policies
from kvstore_kube.kubelet.sandbox import dns
from kvstore_kube.kubelet.sandbox.host_ports import removal
from kvstore_kube.kubelet.sandbox.pod_networks import NAMESPACES
from kvstore_kube.launcher import network_rules as rules
from kvstore_kube.launcher.addresses import Addresses, Network, Node
from kvstore_kube.launcher.companion import port_of

logger = logging.getLogger(__name__)

_SETTINGS = Path("/proc/sys/net/ipv4/conf")
_COMPLETE = "joined"
"""The alias of a link whose node is set up; the launcher may be killed midway."""
_OWN_NAME = re.compile(
    r"(?:pod|node)(?P<hex>[0-9a-f]{8})(?:-guard)?"
    r"|(?:pods?|node|kube-proxy)-(?P<dotted>\d+\.\d+\.\d+\.\d+)"
)
"""The names of a cluster's links, namespaces and tables all contain one of its addresses."""


class CannotSetUp(Exception):
    """The host's network cannot be configured."""


def namespace_file(node: Node) -> Path:
    """Return the path of a node's network namespace."""
    return NAMESPACES / rules.namespace_of(node)


@contextmanager
def host_network(addresses: Addresses, count: int, *, has_policies: bool = False) -> Iterator[None]:
    """Set up the network of a cluster with `count` nodes; remove it after the block.

    With `has_policies`, pods are closed until their node's proxy has read the NetworkPolicies.

    Raises:
        CannotSetUp: `ip` or `nft` is missing, or the process lacks CAP_NET_ADMIN.
    """
    if addresses.network is Network.LOOPBACK:
        yield
        return
    aliases = _links()
    try:
        table = rules.machine_table(addresses, port_of(addresses.base_port))
        _nft(removal(rules.machine_table_name(addresses)) + table)
        nodes = addresses.nodes(count)
        _ip(rules.machine_commands(addresses, () if addresses.has_node_networks else nodes))
        for node in nodes if addresses.has_node_networks else ():
            if aliases.get(rules.link_of(node)) != _COMPLETE or not namespace_file(node).exists():
                _add_node(addresses, node, has_policies=has_policies)
        yield
    finally:
        remove(addresses)


def remove(addresses: Addresses) -> None:
    """Remove whatever exists of a cluster's network, with that of its pods."""
    tables = re.findall(r"^table ip (\S+)$", _run(("nft", "list", "tables")), re.MULTILINE)
    namespaces = [file.name for file in NAMESPACES.glob("*")]
    routes = _run(("ip", "route", "show", "table", "local")).split()
    _ip(
        [
            *(f"link del {link}" for link in _links() if _is_of(addresses, link)),
            *(f"netns del {name}" for name in namespaces if _is_of(addresses, name)),
            *(
                f"route del local {cidr} dev lo"
                for cidr in rules.proxied(addresses)
                if cidr in routes
            ),
            *(f"addr del {address}/32 dev lo" for address in own_addresses(addresses)),
        ]
    )
    _nft("".join(removal(table) for table in tables if _is_of(addresses, table)))


def _add_node(addresses: Addresses, node: Node, *, has_policies: bool) -> None:
    link, namespace = rules.link_of(node), rules.namespace_of(node)
    _ip(
        [
            *([f"link del {link}"] if (_SETTINGS / link).exists() else []),
            *([f"netns del {namespace}"] if namespace_file(node).exists() else []),
            *rules.link_commands(addresses, node),
        ]
    )
    for setting in ("forwarding", "route_localnet"):  # the API server listens at 127.0.0.1
        _run(("tee", f"{_SETTINGS}/{link}/{setting}"), "1")
    inside = ("nsenter", f"--net={namespace_file(node)}")
    _ip(rules.node_commands(addresses, node), inside)
    for setting in rules.NODE_SETTINGS:
        name, _, value = setting.partition("=")
        _run((*inside, "tee", f"{_SETTINGS.parent}/{name}"), value)
    resolv_conf = Path(dns.RESOLV_CONF)
    resolvers = dns.read(resolv_conf.read_text() if resolv_conf.exists() else "").servers
    _nft(rules.node_table(addresses, node, port_of(addresses.base_port), resolvers), inside)
    if has_policies:
        pods = IPv4Network(node.pod_cidr)
        _nft(policies.update(policies.table_of(pods), policies.closed(pods)), inside)
    try:
        _nft(rules.spare_ports(addresses, node), inside)
    except CannotSetUp as error:  # some kernels lack nft_socket
        logger.warning("%s does not pass unused ports on to this machine: %s", node.name, error)
    _ip([f"link set {link} alias {_COMPLETE}"])


def _is_of(addresses: Addresses, name: str) -> bool:
    found = _OWN_NAME.fullmatch(name)
    if found is None:
        return False
    return IPv4Address(found["dotted"] or int(found["hex"], 16)) in ip_network(addresses.pod_range)


def _links() -> dict[str, str]:
    """Return the alias of each of the machine's interfaces."""
    links = json.loads(_run(("ip", "-json", "link", "show")))
    return {link["ifname"]: link.get("ifalias", "") for link in links}


def own_addresses(addresses: Addresses) -> list[str]:
    """Return those of the cluster's addresses that the machine has on its loopback interface."""
    listed = _run(("ip", "-oneline", "addr", "show", "dev", "lo", "to", addresses.pod_range))
    return re.findall(r"inet (\S+\.1)/32", listed)


def _ip(commands: Sequence[str], inside: Sequence[str] = ()) -> None:
    _run((*inside, "ip", "-batch", "-"), "\n".join(commands))


def _nft(script: str, inside: Sequence[str] = ()) -> None:
    _run((*inside, "nft", "-f", "-"), script)


def _run(command: Sequence[str], script: str = "") -> str:
    try:
        done = subprocess.run(
            command, input=script, capture_output=True, text=True, check=True, timeout=30
        )
    except FileNotFoundError as error:
        raise CannotSetUp(f"{command[0]} is not installed") from error
    except subprocess.CalledProcessError as error:
        text = f"{' '.join(command)}: {error.stderr.strip()}"
        raise CannotSetUp(text) from error
    return done.stdout
