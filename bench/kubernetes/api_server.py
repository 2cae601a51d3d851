"""`python -m bench kubernetes`: compares our API server and store with kube-apiserver and etcd.

The two stacks run one after the other, each with a single-member store and the same certificates,
under the workload in `api_server.toml`. `tools/build_kubernetes.sh` builds kube-apiserver.
"""

import argparse
import asyncio
import json
import os
import resource
import shutil
import ssl
import statistics
import subprocess
import sys
import tempfile
import time
import tomllib
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import AbstractContextManager, asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any, cast

import aiohttp
import uvloop

from bench import ROOT
from bench.kubernetes.startup_time import fixture_startup_s, kubectl_startup_s, local_up
from bench.store.servers import BENCH_KVSTORED
from kvstore.base.trust import client_context
from kvstore_bench.cli import RESULTS
from kvstore_bench.machine import machine
from kvstore_bench.runner import QUOTA
from kvstore_kube.launcher import kubeconfig, pki
from tests.support.clusters.etcd import etcd_program
from tests.support.clusters.process import ClusterProcess, Program
from tests.support.kube.process import api_server
from tests.support.kube.real_apiserver import real_api_server

WORKLOAD = Path(__file__).with_suffix(".toml")
TIMEOUT_S = 120.0
Metrics = dict[str, float]


class Credentials:
    """The certificates shared by both servers and their client."""

    def __init__(self, directory: Path) -> None:
        self.files, ca = pki.ensure(directory, ["127.0.0.1", "localhost"])
        admin = pki.keep(directory / "admin", lambda: ca.user("admin", ["system:masters"]))
        self.context = client_context(file=self.files.ca)
        self.context.load_cert_chain(admin.certificate, admin.key)
        self._admin = pki.Pair(admin.certificate.read_bytes(), admin.key.read_bytes())

    @property
    def flags(self) -> list[str]:
        """The TLS flags, which both API servers accept."""
        return [
            f"--tls-cert-file={self.files.server}",
            f"--tls-private-key-file={self.files.server_key}",
            f"--client-ca-file={self.files.ca}",
        ]

    def kubeconfig(self, directory: Path, port: int) -> Path:
        """Write a kubeconfig for the server on `port`."""
        access = kubeconfig.Access(
            name="bench",
            server=f"https://127.0.0.1:{port}",
            ca=self.files.ca.read_bytes(),
            client=self._admin,
        )
        kubeconfig.write(directory / "kubeconfig", access.document())
        return directory / "kubeconfig"


class Watcher(asyncio.Protocol):
    """Counts the MODIFIED events of one watch."""

    def __init__(self, request: bytes, on_events: Callable[[int], None]) -> None:
        self._request = request
        self._on_events = on_events

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        cast("asyncio.Transport", transport).write(self._request)

    def data_received(self, data: bytes) -> None:
        self._on_events(data.count(b'"type":"MODIFIED"'))


class Load:
    """Generates load against one API server."""

    def __init__(self, session: aiohttp.ClientSession, port: int, context: ssl.SSLContext) -> None:
        self._session = session
        self._port = port
        self._context = context

    async def ensured(self, path: str, name: str) -> None:
        """Create an object unless it already exists."""
        async with self._session.post(path, json={"metadata": {"name": name}}) as response:
            assert response.status in {201, 409}, await response.text()

    async def created(
        self, path: str, count: int, in_flight: int, body: Callable[[str], Any]
    ) -> float:
        """Create objects; return the throughput per second."""
        numbers = iter(range(count))
        started = time.perf_counter()

        async def create() -> None:
            for number in numbers:
                async with self._session.post(path, json=body(f"o{number:06}")) as response:
                    assert response.status == 201, await response.text()
                    await response.read()

        await asyncio.gather(*(create() for _ in range(in_flight)))
        return count / (time.perf_counter() - started)

    async def listed_ms(self, path: str, count: int, times: int) -> float:
        """Return the median latency of an unpaginated list."""
        took = []
        for _ in range(times):
            started = time.perf_counter()
            async with self._session.get(path) as response:
                body = await response.read()
            took.append(time.perf_counter() - started)
            assert len(json.loads(body)["items"]) == count
        return 1000 * statistics.median(took)

    async def fan_out_ms(self, namespace: str, watchers: int, changes: int) -> float:
        """Return the median time until all watchers have received a change."""
        path = f"/api/v1/namespaces/{namespace}/configmaps"
        async with self._session.post(path, json={"metadata": {"name": "seen"}}) as response:
            version = (await response.json())["metadata"]["resourceVersion"]
        query = f"watch=true&resourceVersion={version}"
        request = f"GET {path}?{query} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()
        seen, all_received = 0, asyncio.Event()

        def on_events(count: int) -> None:
            nonlocal seen
            seen += count
            if seen >= watchers:
                all_received.set()

        loop = asyncio.get_running_loop()
        connections = []
        for _ in range(watchers):
            transport, _ = await loop.create_connection(
                lambda: Watcher(request, on_events), "127.0.0.1", self._port, ssl=self._context
            )
            connections.append(transport)
        took = []
        for number in range(changes + 1):
            seen = 0
            all_received.clear()
            started = time.perf_counter()
            change = {"data": {"n": str(number)}}
            headers = {"Content-Type": "application/merge-patch+json"}
            async with self._session.patch(f"{path}/seen", json=change, headers=headers) as patched:
                assert patched.status == 200
            async with asyncio.timeout(TIMEOUT_S):
                await all_received.wait()
            took.append(time.perf_counter() - started)
        for transport in connections:
            transport.abort()
        return 1000 * statistics.median(took[1:])  # the first change includes watch setup


