"""etcd's YAML configuration file."""

from pathlib import Path

import pytest

from kvstore.server.config.file import read_config_file
from kvstore.server.config.flags import FLAGS
from kvstore.server.config.parser import FlagError
from kvstore.server.config.settings import ConfigurationRefused, ServerConfig, load

# Every setting of etcd's file: versions, the YAML line, and our flag with its value. An empty flag
# means that the setting is accepted without effect.
SETTINGS: tuple[tuple[str, str, str, str], ...] = (
    ("3.4 3.5 3.6 3.7", "name: m1", "name", "m1"),
    ("3.4 3.5 3.6 3.7", "data-dir: /d", "data-dir", "/d"),
    ("3.4 3.5 3.6 3.7", "wal-dir: /w", "wal-dir", "/w"),
    ("3.4 3.5 3.6 3.7", "snapshot-count: 100_000", "snapshot-count", "100000"),
    ("3.4 3.5 3.6 3.7", "max-snapshots: 3", "max-snapshots", "3"),
    ("3.4 3.5 3.6 3.7", "max-wals: 0", "max-wals", "0"),
    ("3.4 3.5 3.6 3.7", "heartbeat-interval: 0x64", "heartbeat-interval", "100"),
    ("3.4 3.5 3.6 3.7", "election-timeout: 2e3", "election-timeout", "2000"),
    (
        "3.4 3.5 3.6 3.7",
        "initial-election-tick-advance: no",
        "initial-election-tick-advance",
        "false",
    ),
    ("3.4 3.5 3.6 3.7", "backend-batch-interval: 100000000", "backend-batch-interval", "100ms"),
    ("3.4 3.5 3.6 3.7", "backend-batch-limit: 10000", "backend-batch-limit", "10000"),
    ("3.4 3.5 3.6 3.7", "quota-backend-bytes: 4e9", "quota-backend-bytes", "4000000000"),
    ("3.4 3.5 3.6 3.7", "max-txn-ops: 10240", "max-txn-ops", "10240"),
    ("3.4 3.5 3.6 3.7", "max-request-bytes: 33554432", "max-request-bytes", "33554432"),
    ("3.4 3.5 3.6 3.7", "max-concurrent-streams: 100", "max-concurrent-streams", "100"),
    ("3.4 3.5 3.6 3.7", "cipher-suites: [A, B]", "cipher-suites", "A,B"),
    ("3.4 3.5 3.6 3.7", "tls-min-version: TLS1.3", "tls-min-version", "TLS1.3"),
    ("3.4 3.5 3.6 3.7", "tls-max-version: 'TLS1.3'", "tls-max-version", "TLS1.3"),
    ("3.4 3.5 3.6 3.7", "initial-cluster-state: existing", "initial-cluster-state", "existing"),
    ("3.4 3.5 3.6 3.7", "discovery-srv: example.com", "discovery-srv", "example.com"),
    ("3.4 3.5 3.6 3.7", "discovery-srv-name: a", "discovery-srv-name", "a"),
    ("3.4 3.5 3.6", "discovery-proxy: http://p:1", "discovery-proxy", "http://p:1"),
    ("3.4 3.5 3.6", "discovery: http://d:1/x", "discovery", "http://d:1/x"),
    ("3.4 3.5 3.6 3.7", "initial-cluster: a=http://h:1", "initial-cluster", "a=http://h:1"),
    ("3.4 3.5 3.6 3.7", "initial-cluster-token: t", "initial-cluster-token", "t"),
    ("3.4 3.5 3.6 3.7", "strict-reconfig-check: off", "strict-reconfig-check", "false"),
    ("3.4 3.5", "enable-v2: true", "enable-v2", "true"),
    ("3.4 3.5 3.6 3.7", "auto-compaction-mode: revision", "auto-compaction-mode", "revision"),
    ("3.4 3.5 3.6 3.7", 'auto-compaction-retention: "1"', "auto-compaction-retention", "1"),
    ("3.4 3.5 3.6 3.7", "grpc-keepalive-min-time: 5000000000", "grpc-keepalive-min-time", "5s"),
    ("3.4 3.5 3.6 3.7", "grpc-keepalive-interval: 72e11", "grpc-keepalive-interval", "7200s"),
    ("3.4 3.5 3.6 3.7", "grpc-keepalive-timeout: 20000000000", "grpc-keepalive-timeout", "20s"),
    ("3.4 3.5 3.6 3.7", "pre-vote: true", "pre-vote", "true"),
    ("3.4 3.5 3.6 3.7", "auth-token: simple", "auth-token", "simple"),
    ("3.4 3.5 3.6 3.7", "bcrypt-cost: 5", "bcrypt-cost", "5"),
    ("3.4 3.5 3.6 3.7", "auth-token-ttl: 600", "auth-token-ttl", "600"),
    ("3.4 3.5 3.6 3.7", "force-new-cluster: false", "force-new-cluster", "false"),
    ("3.4 3.5 3.6 3.7", "enable-pprof: true", "enable-pprof", "true"),
    ("3.4 3.5 3.6 3.7", "metrics: extensive", "metrics", "extensive"),
    ("3.4 3.5 3.6 3.7", "listen-metrics-urls: http://m:1", "listen-metrics-urls", "http://m:1"),
    ("3.4 3.5 3.6 3.7", "logger: zap", "logger", "zap"),
    ("3.4", "logger: capnslog", "", ""),
    ("3.4 3.5 3.6 3.7", "log-level: debug", "log-level", "debug"),
    ("3.4 3.5 3.6 3.7", "log-outputs: [stderr, /l]", "log-outputs", "stderr,/l"),
    ("3.6 3.7", "log-format: json", "log-format", "json"),
    ("3.4 3.5 3.6 3.7", "enable-grpc-gateway: true", "enable-grpc-gateway", "true"),
    ("3.4", "log-output: [default]", "log-outputs", "default"),
    ("3.4", "debug: true", "debug", "true"),
    ("3.4", "log-package-levels: etcdmain=DEBUG", "log-package-levels", "etcdmain=DEBUG"),
    ("3.4 3.5 3.6 3.7", "unsafe-no-fsync: true", "unsafe-no-fsync", "true"),
    ("3.4", "next-cluster-version-compatible: true", "next-cluster-version-compatible", "true"),
    ("3.4 3.5 3.6 3.7", "listen-peer-urls: http://h:1", "listen-peer-urls", "http://h:1"),
    ("3.4 3.5 3.6 3.7", "listen-client-urls: http://h:1", "listen-client-urls", "http://h:1"),
    (
        "3.4 3.5 3.6 3.7",
        "listen-client-http-urls: http://h:1",
        "listen-client-http-urls",
        "http://h:1",
    ),
    (
        "3.4 3.5 3.6 3.7",
        "initial-advertise-peer-urls: http://h:1",
        "initial-advertise-peer-urls",
        "http://h:1",
    ),
    ("3.4 3.5 3.6 3.7", "advertise-client-urls: http://h:1", "advertise-client-urls", "http://h:1"),
    ("3.4 3.5 3.6 3.7", "cors: http://a", "cors", "http://a"),
    ("3.4 3.5 3.6 3.7", "host-whitelist: a,b", "host-whitelist", "a,b"),
    ("3.5 3.6 3.7", "backend-bbolt-freelist-type: array", "backend-bbolt-freelist-type", "array"),
    ("3.5 3.6 3.7", "self-signed-cert-validity: 2", "self-signed-cert-validity", "2"),
    ("3.5 3.6 3.7", "socket-options: {reuse-port: true}", "socket-reuse-port", "true"),
    ("3.5 3.6 3.7", "socket-options: {reuse-address: true}", "socket-reuse-address", "true"),
    ("3.5 3.6 3.7", "enable-log-rotation: true", "enable-log-rotation", "true"),
    (
        "3.5 3.6 3.7",
        """log-rotation-config-json: '{"maxsize": 1}'""",
        "log-rotation-config-json",
        '{"maxsize": 1}',
    ),
    ("3.5 3.6 3.7", "v2-deprecation: not-yet", "v2-deprecation", "not-yet"),
    ("3.6 3.7", "snapshot-catchup-entries: 7", "snapshot-catchup-entries", "7"),
    ("3.5 3.6", "experimental-snapshot-catch-up-entries: 7", "snapshot-catchup-entries", "7"),
    ("3.6 3.7", "corrupt-check-time: 60000000000", "corrupt-check-time", "60s"),
    ("3.6 3.7", "compact-hash-check-time: 60000000000", "compact-hash-check-time", "60s"),
    ("3.6 3.7", "compaction-batch-limit: 100", "compaction-batch-limit", "100"),
    ("3.6 3.7", "compaction-sleep-interval: 10000000", "compaction-sleep-interval", "10ms"),
    (
        "3.6 3.7",
        "watch-progress-notify-interval: 5000000000",
        "watch-progress-notify-interval",
        "5s",
    ),
    ("3.6 3.7", "warning-apply-duration: 100000000", "warning-apply-duration", "100ms"),
    (
        "3.6 3.7",
        "bootstrap-defrag-threshold-megabytes: 9",
        "bootstrap-defrag-threshold-megabytes",
        "9",
    ),
    (
        "3.6 3.7",
        "warning-unary-request-duration: 300000000",
        "warning-unary-request-duration",
        "300ms",
    ),
    ("3.6 3.7", "max-learners: 2", "max-learners", "2"),
    ("3.6 3.7", "enable-distributed-tracing: true", "enable-distributed-tracing", "true"),
    ("3.6 3.7", "distributed-tracing-address: h:1", "distributed-tracing-address", "h:1"),
    ("3.6 3.7", "distributed-tracing-service-name: s", "distributed-tracing-service-name", "s"),
    ("3.6 3.7", "distributed-tracing-instance-id: i", "distributed-tracing-instance-id", "i"),
    ("3.6 3.7", "distributed-tracing-sampling-rate: 1", "distributed-tracing-sampling-rate", "1"),
    ("3.6 3.7", "downgrade-check-time: 5000000000", "downgrade-check-time", "5s"),
    ("3.6 3.7", "memory-mlock: true", "memory-mlock", "true"),
    ("3.6 3.7", "feature-gates: CompactHashCheck=true", "feature-gates", "CompactHashCheck=true"),
    ("3.4 3.5 3.6 3.7", "client-transport-security: {cert-file: /c}", "cert-file", "/c"),
    ("3.4 3.5 3.6 3.7", "client-transport-security: {key-file: /k}", "key-file", "/k"),
    (
        "3.4 3.5 3.6 3.7",
        "client-transport-security: {client-cert-auth: true}",
        "client-cert-auth",
        "true",
    ),
    (
        "3.4 3.5 3.6 3.7",
        "client-transport-security: {trusted-ca-file: /a}",
        "trusted-ca-file",
        "/a",
    ),
    ("3.4 3.5 3.6 3.7", "client-transport-security: {auto-tls: true}", "auto-tls", "true"),
    ("3.5 3.6 3.7", "client-transport-security: {client-cert-file: /c}", "client-cert-file", "/c"),
    ("3.5 3.6 3.7", "client-transport-security: {client-key-file: /k}", "client-key-file", "/k"),
    (
        "3.5 3.6 3.7",
        "client-transport-security: {allowed-cn: [a, b]}",
        "client-cert-allowed-cn",
        "a,b",
    ),
    (
        "3.5 3.6 3.7",
        "client-transport-security: {allowed-hostname: [h]}",
        "client-cert-allowed-hostname",
        "h",
    ),
    ("3.6 3.7", "client-transport-security: {skip-client-san-verification: true}", "", ""),
    ("3.4 3.5 3.6 3.7", "peer-transport-security: {cert-file: /c}", "peer-cert-file", "/c"),
    ("3.4 3.5 3.6 3.7", "peer-transport-security: {key-file: /k}", "peer-key-file", "/k"),
    (
        "3.4 3.5 3.6 3.7",
        "peer-transport-security: {client-cert-auth: true}",
        "peer-client-cert-auth",
        "true",
    ),
    (
        "3.4 3.5 3.6 3.7",
        "peer-transport-security: {trusted-ca-file: /a}",
        "peer-trusted-ca-file",
        "/a",
    ),
    ("3.4 3.5 3.6 3.7", "peer-transport-security: {auto-tls: true}", "peer-auto-tls", "true"),
    (
        "3.5 3.6 3.7",
        "peer-transport-security: {client-cert-file: /c}",
        "peer-client-cert-file",
        "/c",
    ),
    ("3.5 3.6 3.7", "peer-transport-security: {client-key-file: /k}", "peer-client-key-file", "/k"),
    ("3.5 3.6 3.7", "peer-transport-security: {allowed-cn: [a]}", "peer-cert-allowed-cn", "a"),
    (
        "3.5 3.6 3.7",
        "peer-transport-security: {allowed-hostname: [h, i]}",
        "peer-cert-allowed-hostname",
        "h,i",
    ),
    (
        "3.6 3.7",
        "peer-transport-security: {skip-client-san-verification: true}",
        "peer-skip-client-san-verification",
        "true",
    ),
    ("3.6 3.7", "discovery-config: {token: t}", "discovery-token", "t"),
    (
        "3.6 3.7",
        "discovery-config: {client: {endpoints: ['http://h:1']}}",
        "discovery-endpoints",
        "http://h:1",
    ),
    (
        "3.6 3.7",
        "discovery-config: {client: {request-timeout: 9000000000}}",
        "discovery-request-timeout",
        "9s",
    ),
    (
        "3.6 3.7",
        "discovery-config: {client: {dial-timeout: 9000000000}}",
        "discovery-dial-timeout",
        "9s",
    ),
    (
        "3.6 3.7",
        "discovery-config: {client: {keepalive-time: 9000000000}}",
        "discovery-keepalive-time",
        "9s",
    ),
    (
        "3.6 3.7",
        "discovery-config: {client: {keepalive-timeout: 9000000000}}",
        "discovery-keepalive-timeout",
        "9s",
    ),
    ("3.6 3.7", "discovery-config: {client: {max-request-bytes: 9}}", "", ""),
    ("3.6 3.7", "discovery-config: {client: {max-recv-bytes: 9}}", "", ""),
    ("3.6 3.7", "discovery-config: {client: {secure: {cert: /c}}}", "discovery-cert", "/c"),
    ("3.6 3.7", "discovery-config: {client: {secure: {key: /k}}}", "discovery-key", "/k"),
    ("3.6 3.7", "discovery-config: {client: {secure: {cacert: /a}}}", "discovery-cacert", "/a"),
    ("3.6 3.7", "discovery-config: {client: {secure: {server-name: s}}}", "", ""),
    (
        "3.6 3.7",
        "discovery-config: {client: {secure: {insecure-transport: false}}}",
        "discovery-insecure-transport",
        "false",
    ),
    (
        "3.6 3.7",
        "discovery-config: {client: {secure: {insecure-skip-tls-verify: true}}}",
        "discovery-insecure-skip-tls-verify",
        "true",
    ),
    ("3.6 3.7", "discovery-config: {client: {auth: {username: u}}}", "discovery-user", "u"),
    ("3.6 3.7", "discovery-config: {client: {auth: {password: p}}}", "discovery-password", "p"),
    ("3.7", "discovery-config: {client: {auth: {token: t}}}", "", ""),
    ("3.4 3.5", "experimental-enable-v2v3: /v3", "experimental-enable-v2v3", "/v3"),
    (
        "3.4",
        "experimental-backend-bbolt-freelist-type: map",
        "backend-bbolt-freelist-type",
        "map",
    ),
)
"""The `experimental-` settings that have a newer name are listed below."""
EXPERIMENTAL = {
    "initial-corrupt-check": "true",
    "corrupt-check-time": "1000000000",
    "enable-lease-checkpoint": "true",
    "enable-lease-checkpoint-persist": "true",
    "compaction-batch-limit": "10",
    "watch-progress-notify-interval": "1000000000",
    "warning-apply-duration": "1000000000",
    "compact-hash-check-enabled": "true",
    "compact-hash-check-time": "1000000000",
    "compaction-sleep-interval": "1000000000",
    "bootstrap-defrag-threshold-megabytes": "10",
    "enable-distributed-tracing": "true",
    "distributed-tracing-address": "h:1",
    "distributed-tracing-service-name": "s",
    "distributed-tracing-instance-id": "i",
    "distributed-tracing-sampling-rate": "1",
    "downgrade-check-time": "1000000000",
    "memory-mlock": "true",
    "txn-mode-write-with-shared-buffer": "true",
    "stop-grpc-service-on-defrag": "true",
    "warning-unary-request-duration": "1000000000",
    "peer-skip-client-san-verification": "true",
}


