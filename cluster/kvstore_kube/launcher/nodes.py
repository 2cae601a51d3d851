"""The add-on for `kvstore local up --nodes N`: the components other than the API server."""

import os
import sys
from functools import partial
from pathlib import Path

import click

from kvstore.local.companion import Place, Plan
from kvstore.local.supervision import LIST_FILE
from kvstore_kube.kubelet.namespaces import is_rootless
from kvstore_kube.launcher import companion, host_paths, kubeconfig, pki, rootless
from kvstore_kube.launcher.addresses import Addresses, Network, Node
from kvstore_kube.launcher.host_network import namespace_file
from kvstore_kube.launcher.supervisor import Program

NAME = "kube-nodes"
RUNNING = "running"
"""A file that exists until the nodes have removed their containers and their network."""
DNS_PORT = 53
DNS_PORT_ELSE = 10053
_PRIVILEGED_BELOW = 1024
KUBE = (sys.executable, "-P", "-m", "kvstore.cli.umbrella", "kube")


def plan(place: Place) -> Plan:
    """Create each component's kubeconfig, and return the plan for starting their supervisor."""
    directory = place.directory / companion.DIRECTORY
    count, addresses = _layout(place)
    has_process_pods, notes = _choose_pods(place, addresses)
    has_node_namespaces = _choose_node_namespaces(place)
    host_paths.choose(directory, place.options)
    if host_paths.shared(directory) is None:
        notes.append(f"note: {host_paths.NOTE}")
        if addresses.has_networks and has_node_namespaces:  # the command may be of an older release
            notes.append(
                f"note: this machine is {addresses.machine}, and shares neither addresses nor "
                "loopback with the nodes, unless you pass --no-node-namespaces"
            )
    else:
        _volumes(directory).mkdir(exist_ok=True)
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
            *companion.namespaces_of(place, addresses),
            *KUBE,
            "nodes",
            f"--directory={directory}",
            f"--base-port={place.base_port}",
            f"--nodes={count}",
            f"--network={addresses.network}",
            *([] if has_process_pods else ["--no-process-pods"]),
            *([] if has_node_namespaces else ["--no-node-namespaces"]),
        ),
        log_file=log_files(place)[NAME],
        announcement=("  kubectl get nodes", *notes),
    )


def _layout(place: Place) -> tuple[int, Addresses]:
    count, _, network = place.argument.partition(":")
    return int(count), Addresses(place.base_port, Network(network or Network.LOOPBACK))


def _choose_node_namespaces(place: Place) -> bool:
    """Return whether nodes get namespaces if pods do. Without the option, the last choice stays."""
    marker = place.directory / companion.DIRECTORY / "no-node-namespaces"
    choice = place.options.get("node-namespaces")
    if choice == "yes":
        marker.unlink(missing_ok=True)
    elif choice == "no":
        marker.parent.mkdir(0o700, exist_ok=True)
        marker.touch()
    return not marker.exists()


def _choose_pods(place: Place, addresses: Addresses) -> tuple[bool, list[str]]:
    """Return whether process pods are allowed, and what the user must know about isolation."""
    from kvstore_kube.kubelet.runtime import cgroups
    from kvstore_kube.kubelet.runtime.runc_runtime import why_unavailable

    marker = place.directory / companion.DIRECTORY / "no-process-pods"
    is_allowed = place.options.get("process-pods", "no" if marker.exists() else "yes") == "yes"
    why, notes = why_unavailable(), []
    if is_allowed:
        marker.unlink(missing_ok=True)
        notes.append(
            "process pods (images such as busybox and python) are not isolated: they run this "
            "machine's programs with your rights, unless you pass --no-process-pods"
        )
    elif why:
        raise click.ClickException(f"--no-process-pods: cannot run OCI images ({why})")
    else:
        marker.parent.mkdir(0o700, exist_ok=True)
        marker.touch()
    if why:
        notes.append(f"these nodes cannot run OCI images ({why})")
    elif os.geteuid():
        notes.append(rootless.note(marker.parent, has_networks=addresses.has_networks))
    elif addresses.network is Network.LOOPBACK:
        notes.append(
            "without --network namespaces, containers share this machine's network, where they "
            "can reach the store"
        )
    if not why and not os.geteuid() and cgroups.is_occupied():
        notes.append(
            f"containers with limits cannot start while {cgroups.MOUNT}/cgroup.procs lists "
            "processes: move them into a child cgroup before you start the cluster"
        )
    return is_allowed, [f"note: {note}" for note in notes]


def stop_leftovers(place: Place) -> list[str]:
    """Stop the containers of a cluster that was killed; return what to report as stopped."""
    directory = place.directory / companion.DIRECTORY
    if not (directory / RUNNING).exists():
        return []
    from kvstore_kube.launcher import leftovers

    leftovers.terminate_containers(directory)
    _release(place)
    return ["containers"]