@asynccontextmanager
async def load(port: int, context: ssl.SSLContext, in_flight: int) -> AsyncIterator[Load]:
    """Return a load generator with keep-alive connections."""
    connector = aiohttp.TCPConnector(limit=in_flight, ssl=context)
    async with aiohttp.ClientSession(f"https://127.0.0.1:{port}", connector=connector) as session:
        yield Load(session, port, context)


async def measured(port: int, credentials: Credentials, workload: dict[str, Any]) -> Metrics:
    """Run the workload."""
    in_flight = workload["in_flight"]
    async with load(port, credentials.context, in_flight) as clients:
        home = "/api/v1/namespaces/b"
        await clients.ensured("/api/v1/namespaces", "b")
        await clients.ensured(f"{home}/serviceaccounts", "default")
        await clients.created(f"{home}/configmaps", 200, in_flight, lambda n: config_map(f"w{n}"))
        maps = await clients.created(
            f"{home}/configmaps", workload["configmaps"], in_flight, config_map
        )
        pods = await clients.created(f"{home}/pods", workload["pods"], in_flight, pod)
        listed = await clients.listed_ms(f"{home}/pods", workload["pods"], workload["lists"])
        fan_out = await clients.fan_out_ms("default", workload["watchers"], workload["changes"])
    return {
        "ConfigMap creates/s": maps,
        "Pod creates/s": pods,
        f"list of {workload['pods']:,} pods, ms": listed,
        f"fan-out to {workload['watchers']:,} watchers, ms": fan_out,
    }


def config_map(name: str) -> dict[str, Any]:
    return {"metadata": {"name": name}, "data": {"key": "value" * 20}}


def pod(name: str) -> dict[str, Any]:
    container = {"name": "web", "image": "nginx:1.25", "ports": [{"containerPort": 80}]}
    return {
        "metadata": {"name": name, "labels": {"app": "web"}},
        "spec": {"containers": [container]},
    }


@contextmanager
def ours(directory: Path, credentials: Credentials) -> Iterator[int]:
    """Run kvstore and our API server; yield the API server's port."""
    flags = [*credentials.flags, f"--service-account-key-file={credentials.files.signing_key}"]
    log = directory / "apiserver.log"
    with store(BENCH_KVSTORED, directory) as endpoint, api_server(endpoint, log, *flags) as url:
        yield int(url.rpartition(":")[2])


@contextmanager
def theirs(directory: Path, credentials: Credentials, program: Path) -> Iterator[int]:
    """Run etcd and kube-apiserver; yield the API server's port."""
    etcd = etcd_program()
    assert etcd is not None
    with store(etcd, directory) as endpoint:
        flags = [f"--etcd-servers=http://{endpoint}"]
        addresses = "--service-cluster-ip-range=10.0.0.0/16"  # for thousands of services
        with real_api_server(program, flags, directory, *credentials.flags, addresses) as port:
            yield port


@contextmanager
def store(program: Program, directory: Path) -> Iterator[str]:
    with ClusterProcess(program, 1, flags=QUOTA, directory=directory) as cluster:
        yield cluster.members[0].endpoint