def write(directory: Path, text: str) -> Path:
    path = directory / "etcd.yml"
    path.write_text(text)
    return path


def settings(directory: Path, text: str) -> dict[str, str]:
    return read_config_file(write(directory, text)).values


def loaded(directory: Path, text: str) -> ServerConfig:
    return load(["--config-file", str(write(directory, text))], {})


@pytest.mark.parametrize(
    ("line", "flag", "value"),
    [pytest.param(*row[1:], id=f"{row[1]} ({row[0]})") for row in SETTINGS],
)
def test_every_setting_of_etcd_is_accepted(
    tmp_path: Path, line: str, flag: str, value: str
) -> None:
    found = read_config_file(write(tmp_path, line))
    assert found.values == ({flag: value} if flag else {})
    assert bool(found.without_effect) is not bool(flag)


@pytest.mark.parametrize(("name", "value"), EXPERIMENTAL.items())
def test_every_experimental_setting_of_etcd_is_accepted(
    tmp_path: Path, name: str, value: str
) -> None:
    flag = FLAGS[f"experimental-{name}"].name
    assert list(settings(tmp_path, f"experimental-{name}: {value}")) == [flag]


def test_a_file_sets_what_flags_set(tmp_path: Path) -> None:
    path = write(
        tmp_path,
        """
name: m1
heartbeat-interval: 50
strict-reconfig-check: false
log-outputs: [stderr, /tmp/log]
initial-cluster: m1=http://127.0.0.1:2380
client-transport-security:
  cert-file: /c
peer-transport-security:
  key-file: /k
  allowed-cn: name
""",
    )
    assert read_config_file(path).values == {
        "name": "m1",
        "heartbeat-interval": "50",
        "strict-reconfig-check": "false",
        "log-outputs": "stderr,/tmp/log",
        "initial-cluster": "m1=http://127.0.0.1:2380",
        "cert-file": "/c",
        "peer-key-file": "/k",
        "peer-cert-allowed-cn": "name",
    }


