"""End-to-end scenarios for a cluster with nodes, with our components or upstream's."""

import os
import signal
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import dns.message
import dns.query
import pytest
from kubernetes.client.exceptions import ApiException
from urllib3.exceptions import HTTPError

from kvstore_kube.kubelet.runtime.process_runtime import can_mount
from kvstore_kube.launcher.nodes import DNS_PORT, dns_port
from tests.support.kube.nodes import (
    NAMESPACE,
    NodesCluster,
    deployment,
    is_serving,
    load,
    processes,
    replication_controller,
    responses,
    service,
    until,
)

FULL = bool(os.environ.get("KVSTORE_FULL"))
REQUESTS = 1000 if FULL else 100


def a_claim_keeps_what_a_pod_wrote(cluster: NodesCluster) -> None:
    """A default-class claim gets a volume, which outlives pods and is deleted with the claim."""
    core = cluster.core
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    core.create_namespaced_persistent_volume_claim(
        NAMESPACE, {"metadata": {"name": "notes"}, "spec": spec}
    )
    volumes = [{"name": "notes", "persistentVolumeClaim": {"claimName": "notes"}}]
    place = str(cluster.directory / "notes") if can_mount() else ""
    for name, command in (("writer", "echo kept > {}/note"), ("reader", "cat {}/note")):

        def volume() -> str:
            claim = core.read_namespaced_persistent_volume_claim("notes", NAMESPACE)
            return str(claim.spec.volume_name or "")

        until("the claim is bound", lambda: bool(volume()))
        there = place or str(cluster.directory / "kube" / "volumes" / volume())
        pod = _pod(name, ["sh", "-c", command.format(there)], volumes=volumes)
        pod["spec"]["containers"][0]["volumeMounts"] = [{"name": "notes", "mountPath": there}]
        core.create_namespaced_pod(NAMESPACE, pod)
        until(f"{name} is done", lambda name=name: _phase(cluster, name) == "Succeeded")  # type: ignore[misc]
        output = core.read_namespaced_pod_log(name, NAMESPACE)
        core.delete_namespaced_pod(name, NAMESPACE)
    assert output == "kept\n"
    core.delete_namespaced_persistent_volume_claim("notes", NAMESPACE)
    until("the volume goes, too", lambda: not core.list_persistent_volume().items)
    assert not list((cluster.directory / "kube" / "volumes").iterdir())


def _phase(cluster: NodesCluster, name: str) -> str:
    return str(cluster.core.read_namespaced_pod(name, NAMESPACE).status.phase)


def pods_run_are_reached_by_their_service_and_replaced(cluster: NodesCluster) -> None:
    core = cluster.core
    core.create_namespaced_replication_controller(NAMESPACE, replication_controller("web", 3))
    core.create_namespaced_service(NAMESPACE, service("web"))
    cluster.until_ready("web", 3)
    pods = cluster.pods("web")
    assert {pod.spec.node_name for pod in pods} == {"n1", "n2"}
    urls = cluster.urls("web")
    for url in urls:
        until("the proxy listens", lambda url=url: is_serving(url))  # type: ignore[misc]
        spread = responses(url, REQUESTS)
        assert set(spread) == cluster.ready("web")
        assert min(spread.values()) >= REQUESTS // 12, spread

    _dns_resolves_the_service(cluster, pods[0].metadata.name)
    _logs_can_be_read(cluster)
    _exec_and_port_forward_work(cluster, pods[0].metadata.name)
    _a_killed_container_runs_again(cluster, pods[0])
    _a_killed_kubelet_finds_its_pods(cluster)
    gone = min(cluster.ready("web"))
    core.delete_namespaced_pod(gone, NAMESPACE)
    until("it is replaced", lambda: len(cluster.ready("web") - {gone}) == 3)
    assert sum(responses(urls[0], 30).values()) == 30
    for replicas in (10 if FULL else 6, 0):
        core.patch_namespaced_replication_controller_scale(
            "web", NAMESPACE, {"spec": {"replicas": replicas}}
        )
        cluster.until_ready("web", replicas)


def a_rolling_update_under_load_fails_no_request_though_components_die(
    cluster: NodesCluster, victims: Sequence[str]
) -> None:
    """Roll out once without faults, then once for each of `victims`, killing it midway."""
    cluster.apps.create_namespaced_deployment(NAMESPACE, deployment("app", 3, version="1"))
    cluster.core.create_namespaced_service(NAMESPACE, service("app"))
    cluster.until_ready("app", 3)
    url = cluster.urls("app")[0]
    until("the proxy listens", lambda: is_serving(url))
    with load(url) as found:
        for version, victim in enumerate(["", *victims], 2):
            _roll_out(cluster, str(version), victim)
    assert not [text for text in found if text.startswith("failed")], found
    assert sum(found.values()) > REQUESTS
    cluster.apps.delete_namespaced_deployment("app", NAMESPACE)
    cluster.until_ready("app", 0)


def _dns_resolves_the_service(cluster: NodesCluster, pod: str) -> None:
    """Cluster DNS resolves the service, also from inside a pod where that can be configured."""
    address = cluster.core.read_namespaced_service("web", NAMESPACE).spec.cluster_ip
    question = dns.message.make_query("web.default.svc.cluster.local.", "A")
    where, port = cluster.addresses.dns, dns_port()
    found = dns.query.udp(question, where, port=port, timeout=30)
    assert [record.to_text() for record in found.answer[0]] == [address]
    if can_mount() and port == DNS_PORT:
        code = "import socket; print(socket.gethostbyname('web'))"
        assert cluster.run(pod, "python3", "-c", code) == (f"{address}\n", 0)


