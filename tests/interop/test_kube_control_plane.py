"""Kubernetes' own controllers and scheduler work against our API server."""

import os
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

import pytest

from kvstore_kube.informer.connection import from_kubeconfig
from kvstore_kube.testing import KubeCluster
from tests.support.kube.process import KubeClient
from tests.support.kube.real_control_plane import running

BINARIES = os.environ.get("KVSTORE_KUBERNETES", "")
WAIT_S = 120.0

pytestmark = [
    pytest.mark.skipif(not BINARIES, reason="run by tests/interop/scripts/kube_control_plane.sh"),
    pytest.mark.timeout(900),
]


def wait_for(what: str, found: Callable[[], Any]) -> Any:
    deadline = time.monotonic() + WAIT_S
    while time.monotonic() < deadline:
        result = found()
        if result:
            return result
        time.sleep(0.2)
    raise AssertionError(f"waited {WAIT_S:.0f} s for {what}")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[KubeClient, Path]]:
    """Our API server with the real controllers and scheduler, each under its own RBAC role."""
    directory = tmp_path_factory.mktemp("control-plane")
    with KubeCluster(version="1.33") as kube:

        def component(program: str, *flags: str) -> AbstractContextManager[None]:
            return running(log_of(program, directory), [str(Path(BINARIES) / program), *flags])

        def common(program: str) -> tuple[str, ...]:
            return (
                f"--kubeconfig={kube.kubeconfig(user=f'system:{program}')}",
                "--kube-api-content-type=application/json",
                "--authentication-kubeconfig=",
                "--authorization-kubeconfig=",
                "--bind-address=127.0.0.1",
                "--secure-port=0",
            )

        controllers = component(
            "kube-controller-manager",
            *common("kube-controller-manager"),
            f"--service-account-private-key-file={kube._files.signing_key}",
            "--use-service-account-credentials",
            f"--flex-volume-plugin-dir={directory / 'flex'}",
        )
        scheduler = component("kube-scheduler", *common("kube-scheduler"))
        admin = kube.kubeconfig()
        client = KubeClient(kube.url, tls=from_kubeconfig(admin).tls)
        with controllers, scheduler:
            yield client, admin
        for program in ("kube-controller-manager", "kube-scheduler"):
            lines = log_of(program, directory).read_text().splitlines()
            refused = [line for line in lines if " is forbidden: " in line]
            assert not refused, "\n".join(refused[:20])


def log_of(program: str, directory: Path) -> Path:
    return directory / f"{program}.log"


def register_node(client: KubeClient, name: str) -> None:
    amounts = {"cpu": "8", "memory": "16Gi", "pods": "110"}
    client.create(
        "/api/v1/nodes",
        {
            "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name}},
            "status": {
                "capacity": amounts,
                "allocatable": amounts,
                "conditions": [
                    {"type": "Ready", "status": "True", "lastHeartbeatTime": now(), "reason": "x"}
                ],
            },
        },
    )


def now() -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())


def kubectl(config: Path, *arguments: str) -> str:
    done = subprocess.run(
        [str(Path(BINARIES) / "kubectl"), f"--kubeconfig={config}", *arguments],
        check=False,
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def beat(client: KubeClient, node: str) -> None:
    """Send the node's heartbeat, as its kubelet would."""
    condition = {"type": "Ready", "status": "True", "lastHeartbeatTime": now(), "reason": "x"}
    client.patch(
        f"/api/v1/nodes/{node}/status",
        {"status": {"conditions": [condition]}},
        kind="strategic-merge-patch+json",
    )


def test_both_acquire_their_leader_leases(cluster: tuple[KubeClient, Path]) -> None:
    client, _ = cluster
    for name in ("kube-controller-manager", "kube-scheduler"):
        path = f"/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/{name}"
        wait_for(f"the lease of {name}", lambda path=path: client.request("GET", path).code == 200)


def test_a_deployment_creates_scheduled_pods_and_is_deleted_with_its_namespace(
    cluster: tuple[KubeClient, Path],
) -> None:
    client, config = cluster
    register_node(client, "n1")
    kubectl(config, "create", "namespace", "work")
    account = "/api/v1/namespaces/work/serviceaccounts/default"
    wait_for("the default account", lambda: client.request("GET", account).code == 200)
    kubectl(config, "create", "deployment", "web", "--image=nginx", "--replicas=3", "-n", "work")

    def bound() -> list[Any]:
        beat(client, "n1")
        pods = client.get("/api/v1/namespaces/work/pods")["items"]
        return pods if [pod["spec"].get("nodeName") for pod in pods] == ["n1"] * 3 else []

    pods = wait_for("three pods on the node", bound)
    owner = pods[0]["metadata"]["ownerReferences"][0]
    replica_set = client.get(f"/apis/apps/v1/namespaces/work/replicasets/{owner['name']}")
    assert replica_set["metadata"]["ownerReferences"][0]["name"] == "web"

    def counted() -> bool:
        deployment = client.get("/apis/apps/v1/namespaces/work/deployments/web")
        return bool(deployment["status"].get("replicas") == 3)

    wait_for("the deployment's status to count them", counted)

    kubectl(config, "delete", "namespace", "work", "--wait=false")

    def is_gone() -> bool:
        finish_deleted_pods(client, "work")
        return client.request("GET", "/api/v1/namespaces/work").code == 404

    wait_for("the namespace to go", is_gone)


def finish_deleted_pods(client: KubeClient, namespace: str) -> None:
    """Remove the terminating pods, as a kubelet would."""
    for pod in client.get(f"/api/v1/namespaces/{namespace}/pods")["items"]:
        if pod["metadata"].get("deletionTimestamp"):
            path = f"/api/v1/namespaces/{namespace}/pods/{pod['metadata']['name']}"
            client.request("DELETE", path, {"gracePeriodSeconds": 0})


def test_objects_without_an_owner_are_garbage_collected(cluster: tuple[KubeClient, Path]) -> None:
    client, config = cluster
    kubectl(config, "create", "deployment", "old", "--image=nginx", "--replicas=1")
    path = "/apis/apps/v1/namespaces/default/replicasets"
    wait_for("a replica set", lambda: client.get(path)["items"])
    kubectl(config, "delete", "deployment", "old", "--cascade=background", "--wait=false")

    def is_empty() -> bool:
        finish_deleted_pods(client, "default")
        pods = client.get("/api/v1/namespaces/default/pods")["items"]
        return not client.get(path)["items"] and not pods

    wait_for("the replica set and its pods to go", is_empty)


def test_a_job_completes_when_its_pod_has_succeeded(cluster: tuple[KubeClient, Path]) -> None:
    client, config = cluster
    kubectl(config, "create", "job", "once", "--image=busybox", "--", "true")
    selector = {"labelSelector": "job-name=once"}
    pods = "/api/v1/namespaces/default/pods"
    (pod,) = wait_for("the pod of the job", lambda: client.get(pods, **selector)["items"])
    client.patch(
        f"{pods}/{pod['metadata']['name']}/status",
        {"status": {"phase": "Succeeded"}},
        kind="strategic-merge-patch+json",
    )
    path = "/apis/batch/v1/namespaces/default/jobs/once"
    job = wait_for("the job to complete", lambda: completed(client.get(path)))
    assert job["status"]["succeeded"] == 1


def completed(job: Any) -> Any:
    conditions = job.get("status", {}).get("conditions", [])
    return job if any(condition["type"] == "Complete" for condition in conditions) else None