# The settings in the sample files of etcd 3.4 and 3.7, combined.
SAMPLE = """
name: 'default'
data-dir:
wal-dir:
snapshot-count: 10000
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 0
listen-peer-urls: http://localhost:2380
listen-client-urls: http://localhost:2379
max-snapshots: 5
max-wals: 5
cors:
initial-advertise-peer-urls: http://localhost:2380
advertise-client-urls: http://localhost:2379
discovery:
discovery-fallback: 'proxy'
discovery-proxy:
discovery-srv:
initial-cluster:
initial-cluster-token: 'etcd-cluster'
initial-cluster-state: 'new'
strict-reconfig-check: false
enable-v2: true
enable-pprof: true
proxy: 'off'
proxy-failure-wait: 5000
proxy-refresh-interval: 30000
proxy-dial-timeout: 1000
proxy-write-timeout: 5000
proxy-read-timeout: 0
client-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
peer-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
  allowed-cn:
  allowed-hostname:
self-signed-cert-validity: 1
debug: false
log-level: debug
logger: zap
log-outputs: [stderr]
force-new-cluster: false
auto-compaction-mode: periodic
auto-compaction-retention: "1"
cipher-suites: [
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
]
tls-min-version: 'TLS1.2'
tls-max-version: 'TLS1.3'
"""


