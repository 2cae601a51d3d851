"""`kvstore local up --kube`: TLS, the admin kubeconfig, and RBAC for other users."""

import json
import os
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from kubernetes import client
from kubernetes.client.exceptions import ApiException
from kubernetes.config import new_client_from_config
from urllib3.exceptions import HTTPError

from tests.support.kube.kubectl import Kubectl, kubectl_or_skip
from tests.support.kube.nodes import close_client, local, processes, until
from tests.support.ports import free_base_port

pytestmark = [
    pytest.mark.slow,
    # Python leaks a socket that a dying server resets before the TLS handshake: urllib3 keeps the
    # error in a reference cycle until the garbage collector runs.
    pytest.mark.filterwarnings("ignore:unclosed <ssl.SSLSocket:ResourceWarning"),
    pytest.mark.usefixtures("forgotten_sockets"),
]


@pytest.fixture
def directory(tmp_path: Path) -> Iterator[Path]:
    path = tmp_path / "cluster"
    yield path
    if path.exists():
        local("stop", directory=path)
        shutil.rmtree(path)


def test_a_cluster_with_an_api_server_comes_up_stops_and_comes_up_again(directory: Path) -> None:
    port = str(free_base_port(1))
    printed = local("up", "-n", "1", "--kube", "-d", "--base-port", port, directory=directory)
    config = next(line for line in printed.splitlines() if line.startswith("kubeconfig: "))
    kubectl = kubectl_or_skip(Path(config.removeprefix("kubeconfig: ")))
    kubectl("create", "configmap", "kept", "--from-literal=x=1")
    assert "kube" in local("stop", directory=directory)
    local("up", "-d", directory=directory)  # it remembers that there was an API server
    assert json.loads(kubectl("get", "configmap", "kept", "-o", "json"))["data"] == {"x": "1"}
    _users_have_what_roles_give(kubectl)


def test_killed_processes_are_restarted_with_their_port_and_data(directory: Path) -> None:
    """The background launcher supervises both the store's member and the API server."""
    port = str(free_base_port(1))
    local("up", "-n", "1", "--kube", "-d", "--base-port", port, directory=directory)
    kube = new_client_from_config(str(directory / "kube" / "kubeconfig"))
    maps = client.CoreV1Api(kube)
    maps.create_namespaced_config_map("default", {"metadata": {"name": "kept"}})

    def listed() -> dict[str, dict[str, Any]]:
        return {
            process["name"]: process
            for process in json.loads(local("ls", "--json", directory=directory))
        }

    def is_served() -> bool:
        try:
            return bool(maps.read_namespaced_config_map("kept", "default", _request_timeout=5))
        except (ApiException, HTTPError):
            return False

    before = listed()
    assert {name: process["restarts"] for name, process in before.items()} == {"m1": 0, "kube": 0}
    for number, name in enumerate(("kube", "m1", "kube"), 1):
        os.kill(listed()[name]["pid"], signal.SIGKILL)
        until(f"{name} is started again", lambda: sum(_restarts(listed())) == number)  # noqa: B023
        until("what was written is read", is_served)
    after = listed()
    assert {name: process["restarts"] for name, process in after.items()} == {"m1": 1, "kube": 2}
    assert after["m1"]["client_url"] == before["m1"]["client_url"]
    close_client(kube)
    assert local("stop", directory=directory) == "stopped: kube, m1\n"
    assert processes(str(directory)) == set()


def _restarts(listed: dict[str, dict[str, Any]]) -> list[int]:
    return [process["restarts"] for process in listed.values()]


def _users_have_what_roles_give(kubectl: Kubectl) -> None:
    kubectl("create", "serviceaccount", "robot")
    token = kubectl("create", "token", "robot").strip()
    as_robot = kubectl.with_token(token)
    assert "system:serviceaccount:default:robot" in as_robot("auth", "whoami")
    refused = as_robot.run("get", "configmaps")
    assert refused.stderr == (
        "Error from server (Forbidden): configmaps is forbidden: User"
        ' "system:serviceaccount:default:robot" cannot list resource "configmaps" in API group ""'
        ' in the namespace "default"\n'
    )
    kubectl("create", "rolebinding", "look", "--clusterrole=view", "--serviceaccount=default:robot")
    assert "kept" in as_robot("get", "configmaps")
    assert as_robot.run("get", "secrets").returncode == 1
