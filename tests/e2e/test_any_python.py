"""Everything for development runs without what only Linux, or only some builds of Python, have.

Each command runs "like macOS", which also affects compiled modules and the members that it starts.
"""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.machines import like
from tests.support.ports import free_base_port

pytestmark = pytest.mark.slow

CLUSTER = """
import asyncio, os, subprocess, sys, urllib.request
from kvstore.testing import Cluster

assert not hasattr(os, "fdatasync")

def control(*words):
    subprocess.run([sys.executable, "-m", "kvstore.cli.control", *words], check=True)

async def read(cluster):
    async with cluster.async_client() as client:
        return (await client.get("key")).value

with Cluster(3, flags=()) as cluster:
    with cluster.client() as client:
        client.put("key", "value")
    leader = cluster.leader()
    cluster.partition(leader)
    cluster.leader(other_than=leader)
    cluster.kill(*cluster.members)
    cluster.heal()
    first = cluster.members[0]
    control("--endpoints", first.endpoint, "--command-timeout", "60s", "defrag")
    control("--endpoints", first.endpoint, "snapshot", "save", "backup")
    control("snapshot", "restore", "backup", "--data-dir", "restored")
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"http://{first.endpoint}/metrics") as response:
        assert b"os_fd_used" in response.read()
    print(asyncio.run(read(cluster)))
    assert first.stop() == 0
"""

NODE = """
import os, subprocess
from kvstore.embed import Node
from kvstore.testing import wait_until

with Node("Library/Application Support/" + "long" * 25) as node:
    node.client.put("key", "value")
    first = node.pid
    os.kill(int(subprocess.check_output(["/bin/ps", "-o", "ppid=", "-p", str(first)])), 9)
    wait_until(lambda: node.pid not in (None, first), timeout_s=90, what="a new member")
    with Node("Library/Application Support/" + "long" * 25) as again:
        print(again.client.get("key").value)
"""

KUBE = """
import os
os.mkdir(temporary := os.path.abspath("long" * 25))
os.environ["TMPDIR"] = temporary
from kvstore_kube.testing import KubeCluster

with KubeCluster(workloads=True) as cluster:
    print(cluster.create_namespace())
"""


class BarePython:
    """Runs this interpreter in `directory`, without the optional names."""

    def __init__(self, directory: Path) -> None:
        self._environment = like("macos", scratch=directory)
        self._directory = directory

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [sys.executable, *arguments],
            cwd=self._directory,
            env=self._environment,
            capture_output=True,
            text=True,
            timeout=240,
            check=False,
        )

    def output(self, *arguments: str) -> str:
        done = self.run(*arguments)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


@pytest.fixture
def python(tmp_path: Path) -> BarePython:
    return BarePython(tmp_path)


def test_a_test_cluster_keeps_a_write_through_faults_and_makes_a_backup(python: BarePython) -> None:
    assert python.output("-c", CLUSTER).endswith("b'value'\n")


def test_a_node_in_an_awkward_path_outlasts_a_killed_supervisor(python: BarePython) -> None:
    assert python.output("-c", NODE) == "b'value'\n"


def test_a_kubernetes_cluster_starts_in_a_long_temporary_directory(python: BarePython) -> None:
    assert python.output("-c", KUBE).strip()


def test_a_local_cluster_with_tls_is_known_to_run_until_it_stops(python: BarePython) -> None:
    local, place = ("-m", "kvstore.cli.umbrella", "local"), "--dir=My Projects"
    port = str(free_base_port(1))
    try:
        printed = python.output(
            *local, "up", "-n1", "--tls", "--base-port", port, "--detach", place
        )
        assert "still running: m1" in python.run(*local, "rm", "--yes", place).stderr
    finally:
        stopped = python.run(*local, "stop", place)
    assert stopped.stdout == "stopped: m1\n"
    assert "removed" in python.output(*local, "rm", "--yes", place)
    assert f"ready: https://127.0.0.1:{port}" in printed


def test_kubernetes_nodes_are_refused_in_one_line(python: BarePython) -> None:
    up = ("local", "up", "--kube", "--nodes=1", f"--base-port={free_base_port()}")
    (line,) = python.run("-m", "kvstore.cli.umbrella", *up).stderr.splitlines()
    assert "--nodes needs Linux" in line


def test_the_doctor_measures_the_disk(python: BarePython) -> None:
    # The exit status depends on this machine.
    done = python.run("-m", "kvstore.cli.umbrella", "doctor", "--no-members", "--json")
    assert not done.stderr
    assert "disk" in str(json.loads(done.stdout))