def memory_mib() -> Metrics:
    """Return the anonymous memory of the servers that this process has started."""
    memory = {"API server memory, MiB": 0.0, "store memory, MiB": 0.0}
    for pid in Path(f"/proc/self/task/{os.getpid()}/children").read_text().split():
        command = Path(f"/proc/{pid}/cmdline").read_bytes()
        if command.startswith(b"/bin/sh"):  # the store's watchdog
            continue
        name = "API server memory, MiB" if b"apiserver" in command else "store memory, MiB"
        for line in Path(f"/proc/{pid}/status").read_text().splitlines():
            if line.startswith("RssAnon:"):
                memory[name] += int(line.split()[1]) / 1024
    return memory


def run(
    pair: Callable[[Path], AbstractContextManager[int]],
    credentials: Credentials,
    workload: dict[str, Any],
) -> Metrics:
    """Start a store and an API server in a temporary directory, and measure them."""
    directory = Path(tempfile.mkdtemp(prefix="bench-kubernetes-"))
    try:
        with (
            pair(directory) as port,
            asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner,
        ):
            return runner.run(measured(port, credentials, workload)) | memory_mib()
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def startup_times(
    credentials: Credentials, programs: Path, workload: dict[str, Any]
) -> dict[str, Metrics]:
    """Measure both startup times. Ours includes key generation."""

    @contextmanager
    def start(directory: Path) -> Iterator[Path]:
        with theirs(directory, credentials, programs / "kube-apiserver") as port:
            yield credentials.kubeconfig(directory, port)

    kubectl, times = programs / "kubectl", workload["starts"]
    name = "startup until kubectl works, s"
    return {
        "real": {name: kubectl_startup_s(start, kubectl, times)},
        "ours": {
            name: kubectl_startup_s(local_up, kubectl, times),
            "startup of the test fixture, s": fixture_startup_s(times),
        },
    }


def table(real: Metrics, own: Metrics) -> str:
    """Format the results side by side. A ratio above 1 favors kvstore."""
    lines = [f"{'':36} {'real':>9} {'ours':>9} {'ratio':>7}"]
    for name, value in real.items():
        ratio = own[name] / value if name.endswith("/s") else value / own[name]
        lines.append(f"{name:36} {value:9,.1f} {own[name]:9,.1f} {ratio:6.2f}x")
    lines += [f"{name:36} {'':9} {own[name]:9,.1f}" for name in own if name not in real]
    return "\n".join(lines)


def built(*programs: str) -> Path | None:
    """Return the directory of the Kubernetes binaries, or None if they cannot be built."""
    script = ROOT / "tools" / "build_kubernetes.sh"
    environment = os.environ | {"KUBERNETES_VERSION": "1.37.2"}  # ours serves 1.37 by default
    done = subprocess.run(
        [str(script), *programs], check=False, stdout=subprocess.PIPE, text=True, env=environment
    )
    return Path(done.stdout.strip()) if done.returncode == 0 else None


def main(arguments: Sequence[str] | None = None) -> int:
    """Measure both stacks. If the real one is not available, say so and return 0."""
    parser = argparse.ArgumentParser(prog="python -m bench kubernetes", description=__doc__)
    parser.add_argument("--quick", action="store_true", help="run a tenth of the workload")
    given = parser.parse_args(arguments)
    # Cache bytecode as an installed package does, or each start would compile every module.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    workload = tomllib.loads(WORKLOAD.read_text())
    if given.quick:
        workload |= {name: workload[name] // 10 for name in ("configmaps", "pods", "watchers")}
        workload["starts"] = 1
    programs = built("kube-apiserver", "kubectl")
    if programs is None or etcd_program() is None:
        print("no real kube-apiserver or no etcd: nothing to compare with", file=sys.stderr)
        return 0
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))  # one socket per watcher on each side
    credentials = Credentials(Path(tempfile.mkdtemp(prefix="bench-keys-")))
    host = machine(Path(tempfile.gettempdir()))
    print(f"{host.commit}, {host.cpus} x {host.cpu}, Python {host.python}")
    results = startup_times(credentials, programs, workload)
    results["real"] |= run(
        lambda directory: theirs(directory, credentials, programs / "kube-apiserver"),
        credentials,
        workload,
    )
    results["ours"] |= run(lambda directory: ours(directory, credentials), credentials, workload)
    RESULTS.mkdir(parents=True, exist_ok=True)
    file = RESULTS / time.strftime("kubernetes-%Y%m%d-%H%M%S.json", time.gmtime())
    file.write_text(json.dumps({**results, "workload": workload, **host.fields()}, indent=2))
    print(table(results["real"], results["ours"]), f"results: {file}", sep="\n")
    shutil.rmtree(credentials.files.directory)
    return 0


if __name__ == "__main__":
    sys.exit(main())
