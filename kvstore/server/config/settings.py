"""The configuration of one member: a frozen tree, built once from flags over variables.

Below `server/` nobody reads flags or the environment. `ServerConfig.problems` lists all problems at
once; `bootstrap_problems` is only for members without data, because existing data win over the
flags about the cluster.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields, is_dataclass
from pathlib import Path
from typing import Literal

from kvstore.auth.passwords import COST_DEFAULT, COST_MAX, COST_MIN
from kvstore.base.go_values import duration_s
from kvstore.base.limits import GIB, KIB, MIB, Limits
from kvstore.base.urls import Url, cluster_urls, url_texts
from kvstore.member.config import AutoCompactionConfig, CorruptionConfig
from kvstore.raft.timing import RaftTiming
from kvstore.server.config import feature_gates, flags
from kvstore.server.config.auth import AuthSettings
from kvstore.server.config.discovery import DiscoverySettings
from kvstore.server.config.file import read_config_file
from kvstore.server.config.log import LogConfig, Rotation
from kvstore.server.net.resolver import Places
from kvstore.server.tls.contexts import (
    TlsFiles,
    TlsRules,
    client_context,
    revocations,
    server_context,
)

_HOUR_S = 3600.0
QUOTA_BYTES_DEFAULT = 2 * GIB


class ConfigurationRefused(Exception):
    """The flags can be read but not obeyed; `problems` says everything that is wrong."""

    def __init__(self, problems: Sequence[str]) -> None:
        super().__init__("; ".join(problems))
        self.problems = tuple(problems)


@dataclass(frozen=True, slots=True, kw_only=True)
class ListenConfig:
    """The addresses at which the member listens, and those that it advertises."""

    client_urls: tuple[Url, ...]
    peer_urls: tuple[Url, ...]
    advertised_client_urls: tuple[str, ...]
    advertised_peer_urls: tuple[str, ...]
    """Sorted; part of the member's id."""
    allows_insecure_peers: bool = False
    """Peers without TLS may come from other machines: the operator trusts the network."""
    ping_interval_s: float = 7200.0
    """Time between our pings to an idle client; 0 for none."""
    ping_timeout_s: float = 20.0
    """A client that does not answer a ping for this long is disconnected."""
    client_http_urls: tuple[Url, ...] = ()
    """Where HTTP is served; empty: together with gRPC."""
    metrics_urls: tuple[Url, ...] = ()
    """Where metrics and health are served as well."""
    has_gateway: bool = True
    """Whether the JSON gateway is served."""
    has_page: bool = False
    """Whether the page for people is served."""
    cors: tuple[str, ...] = ("*",)
    """Origins whose pages may use the HTTP side."""
    host_whitelist: tuple[str, ...] = ("*",)
    """Host names that HTTP requests without TLS may name."""
    client_tls: TlsFiles = field(default_factory=TlsFiles)
    peer_tls: TlsFiles = field(default_factory=TlsFiles)
    tls_rules: TlsRules = field(default_factory=TlsRules)
    self_signed_years: int = 1
    """How many years a certificate of `--auto-tls` or `--peer-auto-tls` lasts."""

    @property
    def served_urls(self) -> tuple[Url, ...]:
        """Every address at which clients are served something."""
        return (*self.client_urls, *self.client_http_urls, *self.metrics_urls)

    def problems(self) -> list[str]:
        """Return all problems, in etcd's words where etcd has them."""
        found = [
            f"expected IP in URL for binding ({url})"
            for url in (*self.peer_urls, *self.served_urls)
            if url.scheme in ("http", "https") and not url.has_bindable_host
        ]
        found += [
            f"listening on {url}: peers have no TLS over unix sockets"
            for url in self.peer_urls
            if url.scheme == "unixs"
        ]
        if self.has_page and not self.has_gateway:
            found.append("--enable-ui needs --enable-grpc-gateway: the page speaks by it")
        found += self.tls_rules.problems()
        client_urls = (*self.client_urls, *self.client_http_urls)
        for urls, files in ((client_urls, self.client_tls), (self.peer_urls, self.peer_tls)):
            found += _tls_problems(urls, files)
        has_secure_metrics = any(url.scheme in ("https", "unixs") for url in self.metrics_urls)
        if has_secure_metrics and not (self.client_tls.is_given or self.client_tls.is_automatic):
            found.append(
                "client TLS key/cert (--cert-file, --key-file) must be provided "
                "for metrics secure url"
            )
        found += [
            f"--{whose}-cert-allowed-cn and --{whose}-cert-allowed-hostname exclude each other"
            for whose, files in (("client", self.client_tls), ("peer", self.peer_tls))
            if files.allowed_names and files.allowed_hosts
        ]
        for flag, texts in (
            ("initial-advertise-peer-urls", self.advertised_peer_urls),
            ("advertise-client-urls", self.advertised_client_urls),
        ):
            empty = next((text for text in texts if "://:" in text), None)
            if empty is not None:
                listed = ",".join(texts)
                found.append(
                    f'--{flag} "{listed}" must be "host:port" (unexpected empty host ({empty}))'
                )
        if not self.allows_insecure_peers:
            found += [
                f"--listen-peer-urls {url} has no TLS and can be reached from other machines: "
                "whoever reaches it owns the data. Listen on a loopback address, or say "
                "--peer-insecure-bind if you trust the network"
                for url in self.peer_urls
                if url.scheme == "http" and url.has_bindable_host and not url.is_loopback
            ]
        return found


