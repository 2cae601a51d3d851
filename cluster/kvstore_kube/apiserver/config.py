"""The configuration of an API server."""

import ssl
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from ipaddress import IPv4Network
from pathlib import Path

from kvstore_kube.apiserver.admission_config import AdmissionConfig
from kvstore_kube.apiserver.request.user import User
from kvstore_kube.kube_api import feature_gates, runtime_config
from kvstore_kube.kube_api.release import Release, ReleaseError

ISSUER = "https://kubernetes.default.svc.cluster.local"
NODE_PORTS = range(30000, 32768)
FORMER_MINOR = 33
"""The only release that kvstore 0.1 served. It ignored `--feature-gates` and `--runtime-config`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TlsFiles:
    """The PEM files of a TLS identity."""

    certificate: Path
    key: Path
    client_ca: Path | None = None
    """The CA bundle that verifies the peer's certificate."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AggregatorFiles(TlsFiles):
    """The front-proxy client certificate that this server presents to aggregated API servers."""

    names: Sequence[str] = ()
    """The common names that they accept; empty means any certificate signed by `client_ca`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Config:
    """The server's settings; `kvstore kube apiserver --help` describes them."""

    host: str = "127.0.0.1"
    advertised_host: str = ""
    """The address published in the `kubernetes` Service's endpoints; empty means `host`."""
    port: int = 6443
    endpoints: str = "127.0.0.1:2379"
    root: str = "/registry/"
    tls: TlsFiles | None = None
    tls_version_min: ssl.TLSVersion = ssl.TLSVersion.TLSv1_2
    encryption_file: Path | None = None
    reloads_encryption: bool = False
    store_ca: Path | None = None
    store_certificate: Path | None = None
    store_key: Path | None = None
    service_account_key: Path | None = None
    """The key that signs service account tokens."""
    verification_key_files: Sequence[Path] = ()
    """Additional keys that verify service account tokens."""
    token_lifetime_s_max: int = 0
    """The longest that a new service account token lasts; 0 means no limit."""
    static_tokens: Mapping[str, User] = field(default_factory=dict, repr=False)
    """The users of the static token file, by token."""
    kubelet: TlsFiles | None = None
    """The client certificate for connecting to kubelets; `client_ca` verifies theirs."""
    serves_resource_metrics: bool = False
    """Whether `metrics.k8s.io` is served from the kubelets, unless an APIService provides it."""
    aggregator: AggregatorFiles | None = None
    issuers: Sequence[str] = (ISSUER,)
    """The accepted issuers of service account tokens. New tokens use the first."""
    key_set_uri: str = ""
    """The `jwks_uri` for OIDC discovery; empty means a path under the first issuer."""
    service_range: str = "10.96.0.0/12"
    node_ports: range = NODE_PORTS
    compact_every_s: float = 300.0
    request_timeout_s: float = 60.0
    """The longest that a request may take, unless it is long-running, like a watch."""
    requests_in_flight_max: int = 400
    changes_in_flight_max: int = 200
    """Added to `requests_in_flight_max` to get the concurrency limit of all priority levels.

    If both are 0, there is no limit.
    """
    is_open: bool = False
    """Whether authentication and authorization are disabled, for tests without certificates."""
    is_minimal: bool = False
    """Whether to save work: no default roles, APIServices, flow control levels or server lease."""
    allows_all: bool = False
    """Whether every authenticated user may do everything."""
    authorizes_nodes: bool = False
    """Whether the Node authorizer replaces the binding of all kubelets to `system:node`."""
    accepts_anonymous: bool = True
    disabled_plugins: Collection[str] = ()
    """The names of disabled admission plugins."""
    enabled_plugins: Collection[str] = ()
    """The names of admission plugins to enable in addition to the default ones."""
    admission: AdmissionConfig = field(default_factory=AdmissionConfig)
    allows_privileged: bool = True
    creates_accounts: bool = True
    """Whether the ServiceAccount plugin gives each namespace the account `default` at once."""
    minor: int | None = None
    """The release to serve. None means that of the stored cluster, or the default for a new one."""
    feature_gates: Mapping[str, bool] = field(default_factory=dict)
    runtime_config: Mapping[str, bool] = field(default_factory=dict)
    tolerates_former_settings: bool = False
    """Whether gates and APIs that 1.33 knows are ignored, not refused, if they cannot be set."""
    warnings: Sequence[str] = ()
    """Warnings about settings that are ignored, for the log and for clients."""

    def release(self, minor: int) -> Release:
        """Return release 1.`minor` as it is configured.

        Raises:
            ReleaseError: it cannot be served with the configured gates and APIs.
        """
        gates, apis = self._settings(minor)
        chosen = Release(minor, feature_gates.overrides(minor, gates))
        return runtime_config.configured(chosen, apis)

    def _settings(self, minor: int) -> tuple[Mapping[str, bool], Mapping[str, bool]]:
        """Return the feature gates and the APIs, without those that are ignored."""
        if not self.tolerates_former_settings:
            return self.feature_gates, self.runtime_config
        check_apis = partial(runtime_config.configured, Release(minor))
        return (
            _usable(
                self.feature_gates, partial(feature_gates.overrides, minor), feature_gates.is_known
            ),
            _usable(self.runtime_config, check_apis, runtime_config.has_known_group),
        )

    def all_warnings(self, chosen: Release) -> list[str]:
        """Return a warning for each setting that does less than it does in kube-apiserver."""
        gates, apis = self._settings(chosen.minor)
        ignored = ",".join(
            f"{name}={str(is_on).lower()}"
            for name, is_on in {**self.feature_gates, **self.runtime_config}.items()
            if name not in gates and name not in apis
        )
        why = f"kvstore IGNORES these settings, which it cannot apply to Kubernetes {chosen}"
        return [
            *self.warnings,
            *(
                f"kvstore ignores the configuration of the admission plugin {name}, which gives NO"
                " PROTECTION"
                for name in self.admission.ignored
            ),
            *([f"{why}: {ignored}"] if ignored else []),
            *feature_gates.warnings(chosen),
            *runtime_config.warnings(chosen, apis),
        ]

    def problems(self) -> list[str]:
        """Return an error message for each invalid setting."""
        found = []
        if not self.root.startswith("/") or not self.root.endswith("/"):
            found.append(f"the key prefix must begin and end with a slash: {self.root!r}")
        if self.tls is None and not self.is_open:
            found.append("authentication requires TLS: specify certificates, or --insecure")
        if (self.store_certificate is None) != (self.store_key is None):
            found.append("the etcd client certificate and key must be specified together")
        if self.kubelet is not None and self.kubelet.client_ca is None:
            found.append("the kubelet client certificate requires a CA bundle for kubelets")
        if self.aggregator is not None and self.aggregator.client_ca is None:
            found.append("the proxy client certificate requires a request header CA bundle")
        if self.request_timeout_s <= 0:
            found.append("the request timeout must be positive")
        if self.token_lifetime_s_max < 0:
            found.append("the longest lifetime of tokens must not be negative")
        if self.key_set_uri and not self.key_set_uri.startswith("https://"):
            found.append(f"the JWKS URI must use https: {self.key_set_uri!r}")
        try:
            IPv4Network(self.service_range)
        except ValueError as error:
            found.append(f"the service IP range must be an IPv4 CIDR such as 10.96.0.0/12: {error}")
        return found + self._release_problems()

    def _release_problems(self) -> list[str]:
        try:
            if self.minor is not None:  # otherwise only the store knows the release
                self.release(self.minor)
        except ReleaseError as error:
            return [str(error)]
        return []


def _usable(
    wanted: Mapping[str, bool],
    check: Callable[[Mapping[str, bool]], object],
    is_known: Callable[[str, int], bool],
) -> Mapping[str, bool]:
    """Return `wanted` without the settings of 1.33 that make `check` raise a ReleaseError."""

    def passes(settings: Mapping[str, bool]) -> bool:
        try:
            check(settings)
        except ReleaseError:
            return False
        return True

    if passes(wanted):
        return wanted
    kept: dict[str, bool] = {}
    # One at a time, and again from the start, since a setting may depend on a later one.
    while more := next(
        (name for name in wanted if name not in kept and passes(kept | {name: wanted[name]})), None
    ):
        kept[more] = wanted[more]
    return {
        name: on for name, on in wanted.items() if name in kept or not is_known(name, FORMER_MINOR)
    }