def _roll_out(cluster: NodesCluster, version: str, victim: str) -> None:
    """Change the template, kill `victim` once a new pod exists, and wait for the rollout."""
    before = {pod.metadata.name for pod in cluster.pods("app")}
    cluster.apps.patch_namespaced_deployment(
        "app", NAMESPACE, deployment("app", 3, version=version)
    )
    if victim:
        until("it has begun", lambda: {p.metadata.name for p in cluster.pods("app")} > before)
        os.kill(min(cluster.component(victim)), signal.SIGKILL)

    def is_done() -> bool:
        try:
            live = cluster.apps.read_namespaced_deployment("app", NAMESPACE)
        except (ApiException, HTTPError):  # the API server is down
            return False
        status = live.status
        return bool(
            status.observed_generation == live.metadata.generation
            and (status.updated_replicas, status.replicas, status.available_replicas) == (3, 3, 3)
        )

    until(f"version {version} is out, after the end of {victim or 'nothing'}", is_done)
    until("the old pods are gone", lambda: len(cluster.pods("app")) == 3)
    environments = [pod.spec.containers[0].env for pod in cluster.pods("app")]
    values = {
        variable.value for env in environments for variable in env if variable.name == "VERSION"
    }
    assert values == {version}


def _logs_can_be_read(cluster: NodesCluster) -> None:
    core = cluster.core
    command = ["sh", "-c", "for i in 1 2 3; do echo line $i; sleep 0.3; done"]
    core.create_namespaced_pod(NAMESPACE, _pod("talker", command))

    def has_begun() -> bool:
        return bool(core.read_namespaced_pod("talker", NAMESPACE).status.phase != "Pending")

    until("it has begun", has_begun)
    followed = core.read_namespaced_pod_log("talker", NAMESPACE, follow=True)
    assert followed == "line 1\nline 2\nline 3\n"
    assert core.read_namespaced_pod_log("talker", NAMESPACE, tail_lines=1) == "line 3\n"
    with pytest.raises(ApiException, match="previous terminated container"):
        core.read_namespaced_pod_log("talker", NAMESPACE, previous=True)
    core.delete_namespaced_pod("talker", NAMESPACE)


def _exec_and_port_forward_work(cluster: NodesCluster, pod: str) -> None:
    output, code = cluster.run(pod, "sh", "-c", "read it; echo heard $it; exit 5", text="this\n")
    assert (output, code) == ("heard this\n", 5)
    with pytest.raises(ApiException, match="nope is not valid for pod"):
        cluster.core.connect_get_namespaced_pod_attach(
            pod, NAMESPACE, container="nope", stdout=True
        )
    payload = cluster.port_forward(pod, 8080, b"GET / HTTP/1.0\r\n\r\n")
    assert payload.endswith(pod.encode())
    for log in (cluster.directory / "kube").glob("*.log"):
        assert "Traceback" not in log.read_text()


def _pod(name: str, command: list[str], **spec: Any) -> dict[str, Any]:
    container = {"name": "c", "image": "busybox", "command": command}
    return {
        "metadata": {"name": name},
        "spec": {"restartPolicy": "Never", "containers": [container], **spec},
    }


def processes_of(pod: Any) -> list[int]:
    found = []
    for folder in Path("/proc").iterdir():
        if folder.name.isdecimal():
            try:
                env = (folder / "environ").read_bytes()
            except OSError:
                continue
            if f"POD_IP={pod.status.pod_ip}\0".encode() in env:
                found.append(int(folder.name))
    return found


def _a_killed_container_runs_again(cluster: NodesCluster, pod: Any) -> None:
    name = pod.metadata.name
    for pid in processes_of(pod):
        os.kill(pid, signal.SIGKILL)

    def has_restarted() -> bool:
        status = cluster.core.read_namespaced_pod(name, NAMESPACE).status.container_statuses[0]
        return bool(status.restart_count == 1 and status.ready)

    until("the container runs again", has_restarted)
    live = cluster.core.read_namespaced_pod(name, NAMESPACE)
    ended = live.status.container_statuses[0].last_state.terminated
    assert (ended.exit_code, ended.signal) == (137, 9)


def _a_killed_kubelet_finds_its_pods(cluster: NodesCluster) -> None:
    """The supervisor restarts the kubelet, and no container is restarted or stopped."""
    pods = [
        pod
        for pod in cluster.pods("web")
        if pod.spec.node_name == "n1" and pod.metadata.deletion_timestamp is None
    ]
    before = {pod.metadata.name: processes_of(pod) for pod in pods}
    assert before
    assert all(before.values())
    pattern = f"kube kubelet .*--root-dir={cluster.directory}/kube/n1"
    old = processes(pattern)
    for pid in old:
        os.kill(pid, signal.SIGKILL)
    until("the kubelet is back", lambda: bool(processes(pattern) - old))
    cluster.core.create_namespaced_pod(NAMESPACE, _pod("after", ["true"], nodeName="n1"))

    def has_run() -> bool:
        return bool(
            cluster.core.read_namespaced_pod("after", NAMESPACE).status.phase == "Succeeded"
        )

    until("the kubelet works", has_run)
    cluster.core.delete_namespaced_pod("after", NAMESPACE)
    assert {pod.metadata.name: processes_of(pod) for pod in pods} == before
