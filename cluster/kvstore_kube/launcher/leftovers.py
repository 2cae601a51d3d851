"""Removes what outlives the processes of a cluster: containers, mounts and networks."""

import asyncio
import errno
import socket
import subprocess
from pathlib import Path

from kvstore_kube.kubelet.runtime.runc_runtime import RuncRuntime
from kvstore_kube.kubelet.sandbox.host_ports import removal
from kvstore_kube.kubelet.sandbox.pod_networks import PodNetworks
from kvstore_kube.launcher.addresses import Addresses, Network
from kvstore_kube.launcher.host_network import host_network

_KUBELET_PORT = 10250


def end_containers(directory: Path) -> None:
    """Stop the containers of all nodes, whose kubelets must have exited."""
    for pods in directory.glob("n[0-9]*/pods"):
        RuncRuntime(pods.parent).end_all()


def kill_containers(directory: Path) -> None:
    """Only kill them. Outside their user namespace, their files cannot be removed."""
    for pods in directory.glob("n[0-9]*/pods"):
        RuncRuntime(pods.parent).kill_all()


def remove_pod_networks(addresses: Addresses) -> None:
    """Remove the namespaces, interfaces and firewall rules of all pods."""
    if addresses.network is Network.NAMESPACES:
        asyncio.run(PodNetworks("").keep_only(addresses.pod_range, ()))


def remove_network(addresses: Addresses, count: int) -> None:
    """Remove the network of a cluster that was killed, unless another one has taken it over."""
    if addresses.network is Network.LOOPBACK:
        return
    nodes = addresses.nodes(count)
    try:
        socket.create_server((nodes[0].address, _KUBELET_PORT)).close()
    except OSError as error:
        if error.errno in (errno.EADDRINUSE, errno.EADDRNOTAVAIL):  # taken over, or gone
            return
        raise
    with host_network(addresses, count):
        remove_pod_networks(addresses)
        script = "".join(removal(f"kube-proxy-{node.address}") for node in nodes)
        subprocess.run(["nft", "-f", "-"], input=script, text=True, check=True)
