"""The manual's commands generate stubs that work; run by `scripts/stubs.sh`."""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from kvstore.testing import Cluster
from tests.support.readme import ROOT, blocks

TOOLS = os.environ.get("KVSTORE_PROTOC")
"""A directory with protoc, its Go plugins, and a Python that has grpcio-tools."""
pytestmark = pytest.mark.skipif(not TOOLS, reason="run by tests/interop/scripts/stubs.sh")
GUIDE = "docs/guides/gateway.md"
PROTO_README = "proto/README.md"


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    with Cluster(1) as cluster:
        yield cluster.endpoints[0]


def example(start: str, page: str = GUIDE) -> str:
    (text,) = (block.text for block in blocks(ROOT / page) if block.text.startswith(start))
    return text


def run(*command: str, cwd: Path) -> str:
    path = f"{TOOLS}:{Path(sys.executable).parent}:{os.environ['PATH']}"
    environment = {**os.environ, "PATH": path}
    return subprocess.check_output(command, cwd=cwd, env=environment, text=True)


def test_python_stubs(address: str, tmp_path: Path) -> None:
    run("bash", "-euc", example("python -m grpc_tools.protoc"), cwd=tmp_path)
    program = example("import grpc").replace("127.0.0.1:2379", address)
    program += "import revisions_pb2_grpc, v3election_pb2_grpc, v3lock_pb2_grpc\n"
    assert run("python", "-c", program, cwd=tmp_path) == "b'Python'\n"
    program += (
        f"from kvstore.client import Client\nprint(Client('{address}').get('language').value)"
    )
    assert run(sys.executable, "-c", program, cwd=tmp_path) == 2 * "b'Python'\n"


def test_python_stubs_from_a_copy_of_proto_share_a_process(address: str, tmp_path: Path) -> None:
    run("cp", "-r", str(ROOT / "proto"), ".", cwd=tmp_path)
    run("bash", "-euc", example("python -m grpc_tools.protoc", PROTO_README), cwd=tmp_path)
    for name in ("rpc", "kv", "auth"):
        (tmp_path / f"{name}.proto").write_text(f'syntax = "proto3"; message Other_{name} {{}}')
        run("protoc", "-I.", "--python_out=.", f"{name}.proto", cwd=tmp_path)
    modules = ", ".join(f"{path.stem}_pb2_grpc" for path in ROOT.glob("proto/etcd_api/*.proto"))
    program = f"""
import rpc_pb2 as other_rpc, kv_pb2 as other_kv, auth_pb2 as other_auth
import grpc
from etcd_api import rpc_pb2, {modules}
from kvstore.client import Client

with grpc.insecure_channel("{address}") as channel, Client("{address}") as client:
    rpc_pb2_grpc.KVStub(channel).Put(rpc_pb2.PutRequest(key=b"layout", value=b"nested"))
    print(client.get("layout").value, other_rpc.DESCRIPTOR.name, rpc_pb2.DESCRIPTOR.name)
"""
    printed = run(sys.executable, "-c", program, cwd=tmp_path)
    assert printed == "b'nested' rpc.proto etcd_api/rpc.proto\n"


@pytest.mark.parametrize("page", [GUIDE, PROTO_README])
def test_go_stubs(page: str, tmp_path: Path) -> None:
    run("cp", "-r", str(ROOT / "proto"), ".", cwd=tmp_path)
    shutil.copytree(ROOT / "tests/interop/peers/stubs", tmp_path, dirs_exist_ok=True)
    run("bash", "-euc", example("protoc", page), cwd=tmp_path)
    with Cluster(1) as cluster:  # not shared: the program grants a lease with a fixed ID
        printed = run("go", "run", ".", cluster.endpoints[0], cwd=tmp_path)
    assert printed.splitlines() == [
        "watched: Go",
        "locked: lock/ff",
        "elected: election/ff",
        "times: 1",
    ]