def test_etcds_sample_file_starts_a_member(tmp_path: Path) -> None:
    config = loaded(tmp_path, SAMPLE)
    assert config.auto_compaction.retention == 3600
    assert not config.cluster.is_strict
    (older,) = [note for note in config.notes if "older versions" in note]
    assert "enable-v2, proxy, proxy-failure-wait" in older
    assert "debug" in older


def test_the_file_that_k3s_writes_starts_a_member(tmp_path: Path) -> None:
    """k3s writes durations as integer nanoseconds."""
    config = loaded(
        tmp_path,
        """
advertise-client-urls: https://127.0.0.1:2379
client-transport-security: {client-cert-auth: false}
data-dir: /var/lib/rancher/k3s/server/db/etcd
election-timeout: 5000
experimental-initial-corrupt-check: true
experimental-watch-progress-notify-interval: 5000000000
heartbeat-interval: 500
initial-advertise-peer-urls: http://127.0.0.1:2380
initial-cluster: a-1=http://127.0.0.1:2380
initial-cluster-state: new
listen-client-http-urls: http://127.0.0.1:2382
listen-client-urls: http://127.0.0.1:2379
listen-metrics-urls: http://127.0.0.1:2381
listen-peer-urls: http://127.0.0.1:2380
log-outputs: [stderr]
logger: zap
name: a-1
peer-transport-security: {client-cert-auth: false}
snapshot-count: 10000
socket-options: {reuse-address: true, reuse-port: true}
""",
    )
    assert config.watch_progress_interval_s == 5
    assert config.corruption.at_start
    assert config.raft.election_timeout_ms == 5000


