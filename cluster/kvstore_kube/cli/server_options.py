"""The options that the API server's two command lines share, and the settings that they make."""

import re
import ssl
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any

import click

from kvstore_kube.apiserver import admission_config
from kvstore_kube.apiserver.authentication import token_file
from kvstore_kube.apiserver.config import ISSUER, NODE_PORTS, AggregatorFiles, TlsFiles
from kvstore_kube.apiserver.config_files import InvalidFile
from kvstore_kube.cli import release_options
from kvstore_kube.cli.kube_apiserver_names import ALWAYS_ON, NEVER_ON, OPTIONAL, PLUGINS
from kvstore_kube.cli.path_types import FILE
from kvstore_kube.kube_api.times import duration_s

SWITCH: dict[str, Any] = {"is_flag": False, "flag_value": "true", "type": click.BOOL}
_DEFAULT_TIMEOUT_S = 60
"""Also for `--request-timeout=0`, which kube-apiserver accepts."""
_TLS_VERSIONS = {
    **dict.fromkeys(("", "VersionTLS10", "VersionTLS11", "VersionTLS12"), ssl.TLSVersion.TLSv1_2),
    "VersionTLS13": ssl.TLSVersion.TLSv1_3,
}
_PORTS = range(1, 1 << 16)


def listed(values: Iterable[str]) -> list[str]:
    """Return the values of a flag that may be repeated and comma-separated."""
    return [name for value in values for name in value.split(",") if name]


def plugin_names(_: click.Context, flag: click.Parameter, values: Iterable[str]) -> frozenset[str]:
    """Convert the values of an option that lists admission plugins."""
    names = listed(values)
    for name in names:
        if name not in PLUGINS | OPTIONAL | ALWAYS_ON | NEVER_ON:
            raise click.UsageError(f'{flag.opts[0].removeprefix("--")} plugin "{name}" is unknown')
    return frozenset(names)


def _tls_version(text: str) -> ssl.TLSVersion:
    if text not in _TLS_VERSIONS:
        raise click.UsageError(f'--tls-min-version: "{text}" is not VersionTLS12 or VersionTLS13')
    return _TLS_VERSIONS[text]


def _node_ports(text: str) -> range:
    """Parse `FIRST-LAST`, `FIRST+MORE` or a single port."""
    if not text:
        return NODE_PORTS
    if found := re.fullmatch(r"(\d+)(?:-(\d+)|\+(\d+))?", text.strip()):
        first = int(found[1])
        last = int(found[2]) if found[2] else first + int(found[3] or 0)
        if first <= last < _PORTS.stop and last in _PORTS:
            return range(max(first, _PORTS.start), last + 1)
    raise click.UsageError(f'--service-node-port-range: "{text}" is not a range like 30000-32767')


_OPTIONS = (
    click.option(
        "--etcd-prefix", default="/registry", show_default=True, help="Prefix of all keys in etcd."
    ),
    click.option(
        "--etcd-cafile", type=FILE, help="CA bundle that verifies etcd's server certificates."
    ),
    click.option("--etcd-certfile", type=FILE, help="Client certificate for connecting to etcd."),
    click.option("--etcd-keyfile", type=FILE, help="Private key for --etcd-certfile."),
    click.option("--tls-private-key-file", type=FILE, help="Private key for --tls-cert-file."),
    click.option(
        "--client-ca-file",
        type=FILE,
        help="CA bundle that verifies client certificates; the CN is the user name.",
    ),
    click.option(
        "--service-account-issuer",
        multiple=True,
        default=(ISSUER,),
        show_default=True,
        help="Issuer of service account tokens. If repeated, the first issues; all are accepted.",
    ),
    click.option(
        "--service-account-jwks-uri",
        default="",
        help="JWKS URL to publish in the OIDC discovery document.",
    ),
    click.option(
        "--token-auth-file", type=FILE, help='CSV file of static tokens: token,user,uid,"groups".'
    ),
    click.option(
        "--kubelet-certificate-authority",
        type=FILE,
        help="CA bundle that verifies kubelet certificates.",
    ),
    click.option(
        "--kubelet-client-certificate",
        type=FILE,
        help="Client certificate for connecting to kubelets.",
    ),
    click.option(
        "--kubelet-client-key", type=FILE, help="Private key for --kubelet-client-certificate."
    ),
    click.option(
        "--proxy-client-cert-file",
        type=FILE,
        help="Front-proxy client certificate for connecting to aggregated API servers.",
    ),
    click.option(
        "--proxy-client-key-file", type=FILE, help="Private key for --proxy-client-cert-file."
    ),
    click.option(
        "--requestheader-client-ca-file",
        type=FILE,
        help="CA bundle that verifies the front proxy's client certificate.",
    ),
    click.option(
        "--max-requests-inflight",
        type=click.IntRange(min=0),
        default=400,
        show_default=True,
        help="Concurrency limit, shared by the API Priority and Fairness levels.",
    ),
    click.option(
        "--max-mutating-requests-inflight",
        type=click.IntRange(min=0),
        default=200,
        show_default=True,
        help="Added to --max-requests-inflight. If both are 0, there is no limit.",
    ),
    click.option(
        "--request-timeout",
        type=duration_s,
        metavar="DURATION",
        default=f"{_DEFAULT_TIMEOUT_S}s",
        show_default=True,
        help="Longest that a request may take. Watches, logs, exec and proxies are exempt.",
    ),
    click.option(
        "--enable-admission-plugins",
        multiple=True,
        callback=plugin_names,
        help="Comma-separated admission plugins to enable in addition to the default ones:"
        f" {', '.join(sorted(OPTIONAL))}.",
    ),
    # These two are no click.Path, since an empty value means none.
    click.option(
        "--admission-control-config-file",
        metavar="FILE",
        help="AdmissionConfiguration with the defaults and exemptions of PodSecurity.",
    ),
    click.option(
        "--encryption-provider-config",
        metavar="FILE",
        help="EncryptionConfiguration with the keys that encrypt objects in the store.",
    ),
    click.option(
        "--encryption-provider-config-automatic-reload",
        help="Follow changes of that file without a restart.",
        **SWITCH,
    ),
    click.option(
        "--allow-privileged",
        help="Allow privileged containers. Default: true. (Upstream defaults to false.)",
        **SWITCH,
    ),
    click.option("--tls-min-version", help="VersionTLS12, the default, or VersionTLS13."),
    click.option(
        "--service-account-max-token-expiration",
        type=duration_s,
        metavar="DURATION",
        help="Longest that a new service account token lasts. Default: no limit.",
    ),
    click.option(
        "--service-node-port-range",
        metavar="FIRST-LAST",
        help=f"Node ports of Services. Default: {NODE_PORTS[0]}-{NODE_PORTS[-1]}.",
    ),
)


