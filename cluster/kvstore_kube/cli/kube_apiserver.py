"""A stand-in for the kube-apiserver binary: our API server with upstream's command line.

`kvstore kube assets` writes a script that envtest starts instead of the real binary. Existing
scripts refer to this module by name, so it must not be moved.
"""

import sys
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

import click

from kvstore_kube.apiserver.config import FORMER_MINOR, Config, TlsFiles
from kvstore_kube.cli import addition_options, release_options, server_options
from kvstore_kube.cli.apiserver import serve
from kvstore_kube.cli.kube_apiserver_names import ALWAYS_ON, PROTECTIONS, WITHOUT_EFFECT
from kvstore_kube.cli.path_types import DIRECTORY, FILE
from kvstore_kube.cli.server_options import SWITCH, listed

CERTIFICATE_STEM = "apiserver"
"""`--cert-dir` holds `apiserver.crt` and `apiserver.key`."""
_ALWAYS_ALLOW = "AlwaysAllow"
_MODES = {"RBAC", "Node", _ALWAYS_ALLOW}


@click.command(
    epilog="All other flags of kube-apiserver are accepted and ignored.",
    context_settings={"token_normalize_func": lambda name: name.replace("_", "-")},
)
@click.option(
    "--etcd-servers",
    multiple=True,
    required=True,
    help="Comma-separated kvstore or etcd endpoints.",
)
@click.option(
    "--bind-address",
    default="127.0.0.1",
    show_default=True,
    help="Address to listen on. (Upstream defaults to all interfaces.)",
)
@click.option(
    "--secure-port",
    type=click.IntRange(1, 65535),
    default=6443,
    show_default=True,
    help="HTTPS port.",
)
@click.option(
    "--advertise-address",
    help="Endpoint address of the `kubernetes` Service. Default: --bind-address.",
)
@click.option(
    "--cert-dir",
    type=DIRECTORY,
    default=Path("/var/run/kubernetes"),
    show_default=True,
    help="Directory for apiserver.crt and apiserver.key, which are generated if missing.",
)
@click.option("--tls-cert-file", type=FILE, help="Server certificate; overrides --cert-dir.")
@click.option(
    "--anonymous-auth",
    default=True,
    help="Accept requests without credentials as system:anonymous.",
    **SWITCH,
)
@click.option(
    "--authorization-mode",
    multiple=True,
    default=("RBAC",),
    show_default=True,
    help="Comma-separated authorizers: Node, RBAC, AlwaysAllow. RBAC is always on.",
)
@click.option(
    "--service-account-signing-key-file",
    type=FILE,
    help="Private key that signs service account tokens.",
)
@click.option(
    "--service-account-key-file",
    type=FILE,
    multiple=True,
    help="Keys or certificates that verify service account tokens. Repeatable.",
)
@click.option(
    "--service-cluster-ip-range",
    default="10.0.0.0/24",
    show_default=True,
    help="IPv4 CIDR from which services get their cluster IPs.",
)
@click.option(
    "--disable-admission-plugins",
    multiple=True,
    callback=server_options.plugin_names,
    help="Comma-separated admission plugins to disable.",
)
@click.option(
    "--default-service-accounts",
    default=True,
    help="Create the ServiceAccount `default` with each namespace. (Upstream leaves that to a"
    " controller, as false does.)",
    **SWITCH,
)
@click.option(
    "--requestheader-allowed-names",
    multiple=True,
    help="Common names allowed in the front proxy's client certificate.",
)
@server_options.options
@release_options.options(accepts_former=True)
@addition_options.options(reads_environment=True)
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=release_options.print_version,
    help="Show the version and exit.",
)
@click.option("-v", "--v", is_flag=False, flag_value="0", hidden=True)
def kube_apiserver(**flags: Any) -> None:
    """Run kvstore's Kubernetes API server with kube-apiserver's flags, until SIGINT or SIGTERM."""
    if unused := list(_without_effect(flags)):
        click.echo(f"ignoring unsupported flags: {' '.join(unused)}", err=True)
    serve(_config(flags), addition_options.additions(flags))


