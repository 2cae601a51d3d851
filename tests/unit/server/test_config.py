"""Configuration validation reports every problem, with etcd's messages where it has one."""

import json
from pathlib import Path

import pytest

from kvstore.base.limits import GIB, MIB
from kvstore.server.config.log import Rotation
from kvstore.server.config.parser import FlagError
from kvstore.server.config.settings import ConfigurationRefused, ServerConfig, load
from tests.support.tls.files import TlsFiles


def problems(*arguments: str) -> list[str]:
    with pytest.raises(ConfigurationRefused) as refused:
        load(arguments, {})
    return list(refused.value.problems)


def bootstrap_problems(*arguments: str) -> list[str]:
    return load(arguments, {}).bootstrap_problems()


def test_without_flags_it_is_the_default_member_of_etcd() -> None:
    config = load([], {})
    assert config.name == "default"
    assert config.data_dir == Path("default.etcd")
    assert config.wal_directory == Path("default.etcd/member/wal")
    assert [str(url) for url in config.listen.client_urls] == ["http://localhost:2379"]
    assert str(config.cluster) == "default=http://localhost:2380"
    assert config.limits.quota_bytes == 2 * GIB
    assert config.bootstrap_problems() == []


def test_a_member_alone_is_a_cluster_at_the_urls_it_advertises() -> None:
    config = load(["--name", "a", "--initial-advertise-peer-urls", "http://10.0.0.1:2380"], {})
    assert str(config.cluster) == "a=http://10.0.0.1:2380"
    assert config.bootstrap_problems() == []


@pytest.mark.parametrize("flag", ["--busy-poll", "--stay-awake"])
def test_busy_polling_is_opt_in(flag: str) -> None:
    assert load([], {}).busy_poll_s == 0
    assert load([f"{flag}=500us"], {}).busy_poll_s == pytest.approx(0.0005)


def test_the_queues_of_a_member_grow_with_the_request_limit() -> None:
    for arguments, size in (([], 64 * MIB), ([f"--max-request-bytes={100 * MIB}"], 400 * MIB)):
        limits = load(arguments, {}).limits
        assert (limits.forwarded_bytes_max, limits.connection_unsent_bytes_max) == (size, size)


def test_values_reach_the_places_that_use_them() -> None:
    config = load(
        [
            "--snapshot-count=5",
            "--max-txn-ops=6",
            "--max-request-bytes=7",
            "--grpc-keepalive-min-time=8s",
            "--watch-progress-notify-interval=100ms",
            "--quota-backend-bytes=9000",
            "--wal-dir=/wal",
        ],
        {},
    )
    assert config.limits.snapshot_entries == 5
    assert config.limits.txn_ops_max == 6
    assert config.limits.request_bytes_max == 7
    assert config.limits.ping_interval_min_s == 8
    assert config.watch_progress_interval_s == pytest.approx(0.1)
    assert config.limits.quota_bytes == 9000
    assert config.wal_directory == Path("/wal")


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (
            ["--election-timeout=100"],
            "--election-timeout[100ms] should be at least as 5 times as "
            "--heartbeat-interval[100ms]",
        ),
        (
            ["--election-timeout=60000"],
            "--election-timeout[60000ms] is too long, and should be set less than 50000ms",
        ),
        (["--heartbeat-interval=0"], "--heartbeat-interval must be >0 (set to 0ms)"),
        (
            ["--listen-client-urls=http://127.0.0.1:1"],
            "--advertise-client-urls is required when --listen-client-urls is set explicitly",
        ),
        (
            ["--listen-peer-urls=http://example.com:2380"],
            "expected IP in URL for binding (http://example.com:2380)",
        ),
        (
            ["--initial-advertise-peer-urls=http://:2380"],
            '--initial-advertise-peer-urls "http://:2380" must be "host:port" '
            "(unexpected empty host (http://:2380))",
        ),
        (
            ["--listen-metrics-urls=https://127.0.0.1:1"],
            "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url",
        ),
        (["--logger=foo"], 'unknown logger option "foo"'),
        (["--log-level=foo"], 'unrecognized level: "foo"'),
        (
            ["--initial-cluster=foo"],
            "error setting up initial cluster: URL scheme must be http, https, unix, or unixs: ",
        ),
    ],
)
def test_a_single_mistake_is_reported_with_etcds_message(arguments: list[str], text: str) -> None:
    assert problems(*arguments) == [text]