def clean_up(place: Place) -> None:
    """Remove the nodes' containers and files, also if the cluster was killed."""
    _release(place)
    rootless.remove(place.directory / companion.DIRECTORY)


def log_files(place: Place) -> dict[str, Path]:
    """Return the logs of the supervisor, and of each process that it has ever run."""
    directory = place.directory / companion.DIRECTORY
    own = directory / "nodes.log"
    others = set(directory.glob("*.log")) - {own, *companion.log_files(place).values()}
    return {NAME: own} | {file.stem: file for file in sorted(others)}


def _release(place: Place) -> None:
    from kvstore_kube.launcher import leftovers

    directory = place.directory / companion.DIRECTORY
    _, addresses = _layout(place)
    if rootless.is_used(directory):  # mounts and networks end with its namespaces
        leftovers.kill_containers(directory)
    else:
        leftovers.end_containers(directory)
        if any((directory / name).exists() for name in (RUNNING, LIST_FILE)):
            leftovers.remove_network(addresses)
    for name in (RUNNING, LIST_FILE):
        (directory / name).unlink(missing_ok=True)


def images_directory(directory: Path) -> Path:
    """Return the directory of the images that all nodes share."""
    return directory / "images"


def kubeconfig_of(directory: Path, component: str) -> Path:
    """Return the path of a component's kubeconfig."""
    return directory / f"{component}.kubeconfig"


def node_directory(directory: Path, name: str) -> Path:
    """Return a kubelet's root directory."""
    return directory / name


def _volumes(directory: Path) -> Path:
    return directory / "volumes"


def _file_flags(directory: Path, node: Node) -> list[str]:
    """Return the flags for a kubelet's own files. Provisioned volumes belong to all nodes."""
    shared = host_paths.shared(directory)
    if shared is None:
        return []
    return [
        f"--host-root={node_directory(directory, node.name) / 'host'}",
        *(f"--share={path}" for path in (*shared, _volumes(directory))),
    ]


def _serving(directory: Path, name: str) -> Path:
    return directory / f"{name}-serving"


def dns_port() -> int:
    """Return the DNS server's port: 53 if this user may bind it, else an unprivileged port."""
    file = Path("/proc/sys/net/ipv4/ip_unprivileged_port_start")
    first = int(file.read_text()) if file.exists() else _PRIVILEGED_BELOW
    return DNS_PORT if not is_rootless() or first <= DNS_PORT else DNS_PORT_ELSE


def programs(
    directory: Path, addresses: Addresses, count: int, *, has_process_pods: bool = True
) -> list[Program]:
    """Return the processes of the control plane and the nodes, in startup order."""

    def program(name: str, component: str, *flags: str) -> Program:
        config = f"--kubeconfig={kubeconfig_of(directory, component)}"
        command = (*KUBE, *flags, config)
        return Program(name, command, directory / f"{name}.log")

    has_networks = addresses.has_networks
    dns = DNS_PORT if has_networks else dns_port()
    found = [
        program(
            "controller-manager",
            "controller-manager",
            "controller-manager",
            f"--hostpath-provisioner-directory={_volumes(directory)}",
            f"--cluster-signing-cert-file={pki.Files(directory).ca}",
            f"--cluster-signing-key-file={pki.Files(directory).ca_key}",
            *([f"--load-balancer-range={addresses.load_balancer_range}"] if count else []),
        ),
        program("scheduler", "scheduler", "scheduler"),
        program(
            "dns",
            "proxy",  # kube-proxy's identity may read Services and EndpointSlices
            "dns",
            f"--address={addresses.dns}",
            f"--port={dns}",
        ),
    ]
    if addresses.has_node_networks:
        outside = ("--outside-nodes", f"--node-address={addresses.machine}")
        found.append(
            program("proxy-machine", "proxy", "proxy", *outside, "--no-loopback-endpoints")
        )
    for node in addresses.nodes(count):
        own_host = [f"--node-network={namespace_file(node)}"] if addresses.has_node_networks else []
        behind_machine = [
            f"--pod-cidr={node.pod_cidr}",
            f"--machine-address={addresses.machine}",
            f"--cluster-dns={addresses.dns}",
        ]
        found += [
            program(
                f"kubelet-{node.name}",
                node.name,
                "kubelet",
                f"--node-name={node.name}",
                f"--root-dir={node_directory(directory, node.name)}",
                f"--images-dir={images_directory(directory)}",
                *([] if has_process_pods else ["--no-process-pods"]),
                *_file_flags(directory, node),
                f"--address={node.address}",
                f"--pod-cidr={node.pod_cidr}",
                *(["--pod-networks"] if has_networks else []),
                *own_host,
                *([f"--cluster-dns={addresses.dns}"] if dns == DNS_PORT else []),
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
                *(["--no-loopback-endpoints"] if has_networks else []),
                *(behind_machine if own_host else []),
                *own_host,
            ),
        ]
    return found