def _tls_problems(urls: Sequence[Url], files: TlsFiles) -> list[str]:
    """Return why these URLs cannot be listened on with these files, in etcd's words."""
    found = []
    if bool(files.certificate) != bool(files.key):
        found.append(
            "KeyFile and CertFile must both be present"
            f"[key: {files.key}, cert: {files.certificate}]"
        )
    elif not files.is_given and not files.is_automatic:
        found += [
            f"cannot listen on TLS for {url.host}:{url.port}: "
            "KeyFile and CertFile are not presented"
            for url in urls
            if url.scheme in ("https", "unixs")
        ]
    if bool(files.client_certificate) != bool(files.client_key):
        found.append(
            "ClientKeyFile and ClientCertFile must both be present or both absent: "
            f"key: {files.client_key}, cert: {files.client_certificate}]"
        )
    found += [f"{path}: no such file" for path in files.paths if not Path(path).is_file()]
    if not found and files.is_given:
        try:
            server_context(files, TlsRules())
            client_context(files, TlsRules())
            revocations(files)
        except (OSError, ValueError) as problem:
            found.append(f"{files.certificate}: {problem}")
    return found


@dataclass(frozen=True, slots=True, kw_only=True)
class RaftConfig:
    """The timing of consensus."""

    heartbeat_interval_ms: int = 100
    """Time between two heartbeats of a leader."""
    election_timeout_ms: int = 1000
    """A follower campaigns after this time without a heartbeat, or up to twice as much."""

    def problems(self) -> list[str]:
        """Return all problems, in etcd's words."""
        try:
            RaftTiming(
                heartbeat_s=self.heartbeat_interval_ms / 1000,
                election_s=self.election_timeout_ms / 1000,
            )
        except ValueError as problem:
            return [str(problem)]
        return []


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterConfig:
    """The cluster that the member starts or joins; ignored once the member has data."""

    initial_members: Mapping[str, tuple[Url, ...]]
    """Peer URLs by member name."""
    state: Literal["new", "existing"] = "new"
    token: str = "etcd-cluster"  # noqa: S105  a name, not a secret
    is_forced_alone: bool = False
    """Whether to go on as the only member, with the data of a cluster that is lost."""
    is_strict: bool = True
    """Whether changes of the members that could cost the quorum are refused."""
    learners_max: int = 1
    discovery: DiscoverySettings = field(default_factory=DiscoverySettings)
    """If it has endpoints, `initial_members` is this member alone until the others are found."""

    def __str__(self) -> str:
        """Return the members as `--initial-cluster` writes them."""
        return ",".join(
            f"{name}={url}" for name, addresses in self.initial_members.items() for url in addresses
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerConfig:
    """All settings of one member."""

    name: str
    data_dir: Path
    wal_dir: Path | None
    """None: inside `data_dir`."""
    listen: ListenConfig
    raft: RaftConfig
    cluster: ClusterConfig
    limits: Limits
    log: LogConfig
    auth: AuthSettings = field(default_factory=AuthSettings)
    watch_progress_interval_s: float = 600.0
    """Time between two progress notices to an idle watcher that asked for them."""
    auto_compaction: AutoCompactionConfig = field(default_factory=AutoCompactionConfig)
    corruption: CorruptionConfig = field(default_factory=CorruptionConfig)
    features: Mapping[str, bool] = field(default_factory=lambda: feature_gates.DEFAULTS)
    """etcd's feature gates, and whether each is on."""
    measures_rpcs: bool = False
    """Whether the metrics hold the time of every rpc."""
    slow_rpc_s: float = 0.0
    """Unary rpcs that take longer are logged; 0: none, and nothing is measured for it."""
    busy_poll_s: float = 0.0
    """The loop busy-polls while ReadIndex rounds are at most this far apart; 0: never."""
    defragments_above_bytes: int = 0
    """Defragment at the start if this much of the data file is free; 0: never."""
    notes: tuple[str, ...] = ()
    """Settings that have no effect; logged at the start."""

    @property
    def wal_directory(self) -> Path:
        """Where the write-ahead log lies."""
        return self.wal_dir if self.wal_dir is not None else self.data_dir / "member" / "wal"

    def shown(self) -> dict[str, object]:
        """Return the whole tree in the types of JSON, for the log."""
        return {item.name: _shown(getattr(self, item.name)) for item in fields(self)}

    def problems(self) -> list[str]:
        """Return the problems that do not depend on the data directory."""
        found = self.listen.problems() + self.raft.problems() + self.log.problems()
        found += self.auth.problems() + self.cluster.discovery.problems()
        if not self.name:
            found.append("--name must not be empty")
        for flag, value in (
            ("max-request-bytes", self.limits.request_bytes_max),
            ("max-txn-ops", self.limits.txn_ops_max),
        ):
            if value <= 0:
                found.append(f"--{flag} must be >0 (set to {value})")
        return found

    def bootstrap_problems(self) -> list[str]:
        """Return the problems of a member that has no data yet (etcd's VerifyBootstrap).

        May ask the system's resolver, for half a minute at most: not for the loop.
        """
        members = self.cluster.initial_members
        if self.name not in members:
            return [f'couldn\'t find local name "{self.name}" in the initial cluster configuration']
        found = []
        if self.cluster.state == "new":
            found += self._mismatched_peer_urls()
        listed = [url for addresses in members.values() for url in addresses]
        if len(set(listed)) < len(listed):
            found.append(f"initial cluster {self.cluster} has duplicate url")
        return found

    def _mismatched_peer_urls(self) -> list[str]:
        """Compare this member's own entry in the cluster with the URLs that it advertises."""
        advertised = self.listen.advertised_peer_urls
        initial = url_texts(self.cluster.initial_members[self.name])
        places = Places()
        if places.are_same(advertised, initial):
            return []
        why = places.difference and f" ({places.difference})"
        missing = [f"{self.name}={text}" for text in initial if text not in advertised]
        if missing:
            return [
                f"--initial-cluster has {','.join(missing)} but missing from "
                f"--initial-advertise-peer-urls={','.join(advertised)}{why}"
            ]
        extra = [text for text in advertised if text not in initial]
        own = ",".join(f"{self.name}={text}" for text in advertised)
        return [
            f"--initial-advertise-peer-urls has {','.join(extra)} but missing from "
            f"--initial-cluster={own}"
        ]


def load(arguments: Sequence[str], environment: Mapping[str, str]) -> ServerConfig:
    """Build the configuration that a command line and `ETCD_*` variables describe.

    Raises:
        flags.FlagError: the command line cannot be read.
        flags.HelpWanted: it asks for the usage.
        ConfigurationRefused: it cannot be obeyed.
    """
    values = flags.read(arguments, environment)
    ignored: tuple[str, ...] = ()
    if file := values.text("config-file"):
        settings = read_config_file(Path(file))
        ignored = (
            "a configuration file is given: flags and ETCD_* variables are ignored",
            *(f"{name} has no effect on this server" for name in settings.without_effect),
        )
        values = flags.FlagValues(settings.values)
    problems = [
        f"--{flag.name} is not supported yet ({flag.help})"
        for flag, _ in values.given(flags.Use.LATER)
    ]
    is_told_where = values.is_given("advertise-client-urls") or file  # as etcd has it
    if values.is_given("listen-client-urls") and not is_told_where:
        problems.append(
            "--advertise-client-urls is required when --listen-client-urls is set explicitly"
        )
    ways = ("initial-cluster", "discovery-endpoints", "discovery-srv")
    if sum(bool(values.text(way)) for way in ways) > 1:
        problems.append(
            "multiple discovery or bootstrap flags are set. Choose one of "
            '"initial-cluster", "discovery", "discovery-endpoints" or "discovery-srv"'
        )
    try:
        members = cluster_urls(_initial_cluster(values))
    except ValueError as error:
        problems.append(f"error setting up initial cluster: {error}")
        members = {}
    features, gate_problems, gate_notes = feature_gates.features_of(values)
    notes = (*ignored, *_notes(values, environment), *gate_notes)
    config = _config(values, members, features, notes)
    problems += [*gate_problems, *config.problems()]
    if problems:
        raise ConfigurationRefused(problems)
    return config


def _config(
    values: flags.FlagValues,
    members: Mapping[str, tuple[Url, ...]],
    features: Mapping[str, bool],
    notes: tuple[str, ...],
) -> ServerConfig:
    name = values.text("name")
    wal_dir = values.text("wal-dir")
    discovery = DiscoverySettings.of(values)
    return ServerConfig(
        name=name,
        data_dir=Path(values.text("data-dir") or f"{name}.etcd"),
        wal_dir=Path(wal_dir) if wal_dir else None,
        listen=ListenConfig(
            client_urls=values.urls("listen-client-urls"),
            peer_urls=values.urls("listen-peer-urls"),
            advertised_client_urls=url_texts(values.urls("advertise-client-urls")),
            advertised_peer_urls=url_texts(values.urls("initial-advertise-peer-urls")),
            allows_insecure_peers=values.boolean("peer-insecure-bind"),
            ping_interval_s=values.duration_s("grpc-keepalive-interval"),
            ping_timeout_s=values.duration_s("grpc-keepalive-timeout"),
            client_http_urls=values.urls_or_none("listen-client-http-urls"),
            metrics_urls=values.urls_or_none("listen-metrics-urls"),
            has_gateway=values.boolean("enable-grpc-gateway"),
            has_page=values.boolean("enable-ui"),
            cors=values.names("cors"),
            host_whitelist=values.names("host-whitelist"),
            client_tls=TlsFiles(
                certificate=values.text("cert-file"),
                key=values.text("key-file"),
                trusted_ca=values.text("trusted-ca-file"),
                crl=values.text("client-crl-file"),
                client_certificate=values.text("client-cert-file"),
                client_key=values.text("client-key-file"),
                requires_certificate=values.boolean("client-cert-auth"),
                allowed_names=values.names("client-cert-allowed-cn"),
                allowed_hosts=values.names("client-cert-allowed-hostname"),
                is_automatic=values.boolean("auto-tls") and not values.text("cert-file"),
            ),
            peer_tls=TlsFiles(
                certificate=values.text("peer-cert-file"),
                key=values.text("peer-key-file"),
                trusted_ca=values.text("peer-trusted-ca-file"),
                crl=values.text("peer-crl-file"),
                client_certificate=values.text("peer-client-cert-file"),
                client_key=values.text("peer-client-key-file"),
                requires_certificate=values.boolean("peer-client-cert-auth"),
                allowed_names=values.names("peer-cert-allowed-cn"),
                allowed_hosts=values.names("peer-cert-allowed-hostname"),
                is_automatic=values.boolean("peer-auto-tls") and not values.text("peer-cert-file"),
                skips_client_hosts=values.boolean("peer-skip-client-san-verification"),
            ),
            tls_rules=TlsRules(
                cipher_suites=values.names("cipher-suites"),
                version_min=values.text("tls-min-version"),
                version_max=values.text("tls-max-version"),
            ),
            self_signed_years=values.integer_above_0("self-signed-cert-validity"),
        ),
        raft=RaftConfig(
            heartbeat_interval_ms=values.integer("heartbeat-interval"),
            election_timeout_ms=values.integer("election-timeout"),
        ),
        cluster=ClusterConfig(
            initial_members=members,
            state="existing" if values.text("initial-cluster-state") == "existing" else "new",
            token=discovery.token or values.text("initial-cluster-token"),
            is_forced_alone=values.boolean("force-new-cluster"),
            is_strict=values.boolean("strict-reconfig-check"),
            learners_max=values.integer("max-learners"),
            discovery=discovery,
        ),
        limits=_limits(values),
        log=LogConfig(
            level=_log_level(values.text("log-level")),
            outputs=tuple(values.text("log-outputs").split(",")),
            rotation=Rotation.of(values.text("log-rotation-config-json"))
            if values.boolean("enable-log-rotation")
            else None,
            logger=values.text("logger"),
            format=values.text("log-format"),
        ),
        auth=AuthSettings(
            token=values.text("auth-token"),
            token_ttl_s=float(values.integer_above_0("auth-token-ttl")),
            bcrypt_cost=_bcrypt_cost(values),
            trusts_certificates=values.boolean("client-cert-auth"),
        ),
        watch_progress_interval_s=values.duration_s("watch-progress-notify-interval")
        or duration_s(flags.FLAGS["watch-progress-notify-interval"].default),
        auto_compaction=_auto_compaction(values),
        corruption=CorruptionConfig(
            at_start=features["InitialCorruptCheck"],
            interval_s=values.duration_s("corrupt-check-time"),
            compares_compactions=features["CompactHashCheck"],
            compaction_interval_s=values.duration_s("compact-hash-check-time"),
        ),
        features=features,
        measures_rpcs=values.text("metrics") == "extensive",
        slow_rpc_s=values.duration_s("warning-unary-request-duration"),
        busy_poll_s=values.duration_s("busy-poll"),
        defragments_above_bytes=values.integer("bootstrap-defrag-threshold-megabytes") * MIB,
        notes=notes,
    )


def _log_level(text: str) -> str:
    """Return a level as zap reads it: in any case, and with a longer name for `warn`."""
    return "warn" if text.lower() == "warning" else text.lower()


def _bcrypt_cost(values: flags.FlagValues) -> int:
    """Return the cost; the default for one that bcrypt does not have, as etcd does."""
    cost = values.integer("bcrypt-cost")
    return cost if COST_MIN <= cost <= COST_MAX else COST_DEFAULT


def _auto_compaction(values: flags.FlagValues) -> AutoCompactionConfig:
    text = values.text("auto-compaction-retention")
    kept = flags.retention(text)
    if values.text("auto-compaction-mode") == "revision":
        return AutoCompactionConfig(mode="revision", retention=kept)
    return AutoCompactionConfig(retention=kept * _HOUR_S if text.isdecimal() else kept)


def _limits(values: flags.FlagValues) -> Limits:
    request_bytes_max = values.integer("max-request-bytes")
    # One large request or response must not fill a queue alone, and get small ones refused.
    queue_bytes_min = 4 * request_bytes_max
    defaults = Limits()
    return Limits(
        request_bytes_max=request_bytes_max,
        forwarded_bytes_max=max(defaults.forwarded_bytes_max, queue_bytes_min),
        connection_unsent_bytes_max=max(defaults.connection_unsent_bytes_max, queue_bytes_min),
        request_overhead_bytes=512 * KIB,
        txn_ops_max=values.integer("max-txn-ops"),
        concurrent_streams_max=values.integer_above_0("max-concurrent-streams"),
        ping_interval_min_s=values.duration_s("grpc-keepalive-min-time"),
        snapshot_entries=values.integer_above_0("snapshot-count"),
        retained_entries=values.integer("snapshot-catchup-entries"),
        quota_bytes=values.integer("quota-backend-bytes") or QUOTA_BYTES_DEFAULT,
        compaction_batch=values.integer_above_0("compaction-batch-limit"),
    )


def _initial_cluster(values: flags.FlagValues) -> str:
    """Return `--initial-cluster`, or this member alone at the URLs it advertises."""
    name = values.text("name")
    alone = ",".join(f"{name}={url}" for url in values.urls("initial-advertise-peer-urls"))
    return values.text("initial-cluster") or alone


def _notes(values: flags.FlagValues, environment: Mapping[str, str]) -> tuple[str, ...]:
    meaningless = [
        f"--{flag.name}={text} has no effect on this server"
        for flag, text in values.given(flags.Use.NOTED)
    ]
    if values.text("logger") == "capnslog":
        meaningless.append("--logger=capnslog has no effect: the log has the format of zap")
    if values.integer_above_0("bcrypt-cost") != _bcrypt_cost(values):
        meaningless.append(
            f"--bcrypt-cost is not from {COST_MIN} to {COST_MAX}: {COST_DEFAULT} is used"
        )
    meaningless += [
        f"the cipher suite {name} is insecure, and is not offered"
        for name in TlsRules(cipher_suites=values.names("cipher-suites")).unavailable_suites
    ]
    older = values.set_by(flags.Use.OLDER)
    if older:
        names = ", ".join(flag.name for flag in older)
        meaningless.append(f"settings of older versions of etcd have no effect: {names}")
    unknown = [
        f"unrecognized environment variable {name}" for name in flags.unknown_variables(environment)
    ]
    return (*meaningless, *unknown)


def _shown(value: object) -> object:
    if isinstance(value, Url):
        return str(value)
    if isinstance(value, Mapping):
        return {str(key): _shown(item) for key, item in value.items()}
    if isinstance(value, tuple):
        return [_shown(item) for item in value]
    if is_dataclass(value):
        return {item.name: _shown(getattr(value, item.name)) for item in fields(value) if item.repr}
    return value if isinstance(value, int | float | bool | None) else str(value)
