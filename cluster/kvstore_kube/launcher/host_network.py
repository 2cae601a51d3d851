"""Configures the host's network so that pods in network namespaces reach it and each other.

The host takes the node and service addresses, and the service proxies forward the traffic that
arrives there. Outbound pod traffic is masqueraded, if net.ipv4.ip_forward is on. The configuration
is applied on each start and removed on exit.
"""

import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from ipaddress import ip_address, ip_network

from kvstore_kube.launcher.addresses import Addresses, Network

_NAMESPACE = "pod-"
"""The prefix of a pod's network namespace name; the pod's IP follows it."""
_MASQUERADE = """\
add table ip {table}
delete table ip {table}
add table ip {table}
add chain ip {table} postrouting {{ type nat hook postrouting priority 100; }}
add rule ip {table} postrouting ip saddr {pods} ip daddr != {pods} oifname != "lo" masquerade
"""


class CannotSetUp(Exception):
    """The host's network cannot be configured."""


@contextmanager
def host_network(addresses: Addresses, count: int) -> Iterator[None]:
    """Set up addresses and routes for a cluster with `count` nodes; remove them after the block.

    Raises:
        CannotSetUp: `ip` or `nft` is missing, or the process lacks CAP_NET_ADMIN.
    """
    if addresses.network is Network.LOOPBACK:
        yield
        return
    nodes = addresses.nodes(count)
    table = f"pods-{nodes[0].address}"
    services = f"local {addresses.service_range} dev lo"
    own = [f"addr replace {node.address}/32 dev lo" for node in nodes]
    own.append(f"route replace {services} src {nodes[0].address}")
    _run(("ip", "-batch", "-"), "\n".join(own))
    _run(("nft", "-f", "-"), _MASQUERADE.format(table=table, pods=addresses.pod_range))
    try:
        yield
    finally:
        left = [f"netns del {name}" for name in _namespaces(addresses.pod_range)]
        own = [f"addr del {node.address}/32 dev lo" for node in nodes]
        _run(("ip", "-batch", "-"), "\n".join([*left, f"route del {services}", *own]))
        _run(("nft", "-f", "-"), f"delete table ip {table}\n")


def _namespaces(pods: str) -> list[str]:
    """Return the pods' namespaces that still exist: they outlive the kubelets."""
    names = [line.split()[0] for line in _run(("ip", "netns", "list")).splitlines()]
    return [
        name
        for name in names
        if name.startswith(_NAMESPACE)
        and ip_address(name.removeprefix(_NAMESPACE)) in ip_network(pods)
    ]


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
