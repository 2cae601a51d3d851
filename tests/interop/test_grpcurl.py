"""grpcurl works with and without .proto files; run by `scripts/grpcurl.sh`."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from kvstore.testing import Cluster
from tests.e2e.test_reflection import SERVICES
from tests.support.readme import ROOT, blocks

pytestmark = pytest.mark.skipif(
    not os.environ.get("KVSTORE_GRPC_TOOLS"), reason="run by tests/interop/scripts/grpcurl.sh"
)
KEY = '{"key": "Z3JlZXRpbmc="}'
VALUE = '"value": "aGVsbG8="'


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    with Cluster(1) as cluster, cluster.client() as client:
        client.put("greeting", "hello")
        yield cluster.endpoints[0]


def grpcurl(*arguments: str) -> str:
    return subprocess.check_output(["grpcurl", "-plaintext", *arguments], cwd=ROOT, text=True)


def test_the_examples_of_the_manual(address: str) -> None:
    page = blocks(ROOT / "docs/guides/gateway.md")
    script = "".join(block.text for block in page if block.text.startswith("grpcurl"))
    printed = subprocess.check_output(
        ["bash", "-euc", script.replace("127.0.0.1:2379", address)],
        env={**os.environ, "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"},
        text=True,
    )
    assert "\netcdserverpb.KV\n" in printed
    assert "bytes range_end = 2;" in printed
    assert printed.count(VALUE) == 2


def test_every_listed_service_and_method_is_described(address: str) -> None:
    services = grpcurl(address, "list").split()
    assert sorted(services) == sorted(SERVICES)
    assert grpcurl(address, "describe").count(" is a service:") == len(services)
    for service in services:
        method, *_ = grpcurl(address, "list", service).split()
        assert f"{method} is a method:" in grpcurl(address, "describe", method)


def test_internal_messages_are_not_described(address: str) -> None:
    with pytest.raises(subprocess.CalledProcessError):
        grpcurl(address, "describe", "kvstorepb.MemberAttributes")


@pytest.mark.parametrize(
    ("directory", "file"), [("proto", "etcd_api/rpc.proto"), ("proto/etcd", "rpc.proto")]
)
def test_the_import_paths_of_the_repository(directory: str, file: str, address: str) -> None:
    files = ("-import-path", directory, "-proto", file)
    assert VALUE in grpcurl(*files, "-d", KEY, address, "etcdserverpb.KV/Range")


def test_a_stream(address: str) -> None:
    assert VALUE in grpcurl("-d", KEY, address, "etcdserverpb.KV/RangeStream")


def test_authentication(address: str) -> None:
    root = '{"name": "root", "password": "secret"}'
    grpcurl("-d", root, address, "etcdserverpb.Auth/UserAdd")
    grpcurl("-d", '{"user": "root", "role": "root"}', address, "etcdserverpb.Auth/UserGrantRole")
    grpcurl(address, "etcdserverpb.Auth/AuthEnable")
    with pytest.raises(subprocess.CalledProcessError):
        grpcurl("-d", KEY, address, "etcdserverpb.KV/Range")
    token = json.loads(grpcurl("-d", root, address, "etcdserverpb.Auth/Authenticate"))["token"]
    assert VALUE in grpcurl("-H", f"token: {token}", "-d", KEY, address, "etcdserverpb.KV/Range")
    grpcurl("-H", f"token: {token}", address, "etcdserverpb.Auth/AuthDisable")