@pytest.mark.parametrize("word", ["007", "1:30", "on", "no", "0x10", "1.10", "2026-12-22", "'~'"])
def test_a_string_is_not_reinterpreted(tmp_path: Path, word: str) -> None:
    assert settings(tmp_path, f"name: {word}") == {"name": word.strip("'")}


@pytest.mark.parametrize(
    ("word", "number"),
    [("007", 7), ("08", 8), ("0o17", 15), ("0b11", 3), ("1_000", 1000), ("1.0", 1), ("'5'", 5)],
)
def test_numbers_are_parsed_by_the_rules_of_go(tmp_path: Path, word: str, number: int) -> None:
    """Recorded from etcd 3.7, except for the quoted one, which etcd rejects."""
    assert settings(tmp_path, f"max-wals: {word}") == {"max-wals": str(number)}


def test_a_duration_may_have_a_unit(tmp_path: Path) -> None:
    text = "grpc-keepalive-timeout: 30s\ngrpc-keepalive-interval: 1500000001"
    assert settings(tmp_path, text) == {
        "grpc-keepalive-timeout": "30s",
        "grpc-keepalive-interval": "1500000001ns",
    }


def test_a_retention_without_a_unit_is_in_hours(tmp_path: Path) -> None:
    assert loaded(tmp_path, "auto-compaction-retention: 1").auto_compaction.retention == 3600


