"""`python -m bench envtest`: what a controller's tests wait for, beside kube-apiserver on etcd.

It measures the start of the test fixture with and without garbage collection, and the CPU time of
creating a large HTTPRoute, whose CRD has many CEL rules. Go downloads that CRD.
"""

import argparse
import http.client
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

import yaml

from bench.kubernetes.api_server import Credentials, built, ours, theirs
from bench.kubernetes.startup_time import fixture_start_s
from kvstore_bench.usage import cpu_time_s
from tests.support.clusters.etcd import etcd_program

GATEWAY_API = "sigs.k8s.io/gateway-api@v1.5.1"
DEFINITION = "config/crd/standard/gateway.networking.k8s.io_httproutes.yaml"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
ROUTES = "/apis/gateway.networking.k8s.io/v1/namespaces/default/httproutes"
ROUNDS = 5
ROUTES_PER_ROUND = 20
ESTABLISHED_S = 60.0


def route_definition() -> dict[str, Any]:
    """Return the CRD of HTTPRoute."""
    command = ("go", "mod", "download", "-json", GATEWAY_API)
    module = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)
    return yaml.safe_load(Path(module["Dir"], DEFINITION).read_text())


def large_route() -> dict[str, Any]:
    """Return an HTTPRoute at the CRD's limits: 16 rules, with 128 matches in all."""

    def match(rule: int, number: int) -> dict[str, Any]:
        return {
            "path": {"type": "PathPrefix", "value": f"/shop{rule}/items{number}"},
            "method": "GET",
            "headers": [{"name": "x-version", "value": f"v{number}"}],
            "queryParams": [{"name": "page", "value": "1"}],
        }

    backends = [{"name": "shop", "port": 80}]
    rules = [
        {"matches": [match(rule, number) for number in range(8)], "backendRefs": backends}
        for rule in range(16)
    ]
    return {
        "apiVersion": "gateway.networking.k8s.io/v1",
        "kind": "HTTPRoute",
        "metadata": {"generateName": "shop-"},
        "spec": {"parentRefs": [{"name": "edge"}], "hostnames": ["example.com"], "rules": rules},
    }


def api_server_cpu_s() -> float:
    """Return the CPU time so far of the API server that this process has started."""
    children = Path(f"/proc/self/task/{os.getpid()}/children").read_text().split()
    (pid,) = (pid for pid in children if b"apiserver" in Path(f"/proc/{pid}/cmdline").read_bytes())
    return cpu_time_s([int(pid)])


def route_cpu_ms(port: int, credentials: Credentials, definition: dict[str, Any]) -> list[float]:
    """Return the API server's CPU time per created route, for each round."""
    connection = http.client.HTTPSConnection("127.0.0.1", port, context=credentials.context)

    def create(path: str, body: dict[str, Any], *also_expected: int) -> bool:
        connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        text = response.read()
        assert response.status in (http.client.CREATED, *also_expected), text
        return response.status == http.client.CREATED

    route, rounds = large_route(), []
    with closing(connection):
        create(DEFINITIONS, definition)
        deadline = time.monotonic() + ESTABLISHED_S
        while not create(ROUTES, route, http.client.NOT_FOUND):
            assert time.monotonic() < deadline, "the CRD is not served"
            time.sleep(0.1)
        for _ in range(ROUNDS):
            before = api_server_cpu_s()
            for _ in range(ROUTES_PER_ROUND):
                create(ROUTES, route)
            rounds.append((api_server_cpu_s() - before) * 1000 / ROUTES_PER_ROUND)
    return rounds


def report(name: str, rounds: Sequence[float]) -> None:
    """Print the median and the spread."""
    print(f"{name:48} {statistics.median(rounds):7.2f} ({min(rounds):.2f} to {max(rounds):.2f})")


def main(arguments: Sequence[str] | None = None) -> int:
    """Measure and print. If the real server is not available, say so and measure only ours."""
    parser = argparse.ArgumentParser(prog="python -m bench envtest", description=__doc__)
    parser.parse_args(arguments)
    # Cache bytecode as an installed package does, or each start would compile every module.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    switches = ("", "garbage_collection", "workloads")
    fixture_start_s()  # generates the keys that later starts reuse
    starts = [[fixture_start_s(switch) for switch in switches] for _ in range(ROUNDS)]
    for switch, rounds in zip(switches, zip(*starts, strict=True), strict=True):
        report(f"start of the fixture{switch and f' with {switch}'}, s", rounds)

    definition, programs = route_definition(), built("kube-apiserver")
    with tempfile.TemporaryDirectory(prefix="bench-envtest-") as name:
        directory = Path(name)
        credentials = Credentials(directory / "keys")
        with ours(directory, credentials) as port:
            report("CPU per HTTPRoute, kvstore, ms", route_cpu_ms(port, credentials, definition))
        if programs is None or etcd_program() is None:
            print("no real kube-apiserver or no etcd: nothing to compare with", file=sys.stderr)
            return 0
        with theirs(directory, credentials, programs / "kube-apiserver") as port:
            report("CPU per HTTPRoute, upstream, ms", route_cpu_ms(port, credentials, definition))
    return 0


if __name__ == "__main__":
    sys.exit(main())
