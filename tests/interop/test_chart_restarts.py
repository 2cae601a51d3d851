"""A chart with init containers and volumes is ready, with its data, after every kind of restart."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from kvstore_kube.kubelet.sandbox.pod_networks import PodNetworks
from tests.support.containers.oci_images import archive, base
from tests.support.kube.kubectl import Kubectl, kubectl_or_skip
from tests.support.kube.nodes import NAMESPACE, local, nodes_cluster, until

pytestmark = [
    pytest.mark.skipif(
        not os.environ.get("KVSTORE_INTEROP"),
        reason="run by tests/interop/scripts/chart_restarts.sh",
    ),
    pytest.mark.timeout(1800),
]
CHART, IMAGE = str(Path(__file__).with_name("restarts_chart")), "localhost/tools:1"
ROUNDS = 10
SPDY = {"KUBECTL_REMOTE_COMMAND_WEBSOCKETS": "false"}
"""Over a WebSocket, an older kubectl discards output that comes early ("Unknown stream id")."""


class Release:
    """The release `web`, and what the journal in each pod's claim must hold."""

    def __init__(self, cluster):
        self.cluster, self.kubectl = cluster, kubectl_or_skip(cluster.kubeconfig, environment=SPDY)
        self.journals = {"web-0": ["initialized"], "web-1": ["initialized"]}

    def sh(self, pod, script):
        return self.kubectl("exec", pod, "-c", "web", "--", "sh", "-ec", script).split()

    def restarts(self, name):
        status = self.cluster.core.read_namespaced_pod(name, NAMESPACE).status
        statuses = [*status.init_container_statuses, *status.container_statuses]
        return {container.restart_count for container in statuses}

    def check(self, mark):
        """Check that all containers ran once in each sandbox, and that nothing is lost."""
        self.cluster.until_ready("web", 2)
        for pod, journal in self.journals.items():
            assert self.restarts(pod) == {journal.count("initialized") - 1}
            assert self.sh(pod, "wget -qO- 192.0.2.1:81") == ["configured"]
            journal.append(mark)
            assert self.sh(pod, f"echo {mark} >> /data/journal; cat /data/journal") == journal
        fetch = ("exec", "web-0", "-c", "web", "--", "sh", "-c", "timeout 5 wget -qO- web")
        until("the Service works", lambda: self.kubectl.run(*fetch).stdout == "configured\n")
        assert "BackOff" not in self.kubectl("get", "events")


def test_a_chart_survives_ten_stops_a_killed_kubelet_and_a_lost_network(tmp_path):
    directory, image = tmp_path / "cluster", archive(tmp_path / "image.tar", base())
    with nodes_cluster(directory, nodes=2, network="namespaces") as cluster:
        load = [sys.executable, "-m", "kvstore.cli.umbrella", "kube", "load", str(image)]
        subprocess.run([*load, f"--name={IMAGE}", f"--dir={directory}"], check=True)
        helm = Kubectl("helm", cluster.kubeconfig)
        helm("install", "web", CHART, f"--set=image={IMAGE}", "--wait", "--timeout=4m")
        release = Release(cluster)
        release.check("installed")

        for number in range(ROUNDS):
            local("stop", directory=directory)
            local("up", "-d", directory=directory)
            for journal in release.journals.values():
                journal.append("initialized")
            release.check(f"round-{number}")

        ready_since = '-o=jsonpath={..conditions[?(@.type=="Ready")].lastTransitionTime}'
        before = release.kubectl("get", "pods", ready_since)
        for kubelet in cluster.component("kube kubelet"):
            os.kill(kubelet, signal.SIGKILL)
        for pod in release.journals:
            until("it is back", lambda pod=pod: not release.kubectl.run("logs", pod).returncode)
        release.check("adopted")
        assert release.kubectl("get", "pods", ready_since) == before

        address = cluster.core.read_namespaced_pod("web-1", NAMESPACE).status.pod_ip
        subprocess.run(["ip", "netns", "del", PodNetworks("").namespace(address).name], check=True)
        until("the pod has started over", lambda: release.restarts("web-1") == {ROUNDS + 1})
        release.journals["web-1"].append("initialized")
        release.check("reconnected")