@pytest.mark.parametrize(
    "argument",
    [
        "--auth-token=",
        "--auto-compaction-mode=",
        "--auto-compaction-retention=",
        "--log-format=",
        "--log-level=",
        "--log-level=INFO",
        "--log-rotation-config-json=",
        "--metrics=",
        "--tls-min-version=",
    ],
)
def test_other_spellings_of_a_default_that_etcd_accepts_mean_that_default(argument: str) -> None:
    assert load([argument], {}) == load([], {})


@pytest.mark.parametrize(
    ("argument", "warning"),
    [
        ("--logger=capnslog", "capnslog"),
        ("--bcrypt-cost=99", "using 10"),
        ("--v2-deprecation=write-only-skip-check", "v2-deprecation"),
        ("--peer-election-timeout=1000", "peer-election-timeout"),
        (
            "--cipher-suites=TLS_RSA_WITH_3DES_EDE_CBC_SHA,TLS_RSA_WITH_AES_128_CBC_SHA256",
            "TLS_RSA_WITH_3DES_EDE_CBC_SHA is insecure",
        ),
    ],
)
def test_an_etcd_setting_without_effect_causes_a_warning(argument: str, warning: str) -> None:
    config = load([argument], {})
    (found,) = config.notes
    assert warning in found
    assert config.auth.bcrypt_cost == 10


def test_warning_is_the_level_warn() -> None:
    assert load(["--log-level=warning"], {}).log.level == "warn"


def test_all_problems_are_reported_together() -> None:
    found = problems(
        "--election-timeout=60000", "--logger=foo", "--log-format=x", "--max-txn-ops=0"
    )
    assert len(found) == 4


def test_log_rotation_is_configured_as_in_etcd() -> None:
    rotated = ["--enable-log-rotation", "--log-outputs=stderr,/tmp/kv.log"]
    config = load([*rotated, '--log-rotation-config-json={"maxsize": 3, "compress": true}'], {})
    assert config.log.rotation == Rotation(bytes_max=3 * MIB, compresses=True)
    assert load(["--log-outputs=/tmp/kv.log"], {}).log.rotation is None
    (found,) = problems("--enable-log-rotation")
    assert "one file" in found


@pytest.mark.parametrize("text", ["{", "[]", '{"maxsize": "3"}', '{"maxage": -1}', '{"max": 1}'])
def test_an_invalid_rotation_config_is_refused(text: str) -> None:
    with pytest.raises(FlagError, match="log-rotation-config-json"):
        load([f"--log-rotation-config-json={text}"], {})


@pytest.mark.parametrize(
    "argument",
    ["--discovery=x", "--discovery-proxy=y"],
)
def test_an_unsupported_flag_is_refused_by_name(argument: str) -> None:
    (found,) = problems(argument)
    assert found.startswith(f"{argument.partition('=')[0]} is not supported")


def test_an_unsupported_flag_may_be_set_to_its_default() -> None:
    load(["--client-cert-auth=f", "--auth-token", "simple", "--corrupt-check-time=0"], {})


def test_incomplete_or_conflicting_bootstrap_flags_are_refused() -> None:
    assert problems("--discovery-token=x") == [
        "both --discovery-token and --discovery-endpoints must be set"
    ]
    service = ["--discovery-token=x", "--discovery-endpoints=127.0.0.1:1"]
    (found,) = problems(*service, "--initial-cluster=default=http://localhost:2380")
    assert found.startswith("multiple discovery or bootstrap flags are set. Choose one of")
    assert problems(*service, "--discovery-cert=c.pem") == [
        "both --discovery-cert and --discovery-key must be set"
    ]
    config = load([*service, "--discovery-user=me:secret"], {})
    assert config.cluster.discovery.password == "secret"
    assert "secret" not in json.dumps(config.shown())