for _name in WITHOUT_EFFECT:
    kube_apiserver.params.append(
        click.Option([f"--{_name}"], is_flag=False, flag_value="", hidden=True)
    )


def main() -> None:
    """Run the command, reporting usage errors in kube-apiserver's format."""
    try:
        sys.exit(kube_apiserver.main(prog_name="kube-apiserver", standalone_mode=False))
    except click.NoSuchOption as error:
        sys.exit(f"Error: unknown flag: {error.option_name}")
    except click.ClickException as error:
        sys.exit(f"Error: {error.format_message()}")


def _without_effect(flags: Mapping[str, Any]) -> Iterable[str]:
    for name in sorted(WITHOUT_EFFECT):
        if flags[name.replace("-", "_")] is not None:
            yield f"--{name}"
    for name in sorted(flags["disable_admission_plugins"]):
        if name in ALWAYS_ON:
            yield f"--disable-admission-plugins={name}"


def _warnings(flags: Mapping[str, Any]) -> Iterable[str]:
    for flag in _without_effect(flags):
        if flag in PROTECTIONS:
            yield f"kvstore ignores {flag}, which gives NO PROTECTION: {PROTECTIONS[flag]}"
    if (minor := flags["emulated_version"] or FORMER_MINOR) < FORMER_MINOR:
        yield f"kvstore does NOT EMULATE Kubernetes 1.{minor}, and serves 1.{FORMER_MINOR}"


def _config(flags: Mapping[str, Any]) -> Config:
    """Return the configuration that the flags describe.

    Raises:
        click.UsageError: the flags conflict, or require an unsupported feature.
    """
    modes = listed(flags["authorization_mode"])
    if others := [mode for mode in modes if mode not in _MODES]:
        raise click.UsageError(
            f"--authorization-mode: {', '.join(others)} is not supported; "
            f"use {' or '.join(sorted(_MODES))}"
        )
    return Config(
        host=flags["bind_address"],
        port=flags["secure_port"],
        advertised_host=_advertised_host(flags),
        endpoints=",".join(listed(flags["etcd_servers"])),
        root=f"/{flags['etcd_prefix'].strip('/')}/",
        tls=_serving_files(flags),
        service_account_key=flags["service_account_signing_key_file"],
        verification_key_files=flags["service_account_key_file"],
        allows_all=_ALWAYS_ALLOW in modes,
        authorizes_nodes="Node" in modes,
        accepts_anonymous=flags["anonymous_auth"],
        **server_options.settings(flags),
        warnings=list(_warnings(flags)),
        # A command line that names a later release was not written for kvstore 0.1.
        tolerates_former_settings=(flags["emulated_version"] or 0) <= FORMER_MINOR,
        disabled_plugins=flags["disable_admission_plugins"],
        creates_accounts=flags["default_service_accounts"],
    )


def _advertised_host(flags: Mapping[str, Any]) -> str:
    """Return the address to advertise to clients; a wildcard address becomes loopback."""
    host = flags["advertise_address"] or flags["bind_address"]
    return "127.0.0.1" if host in ("0.0.0.0", "::") else str(host)  # noqa: S104 - nothing listens


def _serving_files(flags: Mapping[str, Any]) -> TlsFiles:
    """Return the serving certificate; generate a self-signed one if none is given."""
    if given := server_options.serving_files(flags):
        return given
    stem: Path = flags["cert_dir"] / CERTIFICATE_STEM
    certificate, key = stem.with_suffix(".crt"), stem.with_suffix(".key")
    if not (certificate.exists() and key.exists()):
        _make_certificate(stem, ["localhost", "127.0.0.1", _advertised_host(flags)])
    return TlsFiles(certificate=certificate, key=key, client_ca=flags["client_ca_file"])


def _make_certificate(stem: Path, hosts: Sequence[str]) -> None:
    from kvstore_kube.launcher import pki

    try:
        stem.parent.mkdir(parents=True, exist_ok=True)
        pki.keep(stem, lambda: pki.self_signed(hosts))
    except OSError as error:
        raise click.UsageError(f"--cert-dir={stem.parent}: {error.strerror}") from None


if __name__ == "__main__":
    main()
