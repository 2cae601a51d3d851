"""The routes and nftables tables that connect the nodes' namespaces and the machine. Pure.

    pod --veth-- node n1 --veth-- machine --veth-- node n2 --veth-- pod

Everything is routed, and packets between pods keep their source address. The machine has an address
of its own, at which the nodes reach the API server, and a proxy for its own clients.
"""

from collections.abc import Sequence
from ipaddress import IPv4Address

from kvstore_kube.launcher.addresses import Addresses, Node

NAMESPACE_PREFIX = "node-"
"""The node's address follows it."""
_MACHINE_MAC, _NODE_MAC = "ee:ee:ee:ee:ee:01", "ee:ee:ee:ee:ee:02"
NODE_SETTINGS = (
    "ip_forward=1",
    "conf/all/send_redirects=0",
    "conf/eth0/send_redirects=0",
    "conf/eth0/route_localnet=1",
)
"""Files in /proc/sys/net/ipv4, and their values."""

_MACHINE_TABLE = """\
table ip {table} {{
  # route_localnet must not open the machine's loopback ports, such as the store's.
  chain guard {{
    type filter hook prerouting priority -300;
    iifname "{links}" ip daddr 127.0.0.0/8 drop
    iifname "{links}" ip saddr 127.0.0.0/8 drop
  }}
  chain prerouting {{
    type nat hook prerouting priority -105;
    iifname "{links}" ip daddr {machine} tcp dport {api_port} dnat to 127.0.0.1
  }}
  chain postrouting {{
    type nat hook postrouting priority 100;
    ip saddr {pods} ip daddr != {pods} oifname != "lo" masquerade
  }}
}}
"""
_NODE_TABLE = """\
table ip node {{
  chain guard {{
    type filter hook prerouting priority -300;
    iifname eth0 ip daddr 127.0.0.0/8 drop
    iifname eth0 ip saddr 127.0.0.0/8 drop
  }}
  chain output {{
    type nat hook output priority -90;
    ip daddr 127.0.0.1 tcp dport {api_port} dnat to {machine}
    {resolvers}
  }}
  # The reply to a connection that this node passes on must come back through it.
  chain postrouting {{
    type nat hook postrouting priority 100;
    oifname eth0 ct status dnat ip saddr != {pod_cidr} masquerade
  }}
  # The machine's proxy must not answer for this node's, whose endpoint would reply directly.
  chain unknown-services {{
    type filter hook forward priority 10;
    ct state new ip daddr {{ {proxied} }} ip daddr != {dns} reject
  }}
}}
"""
_SPARE_PORTS = """\
table ip node {{
  chain spare-ports {{
    type nat hook prerouting priority -90;
    ip daddr {node} socket transparent {{ 0, 1 }} accept
    ip daddr {node} meta l4proto {{ tcp, udp }} dnat to {machine}
  }}
}}
"""


def namespace_of(node: Node) -> str:
    """Return the name of a node's network namespace."""
    return f"{NAMESPACE_PREFIX}{node.address}"


def link_of(node: Node) -> str:
    """Return the name of the machine's interface to a node."""
    return f"node{int(IPv4Address(node.address)):08x}"


def machine_table_name(addresses: Addresses) -> str:
    """Return the name of the cluster's table in the machine's namespace."""
    return f"pods-{addresses.nodes(1)[0].address}"


def proxied(addresses: Addresses) -> tuple[str, ...]:
    """Return the ranges whose addresses exist only in the rules of the proxies."""
    return addresses.service_range, addresses.load_balancer_range


def machine_commands(addresses: Addresses, nodes: Sequence[Node] = ()) -> list[str]:
    """Return the `ip` commands that add the addresses of the machine, the Services and `nodes`."""
    own = [*(node.address for node in nodes), addresses.machine]
    return [
        *(f"addr replace {address}/32 dev lo" for address in own),
        *(f"route replace local {cidr} dev lo src {own[0]}" for cidr in proxied(addresses)),
    ]


def link_commands(addresses: Addresses, node: Node) -> list[str]:
    """Return the machine's `ip` commands that create a node's namespace, and the link to it."""
    link, namespace = link_of(node), namespace_of(node)
    return [
        f"netns add {namespace}",
        f"link add {link} address {_MACHINE_MAC} type veth "
        f"peer name eth0 address {_NODE_MAC} netns {namespace}",
        f"link set {link} up",
        f"neigh add {node.address} lladdr {_NODE_MAC} dev {link} nud permanent",
        f"route replace {node.pod_cidr} via {node.address} dev {link} onlink "
        f"src {addresses.machine}",
    ]


def node_commands(addresses: Addresses, node: Node) -> list[str]:
    """Return the `ip` commands for a node's new namespace."""
    return [
        "link set lo up",
        f"addr add {node.address}/32 dev eth0",
        "link set eth0 up",
        f"neigh add {addresses.machine} lladdr {_MACHINE_MAC} dev eth0 nud permanent",
        f"route add default via {addresses.machine} dev eth0 onlink",
        f"route add unreachable {node.pod_cidr}",  # or the machine would send it back
    ]


def machine_table(addresses: Addresses, api_port: int) -> str:
    """Return the table that leads the nodes to the API server, and to other machines."""
    return _MACHINE_TABLE.format(
        table=machine_table_name(addresses),
        links=f"{link_of(addresses.nodes(1)[0])[:-4]}*",
        machine=addresses.machine,
        pods=addresses.pod_range,
        api_port=api_port,
    )


def node_table(addresses: Addresses, node: Node, api_port: int, resolvers: Sequence[str]) -> str:
    """Return a node's table, in which the API server and `resolvers` keep their addresses."""
    return _NODE_TABLE.format(
        machine=addresses.machine,
        pod_cidr=node.pod_cidr,
        proxied=", ".join(proxied(addresses)),
        dns=addresses.dns,
        api_port=api_port,
        resolvers="\n".join(
            f"ip daddr {resolver} meta l4proto {{ tcp, udp }} th dport 53 dnat to {addresses.dns}"
            for resolver in resolvers
            if resolver.startswith("127.")
        ),
    )


def spare_ports(addresses: Addresses, node: Node) -> str:
    """Return the chain by which the ports that a node does not use lead to the machine."""
    return _SPARE_PORTS.format(node=node.address, machine=addresses.machine)
