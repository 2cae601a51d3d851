"""`python -m bench kubernetes-growth`: CPU time and memory of the control plane in a large cluster.

Creates CRDs first, then Services, each with a ReplicaSet whose pods run on idle nodes. If
`tools/build_kubernetes.sh` can build Kubernetes' own components, they are measured too, on etcd.
"""

import argparse
import json
import os
import resource
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from bench.kubernetes.api_server import Credentials, Metrics, built, ours, table, theirs
from bench.kubernetes.control_plane import (
    UNTHROTTLED,
    ControlPlane,
    idle_nodes,
    own_control_plane,
    replica_set,
)
from kvstore_bench.cli import RESULTS
from kvstore_bench.machine import machine
from tests.support.clusters.etcd import etcd_program
from tests.support.clusters.process import wait_until
from tests.support.kube.process import KubeClient
from tests.support.kube.real_control_plane import real_control_plane

TIMEOUT_S = 1800.0
IN_FLIGHT = 8
PODS_OF_A_NODE = 100
POLL_S = 1.0
QUIET_S = 35.0
"""Controllers run API discovery every 30 s."""
QUIET_CORES = 0.25
PROGRAMS = {
    "apiserver": "API server",
    "controller-manager": "controllers",
    "scheduler": "scheduler",
}
CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
HOME = "/api/v1/namespaces/default"


class Size(NamedTuple):
    """The final size of the cluster."""

    kinds: int
    services: int
    pods: int


class Spent(NamedTuple):
    """The resource usage of a process so far."""

    cpu_s: float
    mib: float


def spent() -> dict[str, Spent]:
    """Return the resource usage of each server that this process has started."""
    by_program = {}
    for pid in Path(f"/proc/self/task/{os.getpid()}/children").read_text().split():
        command = Path(f"/proc/{pid}/cmdline").read_text()
        name = next((program for part, program in PROGRAMS.items() if part in command), None)
        if name is not None:
            times = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
            status = Path(f"/proc/{pid}/status").read_text().partition("RssAnon:")[2]
            cpu_s = sum(map(int, times)) / os.sysconf("SC_CLK_TCK")
            by_program[name] = Spent(cpu_s, int(status.split()[0]) / 1024)
    return by_program


def settled() -> dict[str, Spent]:
    """Wait until the servers are nearly idle; return their resource usage."""
    deadline = time.monotonic() + TIMEOUT_S
    before = spent()
    while time.monotonic() < deadline:
        time.sleep(QUIET_S)
        after = spent()
        if sum(after[name].cpu_s - before[name].cpu_s for name in after) < QUIET_CORES * QUIET_S:
            return after
        before = after
    raise TimeoutError("the servers are still busy")


def custom_kind(number: int) -> dict[str, Any]:
    """Return a CRD with a few fields."""
    plural, kind = f"things{number}", f"Thing{number}"
    properties = {name: {"type": "string"} for name in ("size", "colour", "owner")}
    spec = {"type": "object", "properties": properties}
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}}
    return {
        "metadata": {"name": f"{plural}.example.com"},
        "spec": {
            "group": "example.com",
            "names": {"plural": plural, "singular": kind.lower(), "kind": kind},
            "scope": "Namespaced",
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        },
    }


def each(count: int, do: Callable[[int], object]) -> None:
    """Call `do` concurrently for each number below `count`."""
    with ThreadPoolExecutor(IN_FLIGHT) as pool:
        for _ in pool.map(do, range(count)):
            pass


def add_kinds(client: KubeClient, size: Size) -> None:
    """Create the CRDs, and wait until all are served."""
    each(size.kinds, lambda number: client.create(CRDS, custom_kind(number)))
    served = "/apis/example.com/v1"
    wait_until(
        lambda: (
            (response := client.request("GET", served)).code == 200
            and len(response.json["resources"]) >= size.kinds
        ),
        TIMEOUT_S,
        "the custom kinds are not served",
    )


