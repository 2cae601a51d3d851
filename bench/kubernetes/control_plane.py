"""`python -m bench control-plane`: time from creating a ReplicaSet until its pods run.

Compares our controllers and scheduler with Kubernetes' own. Each side gets a fresh cluster of our
API server, our store and idle nodes. The client-side rate limits of the real components (20 and 50
requests per second by default) are lifted.
"""

import argparse
import json
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from bench.kubernetes.api_server import Metrics, built, table
from bench.kubernetes.idle_nodes import READY_LINE
from bench.store.servers import BENCH_KVSTORED
from kvstore_bench.cli import RESULTS
from kvstore_bench.machine import machine
from tests.support.clusters.process import wait_until
from tests.support.kube.process import KubeClient, kube_cluster
from tests.support.kube.real_control_plane import real_control_plane, running, write_kubeconfig

PODS = "/api/v1/namespaces/default/pods"
TIMEOUT_S = 300.0
UNTHROTTLED = ("--kube-api-qps=5000", "--kube-api-burst=10000")
ControlPlane = Callable[[Path, Path], AbstractContextManager[None]]
"""Runs the controllers and the scheduler, given a log directory and a kubeconfig."""


@contextmanager
def own_control_plane(directory: Path, config: Path) -> Iterator[None]:
    """Run our controllers and scheduler."""
    with ExitStack() as stack:
        for name in ("controller-manager", "scheduler"):
            command = (sys.executable, "-m", "kvstore.cli.umbrella", "kube", name)
            log = directory / f"{name}.log"
            stack.enter_context(running(log, [*command, f"--kubeconfig={config}"]))
        yield


@contextmanager
def idle_nodes(directory: Path, config: Path, count: int) -> Iterator[None]:
    """Run idle nodes in a separate process, and wait until they are registered."""
    log = directory / "nodes.log"
    command = [sys.executable, "-m", "bench.kubernetes.idle_nodes", str(config), str(count)]
    with running(log, command):
        wait_until(lambda: READY_LINE in log.read_text(), TIMEOUT_S, f"no nodes: {log}")
        yield


def replica_set(pods: int) -> dict[str, Any]:
    """Return a ReplicaSet with `pods` replicas, each with resource requests."""
    labels = {"app": "idle"}
    requests = {"cpu": "100m", "memory": "64Mi"}
    container = {"name": "idle", "image": "busybox", "resources": {"requests": requests}}
    return {
        "metadata": {"name": "idle"},
        "spec": {
            "replicas": pods,
            "selector": {"matchLabels": labels},
            "template": {
                "metadata": {"labels": labels},
                "spec": {
                    "containers": [container],
                    "automountServiceAccountToken": False,  # this API server signs no tokens
                    "enableServiceLinks": False,  # avoids variables for each of a thousand services
                },
            },
        },
    }


def seconds_to_run(client: KubeClient, pods: int) -> list[float]:
    """Create the ReplicaSet; return the seconds until each pod was reported as Running."""
    account = "/api/v1/namespaces/default/serviceaccounts/default"
    wait_until(lambda: client.request("GET", account).code == 200, TIMEOUT_S, "no account")
    version = client.get(PODS)["metadata"]["resourceVersion"]
    running_after: dict[str, float] = {}
    started = time.perf_counter()
    with client.watch(PODS, resourceVersion=version, timeoutSeconds=f"{TIMEOUT_S:.0f}") as events:
        client.create("/apis/apps/v1/namespaces/default/replicasets", replica_set(pods))
        for event in events:
            pod = event["object"]
            if pod.get("status", {}).get("phase") == "Running":
                name = pod["metadata"]["name"]
                running_after.setdefault(name, time.perf_counter() - started)
            if len(running_after) == pods:
                return sorted(running_after.values())
    raise TimeoutError(f"{len(running_after)} of {pods} pods run after {TIMEOUT_S:.0f} s")


def run(control_plane: ControlPlane, nodes: int, pods: int) -> Metrics:
    """Measure one control plane on a fresh cluster."""
    directory = Path(tempfile.mkdtemp(prefix="bench-control-plane-"))
    with kube_cluster(directory, program=BENCH_KVSTORED) as client:
        config = write_kubeconfig(directory, client.url)
        with control_plane(directory, config), idle_nodes(directory, config, nodes):
            seconds = seconds_to_run(client, pods)
    shutil.rmtree(directory)
    return {
        "50% of pods running, s": statistics.median(seconds),
        "all pods running, s": seconds[-1],
    }


def main(arguments: Sequence[str] | None = None) -> int:
    """Measure both control planes. If the real one cannot be built, say so and return 0."""
    parser = argparse.ArgumentParser(prog="python -m bench control-plane", description=__doc__)
    parser.add_argument("--nodes", type=int, default=10)
    parser.add_argument("--pods", type=int, default=1000)
    given = parser.parse_args(arguments)
    programs = built("kube-controller-manager", "kube-scheduler")
    if programs is None:
        print("no real controllers and scheduler: nothing to compare with", file=sys.stderr)
        return 0
    host = machine(Path(tempfile.gettempdir()))
    print(f"{host.commit}, {host.cpus} x {host.cpu}, {given.pods} pods, {given.nodes} nodes")

    def real(directory: Path, config: Path) -> AbstractContextManager[None]:
        return real_control_plane(programs, directory, config, *UNTHROTTLED)

    measure = partial(run, nodes=given.nodes, pods=given.pods)
    results = {"real": measure(real), "ours": measure(own_control_plane)}
    RESULTS.mkdir(parents=True, exist_ok=True)
    file = RESULTS / time.strftime("control-plane-%Y%m%d-%H%M%S.json", time.gmtime())
    file.write_text(json.dumps({**results, **vars(given), **host.fields()}, indent=2))
    print(table(results["real"], results["ours"]), f"results: {file}", sep="\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
