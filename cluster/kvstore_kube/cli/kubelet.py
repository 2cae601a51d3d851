"""`kvstore kube kubelet`: runs the pods of one node."""

import asyncio
import logging
import socket
from pathlib import Path

import click

from kvstore.base.platforms import require_linux
from kvstore_kube.cli.component import connection, kubeconfig_option, run_component, with_informers
from kvstore_kube.cli.node_network import enter_node, node_network_option
from kvstore_kube.cli.path_types import DIRECTORY, FILE
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.informers import SharedInformers
from kvstore_kube.informer.resources import SERVICES
from kvstore_kube.kubelet.kubelet import Kubelet
from kvstore_kube.kubelet.node import NodeConfig, NodeKeeper
from kvstore_kube.kubelet.oci.pulls import Pulls
from kvstore_kube.kubelet.oci.store import ImageStore
from kvstore_kube.kubelet.runtime.cgroups import MOUNT, control_groups
from kvstore_kube.kubelet.runtime.process_runtime import can_mount, can_mount_in_user_namespace
from kvstore_kube.kubelet.runtime.runc_runtime import RuncRuntime, why_unavailable
from kvstore_kube.kubelet.sandbox.images import Images
from kvstore_kube.kubelet.sandbox.node_files import NodeFiles
from kvstore_kube.kubelet.sandbox.pod_certificates import PodCertificates
from kvstore_kube.kubelet.sandbox.pod_networks import PodNetworks
from kvstore_kube.kubelet.sandbox.preparation import ClusterDns, NodePreparation
from kvstore_kube.kubelet.server.server import WITHOUT_TLS, KubeletServer, ServingFiles

logger = logging.getLogger(__name__)


@click.command(epilog="Example: `kvstore kube kubelet --node-name n1 --root-dir /tmp/n1`")
@kubeconfig_option
@click.option(
    "--node-name", default=socket.gethostname, help="Name of the node. Default: the hostname."
)
@click.option(
    "--root-dir",
    type=DIRECTORY,
    required=True,
    help="Directory for the kubelet's state, pod volumes and logs.",
)
@click.option(
    "--pod-manifest-path",
    type=DIRECTORY,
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
    type=DIRECTORY,
    default=None,
    help="Directory of images. Default: ROOT_DIR/images.",
)
@click.option(
    "--no-process-pods",
    is_flag=True,
    help="Run only OCI images, and never this machine's programs.",
)
@click.option(
    "--registries",
    default="",
    envvar="KVSTORE_REGISTRIES",
    show_envvar=True,
    help="Comma-separated registries (HOST or HOST:PORT) to pull from. Default: any.",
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
@node_network_option
@click.option(
    "--host-root",
    type=DIRECTORY,
    help="Directory that is `/` for hostPath and local volumes; it is created if missing. "
    "Default: the machine's `/`.",
)
@click.option(
    "--share",
    "shared",
    type=click.Path(path_type=Path),
    multiple=True,
    help="With --host-root: a path that stays the machine's. Repeatable.",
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
@click.option("--tls-cert-file", type=FILE, help="Server certificate for the kubelet API.")
@click.option("--tls-private-key-file", type=FILE, help="Private key for --tls-cert-file.")
@click.option("--client-ca-file", type=FILE, help="CA bundle that verifies client certificates.")
@click.option(
    "--anonymous-auth",
    is_flag=True,
    help="Without TLS: serve logs and exec to anyone who can connect.",
)
def kubelet(  # noqa: PLR0913  # one parameter per flag
    *,
    kubeconfig: Path | None,
    node_name: str,
    root_dir: Path,
    pod_manifest_path: Path | None,
    cgroup_root: str,
    images_dir: Path | None,
    no_process_pods: bool,
    registries: str,
    address: str,
    port: int,
    pod_cidr: str,
    pod_networks: bool,
    node_network: Path | None,
    host_root: Path | None,
    shared: tuple[Path, ...],
    cluster_dns: str,
    cluster_domain: str,
    tls_cert_file: Path | None,
    tls_private_key_file: Path | None,
    client_ca_file: Path | None,
    anonymous_auth: bool,
) -> None:
    """Run a kubelet, which runs the pods bound to its node.

    OCI images run in runc, and a few image names mean this machine's programs; see
    docs/guides/containers.md.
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
    if anonymous_auth and files is not None:
        raise click.UsageError("--anonymous-auth cannot be used with --tls-cert-file")
    if shared and host_root is None:
        raise click.UsageError("--share requires --host-root")
    require_linux("running pods", click.ClickException)
    why_no_runc = why_unavailable()
    if no_process_pods and why_no_runc:
        raise click.ClickException(f"--no-process-pods: cannot run OCI images ({why_no_runc})")
    on_machine = enter_node(node_network, node_name)
    images = images_dir or root_dir / "images"
    root_dir.mkdir(parents=True, exist_ok=True)
    node_files = NodeFiles(host_root, node_name, shared) if host_root else None
    config = NodeConfig(
        name=node_name,
        address=address,
        port=port,
        directory=root_dir,
        pod_cidr=pod_cidr,
        manifests=pod_manifest_path or root_dir / "manifests",
        runtime="process://1" if why_no_runc else "runc://1",
        has_own_network=node_network is not None,
    )

    async def work(environment: Environment, informers: SharedInformers) -> None:
        keeper = NodeKeeper(environment.api, environment.clock, config)
        node = await keeper.register()
        parent = cgroup_root.strip("/")
        runtime = RuncRuntime(root_dir, control_groups(MOUNT / parent), parent and f"/{parent}")
        pulls = Pulls(
            environment, ImageStore(images), registries.replace(",", " ").split(), on_machine
        )
        preparation = NodePreparation(
            environment.api,
            runtime,
            Images(images, are_allowed=not no_process_pods, why_no_others=why_no_runc),
            environment.clock,
            node,
            services=informers.store(SERVICES),
            can_mount=can_mount(),
            has_user_namespaces=can_mount_in_user_namespace(),
            dns=ClusterDns(cluster_dns, cluster_domain),
            networks=PodNetworks(address, on_machine) if pod_networks else None,
            certificates=PodCertificates(environment, node_name),
            pulls=None if why_no_runc else pulls,
            node_files=node_files,
        )
        component = Kubelet(environment, runtime, preparation, config)
        server = KubeletServer(
            component,
            runtime,
            environment.clock,
            api=environment.api,
            node=node_name,
            address=address,
            port=port,
            files=files,
            allows_anonymous=anonymous_auth,
        )
        await server.start()
        if anonymous_auth:
            logger.warning("anyone who reaches %s:%d can run commands in pods", address, port)
        elif files is None:
            logger.warning(WITHOUT_TLS)
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(keeper.run())
                tasks.create_task(pulls.run())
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
