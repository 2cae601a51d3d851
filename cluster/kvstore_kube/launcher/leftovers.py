"""Removes what outlives the processes of a cluster: containers, mounts and networks."""

import signal
import socket
import time
from pathlib import Path

from kvstore_kube.kubelet.runtime.interface import Phase
from kvstore_kube.kubelet.runtime.runc_runtime import RuncRuntime
from kvstore_kube.launcher import host_network
from kvstore_kube.launcher.addresses import Addresses

_KUBELET_PORT = 10250
_PROBE_S = 1.0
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


def remove_network(addresses: Addresses) -> None:
    """Remove the network of a cluster that was killed, unless another one has taken it over."""
    if not addresses.has_networks or not host_network.own_addresses(addresses):
        return
    with socket.socket() as probe:
        probe.settimeout(_PROBE_S)
        is_taken_over = not probe.connect_ex((addresses.nodes(1)[0].address, _KUBELET_PORT))
    if not is_taken_over:
        host_network.remove(addresses)


def remove_other_layout(directory: Path, addresses: Addresses) -> None:
    """Remove a killed cluster's network and containers if its nodes are to gain or lose namespaces.

    Nodes without them, as in earlier releases, are addresses on the machine's loopback interface.
    """
    present = set(host_network.own_addresses(addresses)) if addresses.has_networks else set()
    if present and (present == {addresses.machine}) != addresses.has_node_networks:
        terminate_containers(directory)
        end_containers(directory)
        host_network.remove(addresses)
