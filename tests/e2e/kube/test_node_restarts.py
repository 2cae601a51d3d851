"""A cluster with nodes is stopped, started again, and killed."""

import json
import os
import signal

import pytest

from kvstore.local.members import STATE_FILE
from tests.support.kube.nodes import NAMESPACE, local, nodes_cluster, processes, until

PAUSE = {"containers": [{"name": "c", "image": "pause"}]}


def test_containers_stop_gracefully_and_ready_means_this_run(tmp_path):
    journal, directory = tmp_path / "journal", tmp_path / "cluster"
    journal.touch()
    script = f"exec >>{journal}; trap 'sleep .2; echo saved; exit' TERM; echo up; sleep 999 & wait"
    spec = {"containers": [{"name": "c", "image": "busybox", "command": ["sh", "-c", script]}]}
    inits = tmp_path / "inits"
    init = {"name": "init", "image": "busybox", "command": ["sh", "-c", f"echo ran >>{inits}"]}
    spec["initContainers"] = [init]
    with nodes_cluster(directory, nodes=1) as cluster:
        core = cluster.core
        until("pods can be created", lambda: core.list_namespaced_service_account(NAMESPACE).items)
        metadata = {"name": "db", "labels": {"app": "db"}}
        core.create_namespaced_pod(NAMESPACE, {"metadata": metadata, "spec": spec})
        cluster.until_ready("db", 1)
        until("it handles signals", lambda: journal.read_text() == "up\n")
        (kubelet,) = cluster.component("kube kubelet")
        os.kill(kubelet, signal.SIGKILL)
        core.create_namespaced_pod(
            NAMESPACE, {"metadata": {"name": "late", "labels": {"app": "late"}}, "spec": PAUSE}
        )
        cluster.until_ready("late", 1)
        assert (inits.read_text(), journal.read_text()) == ("ran\n", "up\n"), "it was adopted"
        core.patch_node("n1", {"spec": {"taints": [{"key": "mine", "effect": "NoSchedule"}]}})
        local("stop", directory=directory)
        assert journal.read_text() == "up\nsaved\n"

        with pytest.raises(AssertionError, match=r"different --network \(loopback\).*local rm"):
            local("up", "-d", "--network=namespaces", directory=directory)
        local("up", "-d", directory=directory)
        cluster.until_ready("db", 1)
        assert cluster.pods("db")[0].status.container_statuses[0].restart_count == 1
        assert inits.read_text() == "ran\n" * 2
        assert core.connect_get_node_proxy_with_path("n1", "healthz") == "ok"

        until("it handles signals", lambda: journal.read_text().endswith("up\n"))
        launcher = json.loads((directory / STATE_FILE).read_text())["launcher_pid"]
        for pid in (launcher, *processes(f"kube nodes .*{directory}")):
            os.kill(pid, signal.SIGKILL)
        assert "containers" in local("stop", directory=directory)
        assert journal.read_text() == "up\nsaved\n" * 2
        assert local("stop", directory=directory) == "nothing is running\n"
