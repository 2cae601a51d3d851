"""The add-on for `kvstore local up --kube`: an API server and an admin kubeconfig."""

import shlex
import sys
from pathlib import Path

import click

from kvstore.local.companion import Place, Plan
from kvstore_kube.kube_api import release
from kvstore_kube.launcher import kubeconfig, pki, rootless
from kvstore_kube.launcher.addresses import Addresses, Network

HOST = "127.0.0.1"
PORT_DEFAULT = 6443
STORE_PORT_DEFAULT = 2379
PORT_OFFSET = 5
"""The API server's port is the base port plus this, unless the base port is the default one."""
_NAMES = (
    HOST,
    "localhost",
    "::1",
    "kubernetes",
    "kubernetes.default",
    "kubernetes.default.svc",
    "kubernetes.default.svc.cluster.local",
)
_TLS = {"cacert": "--etcd-cafile", "cert": "--etcd-certfile", "key": "--etcd-keyfile"}
_FOR_NODES = (
    "--authorization-mode=Node,RBAC",
    "--enable-admission-plugins=NodeRestriction",
    "--resource-metrics",
)
CONTEXT = "kvstore"
DIRECTORY = "kube"
KUBECONFIG = "kubeconfig"


def names(addresses: Addresses) -> tuple[str, ...]:
    """Return the subject alternative names of the API server's certificate."""
    return (*_NAMES, addresses.api_service)


def port_of(base_port: int) -> int:
    """Return the API server's port for a cluster's base port."""
    return PORT_DEFAULT if base_port == STORE_PORT_DEFAULT else base_port + PORT_OFFSET


def kubeconfig_of(directory: Path) -> Path:
    """Return the path of the admin kubeconfig of the cluster in `directory`."""
    return directory / DIRECTORY / KUBECONFIG


def namespaces_of(place: Place, addresses: Addresses) -> tuple[str, ...]:
    """Return the prefix for the commands of the API server and the nodes."""
    port = port_of(place.base_port)
    return rootless.prefix(place.directory / DIRECTORY, port, has_networks=addresses.has_networks)


def plan(place: Place) -> Plan:
    """Create the keys and the kubeconfig, and return the plan for starting the API server.

    Raises:
        click.ClickException: the release is not supported, or the user cannot have that network.
    """
    port = port_of(place.base_port)
    version = place.options.get("kube-version")
    try:
        minor = release.minor_of(version) if version else None
    except release.ReleaseError as error:
        raise click.ClickException(f"--kube-version: {error}") from None
    addresses = Addresses(place.base_port, Network(place.argument or Network.LOOPBACK))
    if place.options.get("kube-nodes"):  # first: the certificate depends on the network
        rootless.choose(
            place.directory / DIRECTORY,
            has_networks=addresses.has_networks,
            has_process_pods=place.options.get("process-pods") != "no",
        )
    files, ca = pki.ensure(place.directory / DIRECTORY, names(addresses))
    path = kubeconfig_of(place.directory)
    if not path.exists():
        access = kubeconfig.Access(
            name=CONTEXT,
            server=f"https://{HOST}:{port}",
            ca=ca.pair.certificate,
            client=ca.user("kubernetes-admin", ["system:masters"], key=pki.rsa_key()),
        )
        kubeconfig.write(path, access.document())
    for_kubelets = pki.keep(
        place.directory / DIRECTORY / "apiserver-kubelet-client",
        lambda: ca.user("kube-apiserver-kubelet-client", ["system:masters"]),
    )
    # A separate CA, because aggregated API servers trust the identity headers of any client that it
    # has signed.
    front = pki.keep(
        place.directory / DIRECTORY / "front-proxy-ca",
        lambda: pki.Authority.make("front-proxy-ca").pair,
    )
    for_servers = pki.keep(
        place.directory / DIRECTORY / "front-proxy-client",
        lambda: pki.Authority(front.pair).user("front-proxy-client"),
    )
    return Plan(
        name=f"kube:{place.argument}" if place.argument else "kube",
        command=(
            *namespaces_of(place, addresses),
            sys.executable,
            "-P",  # do not import modules from the working directory
            "-m",
            "kvstore_kube.cli.apiserver",
            f"--endpoints={place.profile['endpoints']}",
            *(
                f"{flag}={place.profile[name]}"
                for name, flag in _TLS.items()
                if name in place.profile
            ),
            f"--host={HOST}",
            f"--port={port}",
            f"--tls-cert-file={files.server}",
            f"--tls-private-key-file={files.server_key}",
            f"--client-ca-file={files.ca}",
            f"--kubelet-certificate-authority={files.ca}",
            f"--kubelet-client-certificate={for_kubelets.certificate}",
            f"--kubelet-client-key={for_kubelets.key}",
            f"--proxy-client-cert-file={for_servers.certificate}",
            f"--proxy-client-key-file={for_servers.key}",
            f"--requestheader-client-ca-file={front.certificate}",
            f"--service-account-key-file={files.signing_key}",
            f"--service-cluster-ip-range={addresses.service_range}",
            *(_FOR_NODES if place.options.get("kube-nodes") else ()),
            *([f"--emulated-version=1.{minor}"] if minor else []),
        ),
        log_file=log_files(place)["kube"],
        announcement=(
            f"kubeconfig: {path}",
            f"  export KUBECONFIG={shlex.quote(str(path))}",
            "  kubectl get namespaces",
        ),
    )


def log_files(place: Place) -> dict[str, Path]:
    """Return the API server's log, under the add-on's name."""
    return {"kube": place.directory / DIRECTORY / "apiserver.log"}