def test_tls_urls_are_refused_without_a_certificate() -> None:
    urls = [
        "--listen-client-urls=https://127.0.0.1:1",
        "--advertise-client-urls=https://127.0.0.1:1",
    ]
    (found,) = problems(*urls)
    assert found == ("cannot listen on TLS for 127.0.0.1:1: KeyFile and CertFile are not presented")
    load([*urls, "--auto-tls"], {})


def test_a_certificate_without_its_key_is_refused() -> None:
    (found, missing) = problems("--peer-cert-file=/nowhere.pem")
    assert found == "KeyFile and CertFile must both be present[key: , cert: /nowhere.pem]"
    assert missing == "/nowhere.pem: no such file"


def test_settings_without_effect_cause_warnings_not_errors() -> None:
    config = load(["--max-wals=3", "--max-snapshots=5"], {"ETCD_NONSENSE": "1"})
    assert config.notes == (
        "--max-wals=3 has no effect on this server",
        "unrecognized environment variable ETCD_NONSENSE",
    )


def test_legacy_flags_share_one_warning() -> None:
    config = load(["--enable-v2=false", "--debug", "--proxy", "off"], {"ETCD_ENABLE_V2": "yes"})
    assert config.notes == (
        "settings of older versions of etcd have no effect: enable-v2, debug, proxy",
        "unrecognized environment variable ETCD_ENABLE_V2",
    )


def test_the_flags_that_kubeadm_writes_start_a_member() -> None:
    config = load(
        [
            "--advertise-client-urls=http://127.0.0.1:2379",
            "--client-cert-auth=false",
            "--data-dir=/var/lib/etcd",
            "--experimental-initial-corrupt-check=true",
            "--experimental-watch-progress-notify-interval=5s",
            "--initial-advertise-peer-urls=http://127.0.0.1:2380",
            "--initial-cluster=node=http://127.0.0.1:2380",
            "--listen-client-urls=http://127.0.0.1:2379,http://127.0.0.1:4001",
            "--listen-metrics-urls=http://127.0.0.1:2381",
            "--listen-peer-urls=http://127.0.0.1:2380",
            "--name=node",
            "--peer-client-cert-auth=false",
            "--snapshot-count=10000",
        ],
        {},
    )
    assert config.notes == ()
    assert config.corruption.at_start
    assert config.watch_progress_interval_s == 5


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost", "127.8.8.8", "[::1]"])
def test_a_loopback_peer_url_needs_no_tls(host: str) -> None:
    load([f"--listen-peer-urls=http://{host}:2380"], {})


@pytest.mark.parametrize("host", ["0.0.0.0", "10.1.2.3", "[::]"])
def test_a_public_peer_url_without_tls_needs_peer_insecure_bind(host: str) -> None:
    listen = f"--listen-peer-urls=http://{host}:2380"
    (found,) = problems(listen)
    assert "--peer-insecure-bind" in found
    load([listen, "--peer-insecure-bind"], {})


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (
            ["--name=x", "--initial-cluster=a=http://127.0.0.1:2380"],
            'couldn\'t find local name "x" in the initial cluster configuration',
        ),
        (
            ["--initial-cluster=default=http://127.0.0.1:2381"],
            "--initial-cluster has default=http://127.0.0.1:2381 but missing from "
            "--initial-advertise-peer-urls=http://localhost:2380 "
            '(resolved urls: "http://localhost:2380" != "http://127.0.0.1:2381")',
        ),
        (
            ["--initial-cluster=default=http://localhost:2380,default=http://localhost:2381"],
            "--initial-cluster has default=http://localhost:2381 but missing from "
            "--initial-advertise-peer-urls=http://localhost:2380 "
            '(len(["http://localhost:2380"]) != '
            'len(["http://localhost:2380" "http://localhost:2381"]))',
        ),
        (
            ["--initial-cluster=default=http://localhost:2380,b=http://localhost:2380"],
            "initial cluster b=http://localhost:2380,default=http://localhost:2380 "
            "has duplicate url",
        ),
        (
            [
                "--initial-advertise-peer-urls=http://127.0.0.1:1,http://127.0.0.1:2",
                "--initial-cluster=default=http://127.0.0.1:1",
            ],
            "--initial-advertise-peer-urls has http://127.0.0.1:2 but missing from "
            "--initial-cluster=default=http://127.0.0.1:1,default=http://127.0.0.1:2",
        ),
    ],
)
def test_a_new_member_must_find_itself_in_its_cluster(arguments: list[str], text: str) -> None:
    assert bootstrap_problems(*arguments) == [text]


