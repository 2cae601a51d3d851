"""The add-on for `kvstore local up --nodes N`: the components other than the API server."""

import os
import sys
from functools import partial
from pathlib import Path

from kvstore.local.companion import Place, Plan
from kvstore_kube.launcher import companion, kubeconfig, pki
from kvstore_kube.launcher.addresses import Addresses, Network
from kvstore_kube.launcher.supervisor import Program

NAME = "kube-nodes"
DNS_PORT = 53
DNS_PORT_ELSE = 10053
_PRIVILEGED_BELOW = 1024
_KVSTORE = (sys.executable, "-P", "-m", "kvstore.cli.umbrella", "kube")


def plan(place: Place) -> Plan:
    """Create each component's kubeconfig, and return the plan for starting their supervisor."""
    directory = place.directory / companion.DIRECTORY
    wanted, _, network = place.argument.partition(":")
    count, addresses = int(wanted), Addresses(place.base_port, Network(network or Network.LOOPBACK))
    _, ca = pki.ensure(directory, companion.names(addresses))
    users: dict[str, tuple[str, list[str]]] = {
        # All controllers share one identity, so it needs all of their permissions.
        "controller-manager": ("system:kube-controller-manager", ["system:masters"]),
        "scheduler": ("system:kube-scheduler", []),
        "proxy": ("system:kube-proxy", []),
    }
    for node in addresses.nodes(count):
        users[node.name] = (f"system:node:{node.name}", ["system:nodes"])
        names = [node.address, node.name]
        pki.keep(_serving(directory, node.name), partial(ca.server, names))
    for component, (user, groups) in users.items():
        path = kubeconfig_of(directory, component)
        if not path.exists():
            access = kubeconfig.Access(
                name=companion.CONTEXT,
                server=f"https://{companion.HOST}:{companion.port_of(place.base_port)}",
                ca=ca.pair.certificate,
                client=ca.user(user, groups),
            )
            kubeconfig.write(path, access.document())
    return Plan(
        name=f"{NAME}:{place.argument}",
        command=(
            *_KVSTORE,
            "nodes",
            f"--directory={directory}",
            f"--base-port={place.base_port}",
            f"--nodes={count}",
            f"--network={addresses.network}",
        ),
        log_file=directory / "nodes.log",
        announcement=("  kubectl get nodes",),
    )


def kubeconfig_of(directory: Path, component: str) -> Path:
    """Return the path of a component's kubeconfig."""
    return directory / f"{component}.kubeconfig"


def node_directory(directory: Path, name: str) -> Path:
    """Return a kubelet's root directory."""
    return directory / name


def _serving(directory: Path, name: str) -> Path:
    return directory / f"{name}-serving"


def dns_port() -> int:
    """Return the DNS server's port: 53 if this user may bind it, else an unprivileged port."""
    file = Path("/proc/sys/net/ipv4/ip_unprivileged_port_start")
    first = int(file.read_text()) if file.exists() else _PRIVILEGED_BELOW
    return DNS_PORT if os.geteuid() == 0 or first <= DNS_PORT else DNS_PORT_ELSE


def programs(directory: Path, addresses: Addresses, count: int) -> list[Program]:
    """Return the processes of the control plane and the nodes, in startup order."""

    def program(name: str, component: str, *flags: str) -> Program:
        config = f"--kubeconfig={kubeconfig_of(directory, component)}"
        command = (*_KVSTORE, *flags, config)
        return Program(name, command, directory / f"{name}.log")

    found = [
        program(
            "controller-manager",
            "controller-manager",
            "controller-manager",
            f"--hostpath-provisioner-directory={directory / 'volumes'}",
            f"--cluster-signing-cert-file={pki.Files(directory).ca}",
            f"--cluster-signing-key-file={pki.Files(directory).ca_key}",
        ),
        program("scheduler", "scheduler", "scheduler"),
        program(
            "dns",
            "proxy",  # kube-proxy's identity may read Services and EndpointSlices
            "dns",
            f"--address={addresses.dns}",
            f"--port={dns_port()}",
        ),
    ]
    for node in addresses.nodes(count):
        found += [
            program(
                f"kubelet-{node.name}",
                node.name,
                "kubelet",
                f"--node-name={node.name}",
                f"--root-dir={node_directory(directory, node.name)}",
                f"--images-dir={directory / 'images'}",
                f"--address={node.address}",
                f"--pod-cidr={node.pod_cidr}",
                *(["--pod-networks"] if addresses.network is Network.NAMESPACES else []),
                *([f"--cluster-dns={addresses.dns}"] if dns_port() == DNS_PORT else []),
                f"--tls-cert-file={_serving(directory, node.name)}.crt",
                f"--tls-private-key-file={_serving(directory, node.name)}.key",
                f"--client-ca-file={pki.Files(directory).ca}",
            ),
            program(
                f"proxy-{node.name}",
                "proxy",
                "proxy",
                f"--node-name={node.name}",
                f"--node-address={node.address}",
            ),
        ]
    return found