def test_an_empty_value_keeps_the_default(tmp_path: Path) -> None:
    text = "name:\nauto-tls: ~\nmax-wals: null\nlog-outputs: []\npeer-transport-security:\n"
    assert settings(tmp_path, text) == {}


def test_zero_means_the_default_where_it_does_in_etcd(tmp_path: Path) -> None:
    names = (
        "snapshot-count",
        "compaction-batch-limit",
        "max-concurrent-streams",
        "bcrypt-cost",
        "auth-token-ttl",
        "self-signed-cert-validity",
        "watch-progress-notify-interval",
    )
    zeros = loaded(tmp_path, "".join(f"{name}: 0\n" for name in names))
    defaults = loaded(tmp_path, "")
    assert zeros == defaults


def test_the_file_does_not_require_advertise_client_urls(tmp_path: Path) -> None:
    config = loaded(tmp_path, "listen-client-urls: http://127.0.0.1:4001")
    assert config.listen.advertised_client_urls == ("http://localhost:2379",)


def test_settings_are_case_insensitive_and_support_merge_keys(tmp_path: Path) -> None:
    text = "Peer-Transport-Security: &tls {Cert-File: /c}\nclient-transport-security: {<<: *tls}\n"
    assert settings(tmp_path, text) == {"peer-cert-file": "/c", "cert-file": "/c"}


