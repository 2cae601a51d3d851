"""Removes what outlives the processes of a cluster: containers, mounts and networks."""

import asyncio
import errno
import signal
import socket
import subprocess
import time
from pathlib import Path

from kvstore_kube.kubelet.runtime.interface import Phase
from kvstore_kube.kubelet.runtime.runc_runtime import RuncRuntime
from kvstore_kube.kubelet.sandbox.host_ports import removal
from kvstore_kube.kubelet.sandbox.pod_networks import PodNetworks
from kvstore_kube.launcher.addresses import Addresses, Network
from kvstore_kube.launcher.host_network import host_network

_KUBELET_PORT = 10250
_GRACE_S = 10.0
_POLL_S = 0.05


def terminate_containers(directory: Path) -> None:
    """Send all containers their stop signal, and give them time to save their data."""
    running = [
        (runtime, run)
        for runtime in _runtimes(directory)
        for run in runtime.runs()
        if run.phase is Phase.RUNNING
    ]
    for runtime, run in running:
        runtime.signal(run.id, signal.SIGTERM)
    deadline = time.monotonic() + _GRACE_S
    for runtime, run in running:
        while run in runtime.runs(run.id.pod_uid) and time.monotonic() < deadline:
            time.sleep(_POLL_S)


def end_containers(directory: Path) -> None:
    """Kill and release the containers of all nodes, whose kubelets must have exited."""
    for runtime in _runtimes(directory):
        runtime.end_all()


def kill_containers(directory: Path) -> None:
    """Only kill them. Outside their user namespace, their files cannot be removed."""
    for runtime in _runtimes(directory):
        runtime.kill_all()


def exited_containers(directory: Path) -> set[str]:
    """Return the `containerID` of each container that has exited and was not restarted."""
    runs = (run for runtime in _runtimes(directory) for run in runtime.runs())
    return {str(run.id) for run in runs if run.phase is Phase.EXITED}


def _runtimes(directory: Path) -> list[RuncRuntime]:
    return [RuncRuntime(pods.parent) for pods in directory.glob("n[0-9]*/pods")]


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
