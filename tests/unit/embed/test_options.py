"""The arguments of a node are checked before anything is created, and become valid flags."""

import base64
import random
from pathlib import Path

import pytest

from kvstore.client import Tls
from kvstore.embed import AsyncNode, Certificates, InvalidOptions, Node, generate_secret
from kvstore.embed.secret import checked_secrets
from kvstore.server.config.settings import load

SECRET = "6f1ed002ab5595859014ebf0951522d9b1946ac92492d2347c6235b4d2611184"
LOCAL = {"address": "127.0.0.1:2380", "peers": ["127.0.0.1:2380"]}


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"address": "127.0.0.1:2380"}, "needs both address"),
        ({"peers": ["127.0.0.1:2380"]}, "needs both address"),
        ({"listen_address": "127.0.0.1:2380"}, "needs both address"),
        (LOCAL | {"address": "app1"}, "'app1' is not an address"),
        (LOCAL | {"address": "http://app1:2380"}, "is not an address"),
        (LOCAL | {"address": "127.0.0.1:0"}, "is not an address"),
        (LOCAL | {"peers": ["127.0.0.1:1,127.0.0.1:2"]}, "peers: .* is not an address"),
        (LOCAL | {"peers": ["localhost:1", "LocalHost:1"]}, "peers has localhost:1 twice"),
        (LOCAL | {"peers": [2380]}, "peers: 2380 is not an address"),
        (LOCAL | {"address": "0.0.0.0:2380", "secret": SECRET}, "no node can be reached"),
        (LOCAL | {"address": "app1:2380"}, "app1:2380 is not on loopback"),
        (LOCAL | {"peers": "127.0.0.1:2380,app2:2380"}, "app2:2380 is not on loopback"),
        (LOCAL | {"listen_address": "0.0.0.0:2380"}, "is not on loopback"),
        ({"client_address": "[::]:2379"}, "is not on loopback"),
        ({"secret": SECRET, "tls": Certificates(ca="a", certificate="b", key="c")}, "not both"),
        ({"tls": Tls()}, "Certificates"),
        ({"secret": []}, "secret must be a string"),
        ({"secret": SECRET.encode()}, "secret must be a string"),
        ({"voters": 0}, "voters must be a positive integer"),
        ({"forget_after": 0}, "forget_after must be a positive number"),
        ({"replace_voter_after": "1m"}, "replace_voter_after must be a positive number"),
        ({"timeout": float("nan")}, "timeout must be a positive number"),
        ({"flags": "--enable-ui"}, "flags is a list"),
        ({"flags": ["--quota-backend-bytes", "1"]}, "does not have the form"),
        ({"flags": ["--data-dir=x"]}, "use directory="),
        ({"flags": ["---peer-insecure-bind"]}, "does not have the form"),
        ({"flags": ["--peer-insecure-bind"]}, "use secret="),
        ({"flags": ["--listen-client-http-urls=http://0.0.0.0:1"]}, "use client_address="),
        ({"flags": ["--log-level=warn"]}, "configure the logger"),
        ({"flags": ["--force-new-cluster"]}, "at every restart"),
    ],
)
def test_a_mistake_is_named_before_the_directory_is_created(tmp_path, options, message):
    with pytest.raises(InvalidOptions, match=message):
        Node(tmp_path / "data", **options)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    "weak",
    [
        "",
        "hunter2",
        SECRET[:32],
        "0" * 64,
        "deadbeef" * 8,
        "correct-horse-battery-staple-and-several-more-words",
        "A long sentence, which somebody has made up, is not random.",
    ],
)
def test_a_weak_secret_is_refused_without_being_shown(weak):
    with pytest.raises(InvalidOptions, match="too weak") as raised:
        checked_secrets([SECRET, weak])
    assert not weak or weak not in str(raised.value)


def test_random_secrets_are_accepted_in_the_usual_encodings():
    generator = random.Random(1)
    for _ in range(200):
        raw = generator.randbytes(generator.randint(32, 48))
        texts = raw.hex(), base64.b64encode(raw).decode(), base64.urlsafe_b64encode(raw).decode()
        for text in (*texts, texts[2].rstrip("=")):
            assert checked_secrets(f"{text}\n") == (text,)
    assert checked_secrets(generate_secret()) != checked_secrets(generate_secret())


def test_a_tilde_is_the_home_directory(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    options = AsyncNode("~/data", tls=Certificates(ca="~/a", certificate="b", key="c"))._options
    assert (options.directory.data, options.tls.ca) == (tmp_path / "data", str(tmp_path / "a"))
    with pytest.raises(InvalidOptions, match="no such home directory"):
        AsyncNode("~no-such-user/data")


def configured(directory: Path, **arguments):
    options = AsyncNode(directory, **arguments)._options
    options.directory.create()
    for name, content in options.derived_files().items():
        (options.directory.path / name).write_text(content)
    assert SECRET not in repr((options, options.shared(), options.member_flags()))
    return load(options.member_flags(), {})


def test_compaction_and_defragmentation_are_on_unless_a_flag_says_otherwise(tmp_path):
    default = configured(tmp_path)
    assert default.auto_compaction.retention == 3600
    assert default.auto_compaction.is_unattended
    assert not default.auto_compaction.is_early
    assert configured(tmp_path, flags=["--auto-compaction-early"]).auto_compaction.is_early
    assert default.auto_defragmentation_bytes > 0
    changed = configured(tmp_path, flags=["--auto-compaction-retention=0"])
    assert changed.auto_compaction.retention == 0


def test_a_node_with_a_name_listens_everywhere_and_requires_certificates(tmp_path):
    peers = ["app2:2380", "App1:2380", "[fd00::3]:2380"]
    config = configured(
        tmp_path,
        address="app1:2380",
        peers=peers,
        secret=SECRET,
        client_address="0.0.0.0:2379",
        replace_voter_after=None,
        forget_after=1.5,
    )
    listen, listed = config.listen, config.cluster.peers
    assert list(map(str, listen.peer_urls)) == ["https://0.0.0.0:2380"]
    assert listen.advertised_client_urls == ("https://app1:2379",)
    assert listed.listed == ("https://[fd00::3]:2380", "https://app1:2380", "https://app2:2380")
    assert (listed.replace_voter_after_s, listed.forget_after_s) == (0, 1.5)
    assert "" != listen.peer_tls.trusted_ca != listen.client_tls.trusted_ca != ""
