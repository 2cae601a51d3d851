"""Clusters that mix our components with Kubernetes' own.

Pods get their own networks, because a real API server rejects loopback addresses as endpoints.
"""

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from kvstore.local.companion import Companions, Place, started
from kvstore_kube.launcher import companion, nodes, pki
from kvstore_kube.launcher.addresses import Addresses, Network
from tests.support.clusters.process import KVSTORED, ClusterProcess
from tests.support.kube.nodes import NodesCluster
from tests.support.kube.real_apiserver import real_api_server
from tests.support.kube.real_control_plane import running
from tests.support.ports import free_base_port

NODES = 2


@dataclass(frozen=True, slots=True)
class Setting:
    """The prerequisites of a cluster: a running store, ports and keys."""

    place: Place
    addresses: Addresses
    files: pki.Files


@contextlib.contextmanager
def _setting(directory: Path) -> Iterator[Setting]:
    base_port = free_base_port(1)
    with ClusterProcess(KVSTORED) as store:
        place = Place(
            directory=directory,
            base_port=base_port,
            profile={"endpoints": store.endpoints[0]},
            argument=Network.NAMESPACES,
            options={"kube-version": "1.33"},  # that of the real components
        )
        companion.plan(place)  # generates the keys
        files = pki.Files(directory / companion.DIRECTORY)
        yield Setting(place, Addresses(base_port, Network.NAMESPACES), files)


@contextlib.contextmanager
def _nodes(setting: Setting, *without: str) -> Iterator[NodesCluster]:
    """Run nodes and all components except `without`, for a running API server."""
    place = setting.place
    plan = nodes.plan(replace(place, argument=f"{NODES}:{Network.NAMESPACES}"))
    command = (*plan.command, *(f"--without={name}" for name in without))
    beside = Companions(place, [replace(plan, command=command)])
    try:
        beside.wait_until_ready()
        kubeconfig = companion.kubeconfig_of(place.directory)
        with contextlib.closing(
            NodesCluster(place.directory, kubeconfig, setting.addresses)
        ) as cluster:
            yield cluster
    finally:
        beside.end()


@contextlib.contextmanager
def around_a_real_api_server(binaries: Path, directory: Path) -> Iterator[NodesCluster]:
    """Run our components with a real kube-apiserver."""
    with _setting(directory) as setting:
        files, keys = setting.files, setting.files.directory
        flags = [
            "--authorization-mode=Node",
            "--bind-address=0.0.0.0",
            f"--advertise-address={setting.addresses.nodes(1)[0].address}",
            "--endpoint-reconciler-type=lease",
            f"--service-cluster-ip-range={setting.addresses.service_range}",
            f"--tls-cert-file={files.server}",
            f"--tls-private-key-file={files.server_key}",
            f"--client-ca-file={files.ca}",
            f"--kubelet-certificate-authority={files.ca}",
            f"--kubelet-client-certificate={keys / 'apiserver-kubelet-client.crt'}",
            f"--kubelet-client-key={keys / 'apiserver-kubelet-client.key'}",
        ]
        store = [f"--etcd-servers={setting.place.profile['endpoints']}"]
        port = companion.port_of(setting.place.base_port)
        program = binaries / "kube-apiserver"
        with (
            real_api_server(program, store, directory / "real", *flags, port=port),
            _nodes(setting) as cluster,
        ):
            yield cluster


@contextlib.contextmanager
def with_real_controllers(binaries: Path, directory: Path) -> Iterator[NodesCluster]:
    """Run our components with a real kube-controller-manager and kube-scheduler."""
    with _setting(directory) as setting:
        files, keys = setting.files, setting.files.directory
        controllers = [
            f"--service-account-private-key-file={files.signing_key}",
            f"--root-ca-file={files.ca}",
            "--use-service-account-credentials=false",
            f"--flex-volume-plugin-dir={directory / 'flex'}",
        ]
        with (
            started(setting.place, [f"kube:{Network.NAMESPACES}"]) as api,
            contextlib.ExitStack() as stack,
        ):
            api.wait_until_ready()
            nodes.plan(replace(setting.place, argument=f"{NODES}:{Network.NAMESPACES}"))
            for name, more in (("controller-manager", controllers), ("scheduler", [])):
                stack.enter_context(_real(binaries, keys, name, more))
            yield stack.enter_context(_nodes(setting, "controller-manager", "scheduler"))


def _real(
    binaries: Path, keys: Path, name: str, flags: Sequence[str]
) -> contextlib.AbstractContextManager[None]:
    command = [
        str(binaries / f"kube-{name}"),
        f"--kubeconfig={nodes.kubeconfig_of(keys, name)}",
        "--authentication-kubeconfig=",
        "--authorization-kubeconfig=",
        "--bind-address=127.0.0.1",
        "--secure-port=0",
        *flags,
    ]
    return running(keys / f"kube-{name}.log", command)
