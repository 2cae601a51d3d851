"""`python -m bench kubernetes-lists`: what lists of custom objects cost the API server.

For each kind of list: the server's CPU time, and the most of it that one concurrent get waited for.
The first list comes before any other read. It can be made only once, so its CPU includes the gets.
"""

import argparse
import http.client
import json
import os
import re
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path

from bench.kubernetes.api_server import built, store
from bench.store.servers import BENCH_KVSTORED
from kvstore.client import Client, Put
from tests.conformance.kube_differential.runs import our_program
from tests.support.clusters.etcd import etcd_program
from tests.support.clusters.process import Program, wait_until
from tests.support.kube.process import KubeClient
from tests.support.kube.real_apiserver import TOKEN, real_api_server, unverified

WIDGETS = "/apis/example.com/v1/namespaces/default/widgets"
KEY = "/registry/example.com/widgets/default/w"
HEADERS = {"Authorization": f"Bearer {TOKEN}"}
TIMEOUT_S = 600
GET_PAUSE_S = 0.01
_STREAMING = (
    "watch=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true"
)


def fill(api: KubeClient, endpoint: str, count: int) -> None:
    """Create one object of 2 KB, and copy it in the store, which is quicker than to create each."""

    def of(**properties: object) -> dict[str, object]:
        return {"type": "object", "properties": properties}

    variable = of(name={"type": "string"}, value={"type": "string", "default": ""})
    schema = {"openAPIV3Schema": of(spec=of(env={"type": "array", "items": variable}))}
    spec = {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"kind": "Widget", "plural": "widgets"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    crd = {"metadata": {"name": "widgets.example.com"}, "spec": spec}
    api.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", crd)
    first = {
        "apiVersion": "example.com/v1",
        "kind": "Widget",
        "metadata": {"name": "w0"},
        "spec": {"env": [{"name": f"N{number}", "value": "v"} for number in range(60)]},
    }
    wait_until(lambda: api.request("POST", WIDGETS, first).code == 201, TIMEOUT_S, "no CRD")
    with Client(endpoint) as client:
        value = client.range(f"{KEY}0").kvs[0].value
        puts = [Put(f"{KEY}{n}", value.replace(b'"w0"', b'"w%d"' % n)) for n in range(1, count)]
        for start in range(0, len(puts), 100):
            client.txn([], puts[start : start + 100])
    last = f"{WIDGETS}/w{count - 1}?resourceVersion=0"
    wait_until(lambda: api.request("GET", last).code == 200, TIMEOUT_S, "not cached", poll_s=0.5)


class Server:
    """The API server that this process has started."""

    def __init__(self, port: int, count: int) -> None:
        self._count = count
        self._connect = partial(
            http.client.HTTPSConnection, "127.0.0.1", port, context=unverified(), timeout=TIMEOUT_S
        )
        children = Path(f"/proc/self/task/{os.getpid()}/children").read_text().split()
        (self._process,) = (
            process
            for process in (Path("/proc", pid) for pid in children)
            if b"--secure-port" in (process / "cmdline").read_bytes()
        )

    def cpu_ms(self) -> float:
        """Return the CPU time of all its threads so far."""
        # The ID of a process's CPU clock on Linux, as clock_getcpuclockid(3) computes it.
        return 1000 * time.clock_gettime(~int(self._process.name) << 3 | 2)

    def list(self, query: str = "", shape: str = "") -> None:
        """Read all objects, in as many pages as `query` causes."""
        accept = f"application/json;as={shape};g=meta.k8s.io;v=v1" if shape else "application/json"
        seen, token = 0, ""
        with closing(self._connect()) as connection:
            while seen < self._count:
                connection.request(
                    "GET", f"{WIDGETS}?{query}{token}", None, HEADERS | {"Accept": accept}
                )
                response = connection.getresponse()
                assert response.status == 200, response.read()
                if query == _STREAMING:
                    assert all(b'"ADDED"' in response.readline() for _ in range(self._count))
                    return
                body = response.read()
                seen += body.count(b'"uid"')
                if seen < self._count:
                    token = "&continue=" + re.findall(rb'"continue":"([^"]+)', body)[0].decode()

    def cost_ms(self, listing: Callable[[], None]) -> float:
        """Return the CPU time of a list."""
        before = self.cpu_ms()
        listing()
        return self.cpu_ms() - before

    def beside_gets(self, listing: Callable[[], None]) -> tuple[float, float]:
        """Return the CPU time of a list with gets beside it, and the most during one get."""
        with closing(self._connect()) as connection, ThreadPoolExecutor(1) as thread:

            def get() -> None:
                connection.request("GET", "/api/v1/namespaces/default", None, HEADERS)
                assert json.load(connection.getresponse())["kind"] == "Namespace"

            get()
            total, longest = thread.submit(self.cost_ms, listing), 0.0
            while not total.done():
                longest = max(longest, self.cost_ms(get))
                time.sleep(GET_PAUSE_S)
            return total.result(), longest


def measure(
    program: Path, kind: Program, directory: Path, count: int, rounds: int
) -> Iterator[str]:
    """Yield a line for each kind of list."""
    with (
        store(kind, directory) as endpoint,
        real_api_server(
            program,
            [f"--etcd-servers=http://{endpoint}"],
            directory / kind.name,
            f"--request-timeout={TIMEOUT_S}s",
        ) as port,
    ):
        fill(
            KubeClient(f"https://127.0.0.1:{port}", tls=unverified(), headers=HEADERS),
            endpoint,
            count,
        )
        server = Server(port, count)
        first_ms, wait_ms = server.beside_gets(server.list)
        yield _line("the first list", [first_ms], wait_ms)
        for name, listing in {
            "a repeated list": server.list,
            "in pages of 500": partial(server.list, "limit=500"),
            "a streaming list": partial(server.list, _STREAMING),
            "metadata only": partial(server.list, shape="PartialObjectMetadataList"),
            "a table": partial(server.list, shape="Table"),
        }.items():
            costs_ms = [server.cost_ms(listing) for _ in range(rounds)]
            yield _line(name, costs_ms, server.beside_gets(listing)[1])


def _line(name: str, costs_ms: Sequence[float], wait_ms: float) -> str:
    spread = f"({min(costs_ms):,.0f} to {max(costs_ms):,.0f})"
    return f"  {name:18} {statistics.median(costs_ms):7,.0f} {spread:18} a get: {wait_ms:,.0f}"


def main(arguments: Sequence[str] | None = None) -> int:
    """Measure our server, and then the real one if it is available."""
    parser = argparse.ArgumentParser(prog="python -m bench kubernetes-lists", description=__doc__)
    parser.add_argument("--objects", type=int, default=10_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--real", type=Path, help="a kube-apiserver; default: build it with Go")
    given = parser.parse_args(arguments)
    with tempfile.TemporaryDirectory(prefix="bench-lists-") as name:
        stacks = [("ours", our_program(Path(name)), BENCH_KVSTORED)]
        real = given.real or ((programs := built("kube-apiserver")) and programs / "kube-apiserver")
        if real and (etcd := etcd_program()):
            stacks.append(("real", real, etcd))
        else:
            print("no real kube-apiserver or no etcd: nothing to compare with", file=sys.stderr)
        for title, program, kind in stacks:
            print(f"{title}, {given.objects:,} objects, in ms of the API server's CPU")
            for line in measure(program, kind, Path(name), given.objects, given.rounds):
                print(line, flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
