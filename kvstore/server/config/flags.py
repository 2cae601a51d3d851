"""The table of all server flags: etcd's, and a few of kvstore's own.

No etcd flag is silently ignored. A flag is either used, or accepted without effect and a warning is
logged, or unsupported and rejected unless it has its default value.

A new flag is one row here, and the field that it `sets`. The fields of `member` and `limits` reach
every service through `MemberConfig`. Only a value that depends on other flags, or changes its unit,
needs code in `settings`.
"""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum

from kvstore.base.cluster_version import FIRST_VERSION, NEWEST_VERSION
from kvstore.base.go_values import boolean, duration_s, integer, natural
from kvstore.base.urls import Url, urls
from kvstore.server.config.log import ROTATION_DEFAULT, Rotation


class Use(Enum):
    """How kvstore supports a flag. The compatibility tests compare the values across releases."""

    USED = "used"
    IGNORED = "has no meaning here"
    LEGACY = "of older versions of etcd, without effect"
    UNSUPPORTED = "not supported yet"


def optional_urls(text: str) -> tuple[Url, ...]:
    """Parse a list of URLs that may be empty."""
    return urls(text) if text else ()


def retention(text: str) -> float:
    """Parse a retention; a bare number means hours or revisions, depending on the mode.

    Raises:
        ValueError: `text` is neither a number nor a duration.
    """
    return float(natural(text)) if text.isdecimal() else duration_s(text)


def _cluster_version(text: str) -> int:
    version = natural(text)
    if version > NEWEST_VERSION:
        raise ValueError(f"this release supports versions {FIRST_VERSION} to {NEWEST_VERSION}")
    return version


def _one_of(*values: str, refusal: str = 'invalid value "{}"') -> Callable[[str], str]:
    def check(text: str) -> str:
        if text not in values:
            raise ValueError(refusal.format(text))
        return text

    return check


_compaction_mode = _one_of("periodic", "revision", refusal='unknown auto-compaction-mode "{}"')
_metrics = _one_of("basic", "extensive")
_v2_deprecation = _one_of(
    "not-yet", "write-only", "write-only-skip-check", "write-only-drop-data", "gone"
)
_proxy = _one_of("off", refusal="the etcd v2 proxy is not supported")
_cluster_state = _one_of("new", "existing", refusal="invalid value")

_ETCD_0_4_FLAGS = (
    *("cluster-active-size", "cluster-remove-delay", "cluster-sync-interval", "config", "force"),
    *("max-result-buffer", "max-retry-attempts", "peer-election-timeout"),
    *("peer-heartbeat-interval", "retry-interval", "snapshot", "v", "vv"),
)
"""Flags of etcd 0.4, which every later version accepts and ignores."""


@dataclass(frozen=True, slots=True)
class Flag:
    """One flag: `--name`, or the environment variable `ETCD_NAME`."""

    name: str
    default: str
    help: str
    """The help text; for an unsupported flag, the name of the missing feature."""
    check: Callable[[str], object] = str
    """Parses a value, and raises ValueError if it is invalid."""
    use: Use = Use.USED
    aliases: tuple[str, ...] = ()
    sets: str = ""
    """The field that gets the parsed value, as `part.field`; see `FlagValues.fields_of`."""

    @property
    def is_boolean(self) -> bool:
        """Whether the flag may be given without a value."""
        return self.check is boolean


def _unsupported(name: str, default: str, help_: str, check: Callable[[str], object] = str) -> Flag:
    return Flag(name, default, help_, check, Use.UNSUPPORTED)


def _ignored(
    name: str, default: str, check: Callable[[str], object] = str, aliases: tuple[str, ...] = ()
) -> Flag:
    return Flag(
        name, default, "Accepted for compatibility; has no effect.", check, Use.IGNORED, aliases
    )


def _legacy(name: str, default: str, check: Callable[[str], object] = str) -> Flag:
    return Flag(name, default, "A flag of older etcd versions; has no effect.", check, Use.LEGACY)


def _tracing(
    name: str, default: str, text: str, check: Callable[[str], object] = str, sets: str = ""
) -> Flag:
    return Flag(name, default, text, check, aliases=(f"experimental-{name}",), sets=sets)