def options(command: Callable[..., None]) -> Callable[..., None]:
    """Add the options to a command."""
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


def serving_files(flags: Mapping[str, Any]) -> TlsFiles | None:
    """Return the serving certificate, if the flags name one."""
    certificate, key = flags["tls_cert_file"], flags["tls_private_key_file"]
    if (certificate is None) != (key is None):
        raise click.UsageError("--tls-cert-file and --tls-private-key-file must be used together")
    if certificate is None:
        return None
    return TlsFiles(certificate=certificate, key=key, client_ca=flags["client_ca_file"])


def settings(flags: Mapping[str, Any]) -> dict[str, Any]:
    """Return the arguments of `Config` that both command lines set; warn of plugins that we lack.

    Raises:
        click.UsageError: a value or a file is malformed.
    """
    for name in sorted(flags["enable_admission_plugins"] & NEVER_ON):
        # Not an error, since command lines that were written for kube-apiserver must start.
        click.echo(
            f"WARNING: the admission plugin {name} is not implemented. This server does NOT"
            " reject or change the requests that the plugin would.",
            err=True,
        )
    encryption_file = flags["encryption_provider_config"]
    return {
        "store_ca": flags["etcd_cafile"],
        "store_certificate": flags["etcd_certfile"],
        "store_key": flags["etcd_keyfile"],
        "issuers": flags["service_account_issuer"],
        "key_set_uri": flags["service_account_jwks_uri"],
        "token_lifetime_s_max": int(flags["service_account_max_token_expiration"] or 0),
        "service_range": flags["service_cluster_ip_range"],
        "node_ports": _node_ports(flags["service_node_port_range"] or ""),
        "requests_in_flight_max": flags["max_requests_inflight"],
        "changes_in_flight_max": flags["max_mutating_requests_inflight"],
        "request_timeout_s": flags["request_timeout"] or _DEFAULT_TIMEOUT_S,
        "enabled_plugins": flags["enable_admission_plugins"],
        "allows_privileged": flags["allow_privileged"] is not False,
        "tls_version_min": _tls_version(flags["tls_min_version"] or ""),
        "encryption_file": Path(encryption_file) if encryption_file else None,
        "reloads_encryption": bool(flags["encryption_provider_config_automatic_reload"]),
        **dict(_from_files(flags)),
        **release_options.settings(flags),
    }


def _from_files(flags: Mapping[str, Any]) -> Iterable[tuple[str, object]]:
    if file := flags["token_auth_file"]:
        try:
            yield "static_tokens", token_file.read(file)
        except ValueError as error:
            raise click.UsageError(f"--token-auth-file: {error}") from None
    if file := flags["admission_control_config_file"]:
        try:
            yield "admission", admission_config.read(Path(file))
        except (InvalidFile, OSError) as error:
            raise click.UsageError(f"--admission-control-config-file: {file}: {error}") from None
    if flags["kubelet_client_certificate"] and flags["kubelet_client_key"]:
        kubelet = TlsFiles(
            certificate=flags["kubelet_client_certificate"],
            key=flags["kubelet_client_key"],
            client_ca=flags["kubelet_certificate_authority"],
        )
        yield "kubelet", kubelet
    if flags["proxy_client_cert_file"] and flags["proxy_client_key_file"]:
        aggregator = AggregatorFiles(
            certificate=flags["proxy_client_cert_file"],
            key=flags["proxy_client_key_file"],
            client_ca=flags["requestheader_client_ca_file"],
            names=listed(flags.get("requestheader_allowed_names", ())),
        )
        yield "aggregator", aggregator