def add_services(client: KubeClient, size: Size) -> None:
    """Create Services and their pods, and wait until every pod is a ready endpoint."""
    account = f"{HOME}/serviceaccounts/default"
    wait_until(lambda: client.request("GET", account).code == 200, TIMEOUT_S, "no account")

    def add(number: int) -> None:
        name = f"app-{number}"
        labels = {"app": name}
        spec = {"selector": labels, "ports": [{"port": 80}]}
        client.create(f"{HOME}/services", {"metadata": {"name": name}, "spec": spec})
        replicas = replica_set(size.pods // size.services)
        replicas["metadata"]["name"] = name
        replicas["spec"]["selector"]["matchLabels"] = labels
        replicas["spec"]["template"]["metadata"]["labels"] = labels
        client.create("/apis/apps/v1/namespaces/default/replicasets", replicas)

    each(size.services, add)

    def ready() -> int:
        slices = client.get("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices")
        return sum(
            bool(endpoint["conditions"].get("ready"))
            for item in slices["items"]
            if item["metadata"]["name"].startswith("app-")
            for endpoint in item["endpoints"] or ()
        )

    wanted = size.services * (size.pods // size.services)
    while (so_far := ready()) < wanted:
        print(f"  {so_far:,} pods are ready", file=sys.stderr)
        time.sleep(POLL_S)


def run(
    pair: Callable[[Path], AbstractContextManager[int]],
    control_plane: ControlPlane,
    credentials: Credentials,
    size: Size,
) -> Metrics:
    """Grow one cluster; return the cost of each stage."""
    directory = Path(tempfile.mkdtemp(prefix="bench-kubernetes-growth-"))
    results: Metrics = {}
    with pair(directory) as port:
        config = credentials.kubeconfig(directory, port)
        client = KubeClient(f"https://127.0.0.1:{port}", tls=credentials.context)
        with (
            control_plane(directory, config),
            idle_nodes(directory, config, -(-size.pods // PODS_OF_A_NODE)),
        ):
            before = settled()
            results |= {f"empty: {name} memory, MiB": used.mib for name, used in before.items()}
            for what, grow in (("kinds", add_kinds), ("pods", add_services)):
                started = time.perf_counter()
                grow(client, size)
                results[f"{what}: time until ready, s"] = time.perf_counter() - started
                after = settled()
                for name, used in after.items():
                    results[f"{what}: {name} CPU time, s"] = used.cpu_s - before[name].cpu_s
                    results[f"{what}: {name} memory, MiB"] = used.mib
                before = after
    shutil.rmtree(directory)
    return results


def main(arguments: Sequence[str] | None = None) -> int:
    """Measure both control planes, or only ours if the real one is not available."""
    parser = argparse.ArgumentParser(prog="python -m bench kubernetes-growth", description=__doc__)
    parser.add_argument("--kinds", type=int, default=300)
    parser.add_argument("--services", type=int, default=1000)
    parser.add_argument("--pods", type=int, default=10_000)
    parser.add_argument("--ours", action="store_true", help="measure only our control plane")
    given = parser.parse_args(arguments)
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    programs = None
    if not given.ours and etcd_program() is not None:
        programs = built("kube-apiserver", "kube-controller-manager", "kube-scheduler")
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    credentials = Credentials(Path(tempfile.mkdtemp(prefix="bench-keys-")))
    host = machine(Path(tempfile.gettempdir()))
    size = Size(given.kinds, given.services, given.pods)
    print(f"{host.commit}, {host.cpus} x {host.cpu}, {size}")
    own = run(partial(ours, credentials=credentials), own_control_plane, credentials, size)
    print(table({}, own), flush=True)
    results = {"ours": own}
    if programs is not None:
        pair = partial(theirs, credentials=credentials, program=programs / "kube-apiserver")

        def controllers(directory: Path, config: Path) -> AbstractContextManager[None]:
            # On two shared cores they would lose their leases and exit.
            flags = (*UNTHROTTLED, "--leader-elect=false")
            return real_control_plane(programs, directory, config, *flags)

        results["real"] = run(pair, controllers, credentials, size)
    RESULTS.mkdir(parents=True, exist_ok=True)
    file = RESULTS / time.strftime("kubernetes-growth-%Y%m%d-%H%M%S.json", time.gmtime())
    file.write_text(json.dumps({**results, "size": size._asdict(), **host.fields()}, indent=2))
    if "real" in results:
        print(table(results["real"], own))
    print(f"results: {file}")
    shutil.rmtree(credentials.files.directory)
    return 0


if __name__ == "__main__":
    sys.exit(main())
