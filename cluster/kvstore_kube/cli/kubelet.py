"""`kvstore kube kubelet`: a node whose containers are local processes."""

import asyncio
import socket
from pathlib import Path

import click

from kvstore_kube.cli.component import (
    connection,
    file_option,
    kubeconfig_option,
    run_component,
    with_informers,
)
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.informers import SharedInformers
from kvstore_kube.informer.resources import SERVICES
from kvstore_kube.kubelet.kubelet import Kubelet
from kvstore_kube.kubelet.node import NodeConfig, NodeKeeper
from kvstore_kube.kubelet.runtime.cgroups import MOUNT, control_groups
from kvstore_kube.kubelet.runtime.process_runtime import (
    ProcessRuntime,
    can_mount,
    can_mount_in_user_namespace,
)
from kvstore_kube.kubelet.sandbox.images import Images
from kvstore_kube.kubelet.sandbox.pod_certificates import PodCertificates
from kvstore_kube.kubelet.sandbox.pod_networks import PodNetworks
from kvstore_kube.kubelet.sandbox.preparation import ClusterDns, NodePreparation
from kvstore_kube.kubelet.server.server import KubeletServer, ServingFiles


@click.command(epilog="Example: `kvstore kube kubelet --node-name n1 --root-dir /tmp/n1`")
@kubeconfig_option
@click.option(
    "--node-name", default=socket.gethostname, help="Name of the node. Default: the hostname."
)
@click.option(
    "--root-dir",
    type=click.Path(file_okay=False, path_type=Path),
    required=True,
    help="Directory for the kubelet's state, pod volumes and logs.",
)
@click.option(
    "--pod-manifest-path",
    type=click.Path(file_okay=False, path_type=Path),
    default=None,
    help="Directory of static pod manifests. Default: ROOT_DIR/manifests.",
)
@click.option(
    "--cgroup-root",
    default="/",
    show_default=True,
    help="Parent cgroup (v2) for containers, used if it is writable.",
)
@click.option(
    "--images-dir",
    type=click.Path(file_okay=False, path_type=Path),
    default=None,
    help="Directory of images. Default: ROOT_DIR/images.",
)
@click.option("--address", default="127.20.1.1", show_default=True, help="IP address of the node.")
@click.option(
    "--port", default=10250, show_default=True, help="Port of the kubelet API (logs, exec)."
)
@click.option(
    "--pod-cidr",
    default="127.20.1.0/24",
    show_default=True,
    help="CIDR for pod IPs. Without privileges, it must be within 127.0.0.0/8.",
)
@click.option(
    "--pod-networks",
    is_flag=True,
    help="Give each pod its own network namespace. Requires a non-loopback --pod-cidr.",
)
@click.option(
    "--cluster-dns", default="", help="IP address of the DNS server for pods. Needs privileges."
)
@click.option(
    "--cluster-domain",
    default="cluster.local",
    show_default=True,
    help="DNS domain of the cluster.",
)
@click.option("--tls-cert-file", type=file_option, help="Server certificate for the kubelet API.")
@click.option("--tls-private-key-file", type=file_option, help="Private key for --tls-cert-file.")
@click.option(
    "--client-ca-file", type=file_option, help="CA bundle that verifies client certificates."
)
def kubelet(  # noqa: PLR0913  # one parameter per flag
    *,
    kubeconfig: Path | None,
    node_name: str,
    root_dir: Path,
    pod_manifest_path: Path | None,
    cgroup_root: str,
    images_dir: Path | None,
    address: str,
    port: int,
    pod_cidr: str,
    pod_networks: bool,
    cluster_dns: str,
    cluster_domain: str,
    tls_cert_file: Path | None,
    tls_private_key_file: Path | None,
    client_ca_file: Path | None,
) -> None:
    """Run a kubelet, which runs the pods bound to its node as local processes.

    See docs/guides/control_plane.md for how image names map to executables. A container should
    listen on its pod's IP, which it gets in an environment variable with `fieldRef: status.podIP`.
    """
    files = None
    if (
        tls_cert_file is not None
        and tls_private_key_file is not None
        and client_ca_file is not None
    ):
        files = ServingFiles(tls_cert_file, tls_private_key_file, client_ca_file)
    elif (tls_cert_file, tls_private_key_file, client_ca_file) != (None, None, None):
        raise click.UsageError(
            "--tls-cert-file, --tls-private-key-file and --client-ca-file must be used together"
        )
    root_dir.mkdir(parents=True, exist_ok=True)
    config = NodeConfig(
        name=node_name,
        address=address,
        port=port,
        directory=root_dir,
        pod_cidr=pod_cidr,
        manifests=pod_manifest_path or root_dir / "manifests",
    )

    async def work(environment: Environment, informers: SharedInformers) -> None:
        keeper = NodeKeeper(environment.api, environment.clock, config)
        node = await keeper.register()
        runtime = ProcessRuntime(root_dir, control_groups(MOUNT / cgroup_root.lstrip("/")))
        preparation = NodePreparation(
            environment.api,
            runtime,
            Images(images_dir or root_dir / "images"),
            environment.clock,
            node,
            services=informers.store(SERVICES),
            can_mount=can_mount(),
            has_user_namespaces=can_mount_in_user_namespace(),
            dns=ClusterDns(cluster_dns, cluster_domain),
            networks=PodNetworks(address) if pod_networks else None,
            certificates=PodCertificates(environment, node_name),
        )
        component = Kubelet(environment, runtime, preparation, config)
        server = KubeletServer(
            component, runtime, environment.clock, address=address, port=port, files=files
        )
        await server.start()
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(keeper.run())
                await with_informers(informers, component.run)
        finally:
            await server.stop()

    run_component(
        "kubelet",
        connection(kubeconfig),
        work,
        fields={"pods": f"spec.nodeName={node_name}"},
        host=node_name,
    )