def test_localhost_and_its_address_are_equivalent() -> None:
    assert bootstrap_problems("--initial-cluster=default=http://127.0.0.1:2380") == []


def test_a_joining_member_need_not_advertise_what_the_cluster_lists() -> None:
    arguments = ["--initial-cluster=default=http://10.0.0.1:1", "--initial-cluster-state=existing"]
    assert bootstrap_problems(*arguments) == []


def test_a_negative_quota_disables_the_quota() -> None:
    assert load(["--quota-backend-bytes=-1"], {}).limits.quota_bytes == -1


def test_configurations_compare_by_value() -> None:
    config: ServerConfig = load(["--name", "a"], {})
    assert config == load([], {"ETCD_NAME": "a"})


def test_a_configuration_can_be_shown_as_json() -> None:
    shown = json.loads(json.dumps(load(["--name", "a"], {}).shown()))
    assert shown["listen"]["client_urls"] == ["http://localhost:2379"]
    assert shown["cluster"]["initial_members"] == {"a": ["http://localhost:2380"]}
    assert shown["wal_dir"] is None


@pytest.mark.parametrize(
    ("flag", "text"),
    [
        (
            "--initial-cluster=default=http://localhost:2380",
            "cannot be used with --initial-cluster",
        ),
        ("--initial-advertise-peer-urls=http://a:1,http://b:1", "exactly one URL"),
        ("--auto-repair=false", "needs --auto-repair"),
        ("--voters=0", "at least 1"),
        ("--forget-after=-1s", "must not be negative"),
    ],
)
def test_a_flag_that_does_not_go_with_peers_is_refused(flag: str, text: str) -> None:
    (problem,) = problems("--peers=http://localhost:2380", flag)
    assert text in problem


def test_voters_are_kept_only_with_peers() -> None:
    assert problems("--voters=5") == ["--voters needs --peers"]


@pytest.mark.parametrize(
    ("argument", "text"),
    [
        ("--auth-token=oauth", 'unknown token type "oauth": simple or jwt'),
        ("--auth-token=jwt,colour=red", 'invalid option "colour"'),
        ("--auth-token=jwt,ttl", 'invalid option "ttl"'),
        ("--auth-token=jwt,ttl=1m,ttl=2m", 'invalid option "ttl"'),
        ("--auth-token=jwt,ttl=soon", 'invalid ttl "soon"'),
        ("--auth-token=jwt,sign-method=HS256,priv-key=/missing/key", "/missing/key"),
        ("--cluster-version-max=999", "this release supports versions 1 to"),
    ],
)
def test_an_invalid_value_is_refused_with_its_flag(argument, text):
    with pytest.raises((ConfigurationRefused, FlagError)) as refused:
        load([argument], {})
    assert argument.partition("=")[0].removeprefix("--") in str(refused.value)
    assert text in str(refused.value)


def test_unusable_tls_files_are_refused_by_name(tmp_path):
    files = TlsFiles(tmp_path)
    (certificate, key), (_, other_key) = files.pair("client"), files.pair("foreign")
    (garbage := tmp_path / "garbage").write_text("no PEM")
    pair, ca = [f"--cert-file={certificate}", f"--key-file={key}"], files.path("ca")
    for arguments, text in (
        ([f"--cert-file={garbage}"], str(garbage)),
        ([f"--key-file={garbage}"], str(garbage)),
        ([f"--key-file={other_key}"], f"{other_key} is not the key of"),
        ([f"--trusted-ca-file={garbage}"], str(garbage)),
        ([f"--client-crl-file={tmp_path / 'crl.pem'}"], "requires a trusted CA file"),
        ([f"--client-crl-file={garbage}", f"--trusted-ca-file={ca}"], str(garbage)),
        ([f"--client-cert-file={certificate}"], "must both be present or both absent"),
    ):
        (problem,) = problems(*pair, *arguments)
        assert text in problem
