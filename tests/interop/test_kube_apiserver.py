"""A real kube-apiserver on a three-member kvstore cluster, with mTLS throughout."""

import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.kube.real_apiserver import TOKEN, real_api_server
from tests.support.ports import free_base_port

BINARIES = os.environ.get("KVSTORE_KUBERNETES", "")
COUNT = 1000

pytestmark = [
    pytest.mark.skipif(not BINARIES, reason="run by tests/interop/scripts/kube_apiserver.sh"),
    pytest.mark.timeout(1800),
]


def local(*arguments: str) -> str:
    command = [sys.executable, "-m", "kvstore.cli.umbrella", "local", *arguments]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, Path]]:
    """The endpoints, and the directory of the certificates."""
    directory = tmp_path_factory.mktemp("cluster")
    port = free_base_port(30)
    output = local(
        "up", "-n", "3", "--tls", "-d", "--dir", str(directory), "--base-port", str(port)
    )
    try:
        ready = next(line for line in output.splitlines() if line.startswith("ready: "))
        yield ready.removeprefix("ready: "), directory
    finally:
        local("stop", "--dir", str(directory))


class Kubectl:
    def __init__(self, url: str) -> None:
        self.command = [
            str(Path(BINARIES) / "kubectl"),
            f"--server={url}",
            "--insecure-skip-tls-verify",
            f"--token={TOKEN}",
        ]

    def __call__(self, *arguments: str, stdin: str = "") -> str:
        ended = subprocess.run(
            [*self.command, *arguments], input=stdin, capture_output=True, text=True, check=False
        )
        assert ended.returncode == 0, ended.stderr
        return ended.stdout


@pytest.fixture(scope="module")
def kubectl(
    cluster: tuple[str, Path], tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Kubectl]:
    endpoints, certificates = cluster
    profile = json.loads((certificates / "profile.json").read_text())
    store = (
        f"--etcd-servers={endpoints}",
        f"--etcd-cafile={profile['cacert']}",
        f"--etcd-certfile={profile['cert']}",
        f"--etcd-keyfile={profile['key']}",
    )
    directory = tmp_path_factory.mktemp("apiserver")
    with real_api_server(Path(BINARIES) / "kube-apiserver", store, directory) as port:
        yield Kubectl(f"https://127.0.0.1:{port}")


def config_map(number: int) -> dict[str, object]:
    name = f"c{number:04}"
    metadata = {"name": name, "labels": {"made": "here"}}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"n": name}}


def test_a_thousand_configmaps_are_created_watched_listed_and_deleted(kubectl: Kubectl) -> None:
    watching = subprocess.Popen(
        [*kubectl.command, "get", "configmaps", "-w", "-o", "name", "-l", "made=here"],
        stdout=subprocess.PIPE,
        text=True,
    )
    try:
        started = time.monotonic()
        items = [config_map(number) for number in range(COUNT)]
        created = {"apiVersion": "v1", "kind": "List", "items": items}
        kubectl("create", "-f", "-", stdin=json.dumps(created))
        print(f"created {COUNT} in {time.monotonic() - started:.1f} s")
        listed = kubectl("get", "configmaps", "-o", "name", "-l", "made=here", "--chunk-size=100")
        names = [f"configmap/c{number:04}" for number in range(COUNT)]
        assert listed.split() == names
        assert watching.stdout is not None
        seen = [next(watching.stdout).strip() for _ in range(COUNT)]
        assert sorted(seen) == names
        found = json.loads(kubectl("get", "configmap", "c0500", "-o", "json"))
        assert found["data"] == {"n": "c0500"}
        kubectl("delete", "configmaps", "-l", "made=here")
        assert kubectl("get", "configmaps", "-o", "name", "-l", "made=here") == ""
        print(f"and gone after {time.monotonic() - started:.1f} s")
    finally:
        watching.kill()
        watching.communicate()
