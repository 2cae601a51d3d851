"""`kvstore kube controller-manager`: all controllers in one process."""

from functools import partial
from ipaddress import IPv4Network
from pathlib import Path

import click

from kvstore_kube.cli.component import (
    connection,
    kubeconfig_option,
    run_component,
    while_leading,
    with_informers,
)
from kvstore_kube.cli.path_types import DIRECTORY, FILE
from kvstore_kube.controllers.catalogue import CONTROLLERS, Setting, UnknownControllers, selected
from kvstore_kube.controllers.identity.certificate_authority import CertificateAuthority, InvalidCa
from kvstore_kube.informer.controller import run_controllers
from kvstore_kube.informer.discovery import discover
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.http_api import HttpApi
from kvstore_kube.informer.informers import SharedInformers


@click.command(epilog="Example: `kvstore kube controller-manager --controllers '*,-job'`")
@kubeconfig_option
@click.option(
    "--controllers",
    default="*",
    show_default=True,
    help="Comma-separated controllers to run: `*` enables all, `-name` disables one.",
)
@click.option(
    "--hostpath-provisioner-directory",
    type=DIRECTORY,
    help="Directory for kubernetes.io/host-path volumes. Without it, none are provisioned.",
)
@click.option(
    "--cluster-signing-cert-file",
    type=FILE,
    help="CA certificate for signing approved CSRs. Without it, none are signed.",
)
@click.option(
    "--cluster-signing-key-file",
    type=FILE,
    help="Private key for --cluster-signing-cert-file.",
)
@click.option(
    "--load-balancer-range",
    type=IPv4Network,
    metavar="CIDR",
    help="Addresses for Services of type LoadBalancer. Without it, they stay pending.",
)
@click.option(
    "--leader-elect/--no-leader-elect",
    default=True,
    show_default=True,
    help="Run only while holding the leader lease.",
)
def controller_manager(  # noqa: PLR0913  # one parameter per flag
    *,
    kubeconfig: Path | None,
    controllers: str,
    hostpath_provisioner_directory: Path | None,
    cluster_signing_cert_file: Path | None,
    cluster_signing_key_file: Path | None,
    load_balancer_range: IPv4Network | None,
    leader_elect: bool,
) -> None:
    """Run the built-in controllers, which reconcile actual state with desired state."""
    try:
        names = selected(controllers)
    except UnknownControllers as error:
        raise click.UsageError(str(error)) from error

    ca = _signing_ca(cluster_signing_cert_file, cluster_signing_key_file)
    where = connection(kubeconfig)

    async def work(environment: Environment, informers: SharedInformers) -> None:
        assert isinstance(environment.api, HttpApi), "the component's own client"
        setting = Setting(
            partial(discover, environment.api),
            environment.api.raw,
            where.certificate_authority,
            str(hostpath_provisioner_directory or ""),
            ca,
            load_balancer_range,
        )

        async def controlling() -> None:
            made = [CONTROLLERS[name](environment, setting) for name in names]
            await with_informers(informers, partial(run_controllers, made))

        await while_leading(
            environment, "kube-controller-manager", controlling, elects=leader_elect
        )

    run_component("kube-controller-manager", where, work)


def _signing_ca(certificate: Path | None, key: Path | None) -> CertificateAuthority | None:
    if certificate is None and key is None:
        return None
    if certificate is None or key is None:
        raise click.UsageError(
            "--cluster-signing-cert-file and --cluster-signing-key-file must be used together"
        )
    try:
        return CertificateAuthority(certificate.read_bytes(), key.read_bytes())
    except (InvalidCa, OSError) as error:
        raise click.ClickException(f"{certificate}, {key}: {error}") from error