def test_a_newer_name_of_a_setting_wins(tmp_path: Path) -> None:
    lines = ["memory-mlock: true", "experimental-memory-mlock: false"]
    for text in ("\n".join(lines), "\n".join(reversed(lines))):
        assert settings(tmp_path, text) == {"memory-mlock": "true"}


def test_a_file_overrides_flags_and_variables_with_a_warning(tmp_path: Path) -> None:
    path = write(tmp_path, "max-txn-ops: 7\n")
    config = load(["--config-file", str(path), "--max-txn-ops", "9"], {"ETCD_NAME": "x"})
    assert config.limits.txn_ops_max == 7
    assert config.name == "default"
    assert any("are ignored" in note for note in config.notes)


def test_allowed_cn_and_allowed_hostname_are_mutually_exclusive(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationRefused, match="mutually exclusive"):
        loaded(tmp_path, "client-transport-security: {allowed-cn: [a], allowed-hostname: [b]}")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            "proxy: 'on'",
            "invalid value .on. for proxy: the etcd v2 proxy is not supported",
        ),
        ("no-such-flag: 1", "unknown setting 'no-such-flag'$"),
        ("no-such-flag:", "unknown setting 'no-such-flag'$"),
        ("listen-client-url: a", "unknown setting .*, did you mean 'listen-client-urls'"),
        ("client-transport-security: {nonsense: 1}", "client-transport-security.nonsense"),
        ("discovery-config: {tokens: a}", "did you mean 'discovery-config.token'"),
        ("peer-transport-security: true", "peer-transport-security is a group of settings"),
        ("name: {a: b}", "name is one value"),
        ("heartbeat-interval: fast", '"fast" for heartbeat-interval: an integer is expected'),
        ("heartbeat-interval: 1.5", '"1.5" for heartbeat-interval: an integer'),
        ("heartbeat-interval: -1", '"-1" for heartbeat-interval: an integer'),
        ("auto-tls: maybe", '"maybe" for auto-tls: true or false is expected'),
        ("grpc-keepalive-timeout: 1:30", "nanoseconds, or a duration such as 10s"),
        ("listen-client-urls: foo", "URL scheme must be http"),
        ("- a\n- b", "not a YAML mapping"),
        ("name: a\ndata-dir:\u00a0/var/lib/etcd", "line 2 has a no-break space"),
        ("name: a\u00a0", "line 1 has a no-break space"),
        ("a: [", "error loading config file"),
        ("a: " + "[" * 5000, "nested too deeply"),
        ("a: \0", "error loading config file"),
    ],
)
def test_an_invalid_file_is_reported_in_one_line(tmp_path: Path, text: str, expected: str) -> None:
    with pytest.raises(FlagError, match=expected) as refused:
        settings(tmp_path, text)
    assert "\n" not in str(refused.value)


def test_common_file_encodings_are_accepted(tmp_path: Path) -> None:
    file = tmp_path / "etcd.yml"
    text = "# with a hard\u00a0\r\nname: Zo\u00eb\r\nheartbeat-interval: 200\r\n"
    for encoding in ("utf-8", "utf-8-sig", "utf-16"):
        file.write_bytes(text.encode(encoding))
        assert read_config_file(file).values == {"name": "Zo\u00eb", "heartbeat-interval": "200"}
    file.write_bytes(text.encode("latin-1"))
    with pytest.raises(FlagError, match="line 1 is not UTF-8: save the file as UTF-8"):
        read_config_file(file)


def test_a_missing_file_is_named(tmp_path: Path) -> None:
    with pytest.raises(FlagError, match=r"nothing\.yml"):
        read_config_file(tmp_path / "nothing.yml")