GROUPS: dict[str, tuple[Flag, ...]] = {
    "Member": (
        Flag("name", "default", "Human-readable name for this member."),
        Flag("config-file", "",
            "Path to a YAML configuration file. If set, flags and ETCD_* variables are ignored."),
        Flag("data-dir", "", "Path to the data directory. Default: <name>.etcd."),
        Flag("wal-dir", "", "Path to a dedicated directory for the write-ahead log (WAL)."),
        Flag("listen-peer-urls", "http://localhost:2380",
            "Comma-separated URLs to listen on for peer traffic.", urls, sets="listen.peer_urls"),
        Flag("listen-client-urls", "http://localhost:2379",
            "Comma-separated URLs to listen on for client traffic.", urls,
            sets="listen.client_urls"),
        Flag("listen-client-http-urls", "",
            "URLs that serve only HTTP. If set, --listen-client-urls serve only gRPC.",
            optional_urls, sets="listen.client_http_urls"),
        Flag("listen-metrics-urls", "",
            "Additional URLs that serve only metrics and health checks.", optional_urls,
            sets="listen.metrics_urls"),
        Flag("enable-grpc-gateway", "true", "Serve the v3 API as JSON over HTTP.", boolean,
            sets="listen.has_gateway"),
        Flag("enable-ui", "false",
            "Serve the web UI at /ui/ on the client URLs. Not in etcd.", boolean,
            sets="listen.has_ui"),
        Flag("ui-cluster-name", "",
            "The cluster's name in the web UI. Default: its ID. Not in etcd.",
            sets="listen.ui_cluster_name"),
        Flag("cors", "*", "Comma-separated origins allowed to make CORS requests."),
        Flag("host-whitelist", "*",
            "Comma-separated Host headers accepted in HTTP requests without TLS."),
        Flag("same-origin-only", "false",
            "Reject HTTP requests from web pages of other origins, unless --cors is given and "
            "lists them. Also applies --host-whitelist to metrics and peer URLs. Not in etcd.",
            boolean),
        Flag("peer-insecure-bind", "false",
            "Allow a non-loopback peer URL without TLS (insecure). Not in etcd.", boolean,
            sets="listen.allows_insecure_peers"),
        Flag("heartbeat-interval", "100", "Raft heartbeat interval, in milliseconds.", natural,
            sets="raft.heartbeat_interval_ms"),
        Flag("election-timeout", "1000",
            "Time without a heartbeat before a follower starts an election, in milliseconds.",
            natural, sets="raft.election_timeout_ms"),
        Flag("snapshot-count", "10000",
            "Number of entries between two compactions of the Raft log.", natural),
        Flag(
            "snapshot-catchup-entries",
            "5000",
            "Number of Raft log entries retained for slow followers to catch up.",
            natural,
            aliases=(
                "experimental-snapshot-catchup-entries",
                "experimental-snapshot-catch-up-entries",
            ),
            sets="limits.retained_entries",
        ),
        Flag("quota-backend-bytes", "0",
            "Backend size that raises the NOSPACE alarm (0: 2 GiB; negative: no quota).", integer),
        Flag("max-txn-ops", "128", "Maximum number of operations in a transaction.", natural,
            sets="limits.txn_ops_max"),
        Flag("rate-limit-time", "false",
            "Let a user's limit of N requests per second also limit them to N percent of the"
            " member's time, and bound their logins. Not in etcd.", boolean,
            sets="limits.rate_limits_bound_time"),
        Flag("max-request-bytes", "1572864",
            "Maximum size of a client request, in bytes.", natural),
        Flag("max-concurrent-streams", "4294967295",
            "Maximum number of concurrent streams per client connection.", natural),
        Flag(
            "busy-poll",
            "0",
            "Busy-poll the sockets for this long after each linearizable read, such as 500us."
            " Lowers latency and uses a CPU core (0: off). Not in etcd.",
            duration_s,
            aliases=("stay-awake",),
            sets="server.busy_poll_s",
        ),
        Flag("grpc-keepalive-min-time", "5s",
            "Minimum interval that a client must leave between its pings.", duration_s,
            sets="limits.ping_interval_min_s"),
        Flag("grpc-keepalive-interval", "2h",
            "Interval of the server's pings to idle clients (0: disabled).", duration_s,
            sets="listen.ping_interval_s"),
        Flag("grpc-keepalive-timeout", "20s",
            "Time to wait for a ping response before closing the connection.", duration_s,
            sets="listen.ping_timeout_s"),
        Flag("watch-progress-notify-interval", "10m",
            "Interval of progress notifications to idle watchers that request them.", duration_s,
            aliases=("experimental-watch-progress-notify-interval",)),
        Flag("cluster-version-delay", "24h",
            "Raise the cluster version once all members have supported a newer one for this long,"
            " which ends the chance to downgrade (0: only on request). Not in etcd.", duration_s,
            sets="versions.delay_s"),
        Flag("cluster-version-max", "0",
            "Newest cluster version that this member agrees to (0: the newest that it supports)."
            " Not in etcd.", _cluster_version),
        Flag("corrupt-check-time", "0s",
            "Interval of corruption checks, which compare all members' hashes. Without this flag"
            " it is 1h, unlike in etcd; an explicit 0 disables them.",
            duration_s, aliases=("experimental-corrupt-check-time",)),
        Flag("compact-hash-check-time", "1m",
            "Interval of comparing the members' compaction hashes (feature CompactHashCheck).",
            duration_s, aliases=("experimental-compact-hash-check-time",),
            sets="corruption.compaction_interval_s"),
        Flag("scrub-interval", "1h",
            "Pause between two slow passes that verify all checksums of the keyspace (0: none)."
            " Not in etcd.", duration_s, sets="corruption.scrub_interval_s"),
        Flag("feature-gates", "",
            "Features to enable or disable, as A=true,B=false. AllAlpha and AllBeta are groups."),
        *(
            Flag(f"experimental-{name}", default, "Deprecated: use --feature-gates.", boolean)
            for name, default in (
                ("initial-corrupt-check", "false"),
                ("compact-hash-check-enabled", "false"),
                ("enable-lease-checkpoint", "false"),
                ("enable-lease-checkpoint-persist", "false"),
                ("stop-grpc-service-on-defrag", "false"),
                ("txn-mode-write-with-shared-buffer", "true"),
            )
        ),
        Flag("metrics", "basic",
            "Level of detail: 'basic', or 'extensive' to add gRPC latency histograms.", _metrics),
        Flag("warning-unary-request-duration", "300ms",
            "Log slower unary requests (0: none). Unless it is set, at a limited rate.",
            duration_s, aliases=("experimental-warning-unary-request-duration",)),
        Flag("warning-apply-duration", "100ms",
            "Log and count the transactions that take longer than this to apply.",
            duration_s, aliases=("experimental-warning-apply-duration",)),
        Flag("bootstrap-defrag-threshold-megabytes", "0",
            "Defragment at startup if that frees at least this many megabytes (0: disabled).",
            natural, aliases=("experimental-bootstrap-defrag-threshold-megabytes",)),
        Flag("opened-at-unix-ms", "0",
            "Set by a lone embedded node: if the member stopped before this time, its downtime"
            " counts against leases (0: it never does). Not in etcd.", natural,
            sets="member.opened_at_ms"),
        Flag("auto-defrag-threshold-megabytes", "0",
            "Defragment, at most hourly, when that frees at least this many megabytes and two"
            " thirds of the file (0: disabled). Not in etcd.", natural),
        Flag("auto-compaction-mode", "periodic",
            "Retain history by age ('periodic') or by number of revisions ('revision').",
            _compaction_mode),
        Flag("auto-compaction-retention", "0",
            "History to retain: a duration (default unit: hours) or a revision count (0: all).",
            retention),
        Flag("auto-compaction-unattended", "false",
            "Compact from the start, and within the retention when near the quota; clear NOSPACE"
            " when there is room. Not in etcd.", boolean),
        Flag("auto-compaction-early", "true",
            "If false, an unattended member keeps its whole retention until the quota refuses a"
            " write. Not in etcd.", boolean),
        Flag("compaction-batch-limit", "1000",
            "Maximum number of revisions removed in one step of a compaction.", natural,
            aliases=("experimental-compaction-batch-limit",)),
    ),
    "Clustering": (
        Flag("advertise-client-urls", "http://localhost:2379",
            "This member's client URLs, as published in the member list.", urls),
        Flag("initial-advertise-peer-urls", "http://localhost:2380",
            "The URLs at which the other members reach this one.", urls),
        Flag("peers", "",
            "Peer URLs of the nodes with which this one founds a cluster, or through which it joins"
            " theirs. In place of --initial-cluster. Not in etcd.", optional_urls),
        Flag("voters", "3",
            "With --peers, how many members vote. The others are read replicas. Not in etcd.",
            natural, sets="peers.voters"),
        Flag("replace-voter-after", "30s",
            "With --peers, give the vote of a member that is gone for this long to a read replica"
            " (0: never). Not in etcd.", duration_s, sets="peers.replace_voter_after_s"),
        Flag("forget-after", "0s",
            "With --peers, remove a non-voter that is gone for this long (0: never). Not in etcd.",
            duration_s, sets="peers.forget_after_s"),
        Flag("initial-cluster", "", "The initial members and their peer URLs: name=url,name=url."),
        Flag("initial-cluster-state", "new",
            "'new' to bootstrap a cluster, or 'existing' to join a running one.", _cluster_state),
        Flag("initial-cluster-token", "etcd-cluster",
            "A unique name for a new cluster; its cluster and member IDs derive from it."),
        Flag("discovery-srv", "",
            "DNS domain whose SRV records list the initial members (requires dnspython).",
            sets="discovery.domain"),
        Flag("discovery-srv-name", "", "Suffix of the service name in the SRV records.",
            sets="discovery.service_name"),
        Flag("discovery-endpoints", "",
            "Endpoints of the discovery service, a running cluster where new members register."),
        Flag("discovery-token", "", "The token under which the members register for discovery.",
            sets="discovery.token"),
        Flag("discovery-insecure-transport", "true",
            "Connect to the discovery service without TLS.", boolean),
        Flag("discovery-insecure-skip-tls-verify", "false",
            "Do not verify the discovery service's certificate (insecure).", boolean),
        Flag("discovery-cacert", "",
            "CA bundle that verifies the discovery service's certificate."),
        Flag("discovery-cert", "", "Client certificate for the discovery service."),
        Flag("discovery-key", "", "Private key for --discovery-cert."),
        Flag("discovery-user", "", "User for the discovery service, as name or name:password."),
        Flag("discovery-password", "", "Password for the discovery service."),
        Flag("discovery-dial-timeout", "2s",
            "Timeout for connecting to the discovery service.", duration_s,
            sets="discovery.connect_timeout_s"),
        Flag("discovery-request-timeout", "5s",
            "Timeout for a request to the discovery service.", duration_s,
            sets="discovery.timeout_s"),
        Flag("discovery-keepalive-time", "2s",
            "Idle time before the discovery service is pinged.", duration_s,
            sets="discovery.keepalive_time_s"),
        Flag("discovery-keepalive-timeout", "6s",
            "Time to wait for the discovery service's response to a ping.", duration_s,
            sets="discovery.keepalive_timeout_s"),
        Flag("strict-reconfig-check", "true",
            "Reject membership changes that could cause a loss of quorum.", boolean,
            sets="cluster.is_strict"),
        Flag("max-learners", "1",
            "Maximum number of learners in the cluster.", natural,
            aliases=("experimental-max-learners",), sets="cluster.learners_max"),
        Flag("auto-repair", "true",
            "Repair this member from its peers if its data is damaged or gone. Not in etcd.",
            boolean, sets="cluster.repairs_itself"),
        Flag("force-new-cluster", "false",
            "Disaster recovery: keep this member's data, and remove all other members.", boolean,
            sets="cluster.is_forced_alone"),
    ),
    "Security": (
        Flag("cert-file", "", "TLS certificate of the client port.", sets="client_tls.certificate"),
        Flag("key-file", "", "Private key for --cert-file.", sets="client_tls.key"),
        Flag("trusted-ca-file", "",
            "CA bundle that verifies client certificates. If set, clients must present one.",
            sets="client_tls.trusted_ca"),
        Flag("client-cert-auth", "false",
            "Require a trusted client certificate; its CN is the user name.", boolean,
            sets="auth.trusts_certificates"),
        Flag("client-crl-file", "", "Certificate revocation list (CRL) for client certificates.",
            sets="client_tls.crl"),
        Flag("client-cert-file", "", "Unused: a member never connects to a client port.",
            sets="client_tls.client_certificate"),
        Flag("client-key-file", "", "Unused: a member never connects to a client port.",
            sets="client_tls.client_key"),
        Flag("client-cert-allowed-cn", "",
            "Comma-separated CNs allowed in client certificates. Not in etcd."),
        Flag("client-cert-allowed-hostname", "",
            "Comma-separated host names, one of which a client certificate must have as a SAN."),
        Flag("auto-tls", "false",
            "Generate a self-signed certificate for the client port.", boolean),
        Flag("peer-cert-file", "", "TLS certificate of the peer port.",
            sets="peer_tls.certificate"),
        Flag("peer-key-file", "", "Private key for --peer-cert-file.", sets="peer_tls.key"),
        Flag("peer-trusted-ca-file", "",
            "CA bundle that verifies peer certificates. If set, peers must present one.",
            sets="peer_tls.trusted_ca"),
        Flag("peer-client-cert-auth", "false",
            "Require a trusted client certificate from peers.", boolean,
            sets="peer_tls.requires_certificate"),
        Flag("peer-crl-file", "", "Certificate revocation list (CRL) for peer certificates.",
            sets="peer_tls.crl"),
        Flag("peer-client-cert-file", "",
            "Client certificate for connecting to peers. Default: --peer-cert-file.",
            sets="peer_tls.client_certificate"),
        Flag("peer-client-key-file", "", "Private key for --peer-client-cert-file.",
            sets="peer_tls.client_key"),
        Flag("peer-cert-allowed-cn", "", "Comma-separated CNs allowed in peer certificates."),
        Flag("peer-cert-allowed-hostname", "",
            "Comma-separated host names, one of which a peer certificate must have as a SAN."),
        Flag("peer-auto-tls", "false",
            "Generate a self-signed certificate for the peer port; peers are not verified.",
            boolean),
        Flag("peer-skip-client-san-verification", "false",
            "Do not check a connecting peer's address against the SANs of its certificate.",
            boolean, aliases=("experimental-peer-skip-client-san-verification",),
            sets="peer_tls.skips_client_hosts"),
        Flag("self-signed-cert-validity", "1",
            "Validity of generated self-signed certificates, in years.", natural),
        Flag("cipher-suites", "", "Comma-separated TLS 1.2 cipher suites, by their Go names."),
        Flag("tls-min-version", "TLS1.2", "Minimum TLS version: TLS1.2 or TLS1.3.",
            sets="tls_rules.version_min"),
        Flag("tls-max-version", "", "Maximum TLS version: TLS1.2 or TLS1.3 (empty: no limit).",
            sets="tls_rules.version_max"),
    ),
    "Authentication": (
        Flag("auth-token", "simple",
            "Token type: 'simple', or 'jwt,sign-method=..,priv-key=..,pub-key=..,ttl=..'.",
            sets="auth.token"),
        Flag("auth-token-ttl", "300",
            "Time after which an unused simple token expires, in seconds.", natural),
        Flag("bcrypt-cost", "10",
            "The bcrypt cost factor for hashing passwords (4 to 31).", natural),
    ),
    "Continuous backup (not in etcd)": (
        Flag("backup-target", "",
            "Back up continuously to this directory, or to s3://BUCKET/PREFIX (empty: disabled).",
            sets="backup.target"),
        Flag("backup-key-file", "",
            "Encrypt the backup with the key in this file: 32 bytes, in hexadecimal or base64.",
            sets="backup.key_file"),
        Flag("backup-interval", "1s", "Interval of uploading the latest changes.", duration_s,
            sets="backup_policy.interval_s"),
        Flag("backup-full-interval", "1h",
            "Interval of full backups, if anything has changed.", duration_s,
            sets="backup_policy.full_interval_s"),
        Flag("backup-retention", "24h",
            "Period in which every revision stays restorable (0: keep all).", duration_s,
            sets="backup_policy.retention_s"),
    ),
    "Logging": (
        Flag("logger", "zap", "Only 'zap'; etcd 3.4's 'capnslog' is accepted without effect.",
            sets="log.logger"),
        Flag("log-level", "info", "Log level: debug, info, warn, error, panic or fatal."),
        Flag("log-outputs", "default",
            "Comma-separated log outputs: 'default' (stderr), 'stderr', 'stdout' or file paths.",
            aliases=("log-output",)),
        Flag("log-format", "json", "Log format: 'json', or 'console' for tab-separated text.",
            sets="log.format"),
        Flag("enable-log-rotation", "false",
            "Rotate the log file; --log-outputs must name exactly one file.", boolean),
        Flag("log-rotation-config-json", ROTATION_DEFAULT,
            "Log rotation settings as JSON; maxsize is in MiB, maxage in days (0: no limit).",
            Rotation.of),
    ),
    "Distributed tracing": (
        _tracing("enable-distributed-tracing", "false",
            "Send OpenTelemetry traces of client requests. Needs the extra 'tracing'.", boolean),
        _tracing("distributed-tracing-address", "localhost:4317",
            "The collector's address for OTLP over gRPC; with https://, over TLS.",
            sets="tracing.address"),
        _tracing("distributed-tracing-service-name", "etcd", "The service name of the spans.",
            sets="tracing.service_name"),
        _tracing("distributed-tracing-instance-id", "",
            "The service instance ID of the spans. Default: the member's name.",
            sets="tracing.instance_id"),
        _tracing("distributed-tracing-sampling-rate", "0",
            "Traced requests per million, besides those that their caller traces.", integer),
    ),
    "Not supported (rejected unless set to their defaults)": (
        _unsupported("discovery", "", "v2 discovery; use --discovery-endpoints"),
        _unsupported("discovery-proxy", "", "v2 discovery"),
    ),
    "Accepted without effect": (
        _ignored("pre-vote", "true", boolean),
        _ignored("initial-election-tick-advance", "true", boolean),
        _ignored("max-snapshots", "5", natural),
        _ignored("max-wals", "5", natural),
        _ignored("unsafe-no-fsync", "false", boolean),
        _ignored("backend-batch-limit", "0", integer),
        _ignored("backend-batch-interval", "0", duration_s),
        _ignored(
            "backend-bbolt-freelist-type",
            "map",
            aliases=("experimental-backend-bbolt-freelist-type",),
        ),
        _ignored("memory-mlock", "false", boolean, ("experimental-memory-mlock",)),
        _ignored("socket-reuse-port", "false", boolean),
        _ignored("socket-reuse-address", "false", boolean),
        _ignored("raft-read-timeout", "5s", duration_s),
        _ignored("raft-write-timeout", "5s", duration_s),
        _ignored("downgrade-check-time", "5s", duration_s, ("experimental-downgrade-check-time",)),
        _ignored("enable-pprof", "false", boolean),
        _ignored("discovery-fallback", "exit"),
        _ignored(
            "compaction-sleep-interval",
            "10ms",
            duration_s,
            ("experimental-compaction-sleep-interval",),
        ),
        _ignored("v2-deprecation", "write-only", _v2_deprecation),
    ),
    "Flags of older etcd versions, accepted without effect": (
        _legacy("debug", "false", boolean),
        _legacy("log-package-levels", ""),
        _legacy("enable-v2", "false", boolean),
        _legacy("experimental-enable-v2v3", ""),
        _legacy("next-cluster-version-compatible", "false", boolean),
        _legacy("proxy", "off", _proxy),
        _legacy("proxy-failure-wait", "5000", natural),
        _legacy("proxy-refresh-interval", "30000", natural),
        _legacy("proxy-dial-timeout", "1000", natural),
        _legacy("proxy-write-timeout", "5000", natural),
        _legacy("proxy-read-timeout", "0", natural),
        *(_legacy(name, "") for name in _ETCD_0_4_FLAGS),
    ),
}  # fmt: skip
"""All flags, by their section in the help text."""

FLAGS: dict[str, Flag] = {
    name: flag for group in GROUPS.values() for flag in group for name in (flag.name, *flag.aliases)
}
"""All flags, by name and by alias."""
