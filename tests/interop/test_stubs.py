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


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    with Cluster(1) as cluster:
        yield cluster.endpoints[0]


def example(start: str) -> str:
    page = blocks(ROOT / "docs/guides/gateway.md")
    (text,) = (block.text for block in page if block.text.startswith(start))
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


def test_go_stubs(address: str, tmp_path: Path) -> None:
    shutil.copytree(ROOT / "tests/interop/peers/stubs", tmp_path, dirs_exist_ok=True)
    run("bash", "-euc", example("protoc"), cwd=tmp_path)
    assert run("go", "run", ".", address, cwd=tmp_path).splitlines() == [
        "watched: Go",
        "locked: lock/ff",
        "elected: election/ff",
        "times: 1",
    ]
