"""Run the test suites of third-party Python etcd clients, each against a fresh cluster.

Some tests use etcd's default port regardless of configuration, so after installation everything
runs in its own network namespace (`unshare --net`).
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from tests.interop.peers.environments import MISSING, Environment, NoPackages
from tests.support.clusters.process import wait_until

HERE = Path(__file__).parent
CONTROL = HERE.parent / "etcd_suites"
PORTS = {"pifpaf0": 2379, "pifpaf1": 2479, "pifpaf2": 2579}
"""Client ports by member name. The suites find processes by these names, to stop two of them."""
URL = "http://127.0.0.1:2379"
START_TIMEOUT_S = 120.0
PYTEST = ("-q", "-rs", "--tb=short", "--disable-warnings", "-p", "no:cacheprovider")


@dataclass(frozen=True, slots=True)
class Client:
    """A client library and the requirements of its test suite."""

    name: str
    release: str
    beside: Sequence[str]
    """The packages that its tests need."""
    tests: str
    """The path of the tests in its source archive."""
    environment: Mapping[str, str]
    arguments: Sequence[str] = ()


CLIENTS = (
    Client(
        "etcd3",
        "0.12.0",
        # The versions it was written for, except a newer pytest that runs on current Python.
        ("protobuf<3.21", "tenacity>=6.1,<7", "hypothesis<5.41", "mock", "pytest"),
        "tests",
        {"PYTHON_ETCD_HTTP_URL": URL, "TEST_ETCD_VERSION": "v3.7.4"},
    ),
    Client(
        "etcd3gw", "2.8.0", ("pytest", "oslotest"), "etcd3gw/tests", {"TOOZ_TEST_HTTP_URL": URL}
    ),
    Client(
        "aetcd",
        "1.0.0",
        ("pytest", "pytest-asyncio", "pytest-mock"),
        "tests",
        {"TEST_ETCD_HTTP_URL": URL},
        ("--with-cluster", "-o", "addopts=", "-o", "asyncio_mode=auto"),
    ),
)


def install(client: Client, directory: Path) -> None:
    """Install the client, its tests and their dependencies into a directory."""
    environment = Environment(directory / "environment")
    archive = environment.source(f"{client.name}=={client.release}", directory)
    environment.install(str(archive), *client.beside)
    (directory / "suite").mkdir()
    # Only the tests, so that they run against the installed package.
    unpacked = directory / archive.name.removesuffix(".tar.gz")
    shutil.copytree(unpacked / client.tests, directory / "suite/tests")


@contextmanager
def etcdctl(directory: Path) -> Iterator[None]:
    """Put an `etcdctl` into a directory that runs kvstorectl through the fork server."""
    socket = directory / "control"
    with subprocess.Popen(
        [sys.executable, str(CONTROL / "control_server.py"), str(socket)], stdin=subprocess.PIPE
    ):
        wait_until(socket.exists, START_TIMEOUT_S, "kvstorectl did not load")
        program = directory / "etcdctl"
        client = f"{sys.executable} -ISs {CONTROL / 'control_client.py'} {socket}"
        program.write_text(f'#!/bin/sh\nexec {client} "$@"\n')
        program.chmod(0o755)
        yield  # the server exits when its input is closed


@contextmanager
def cluster(server: Sequence[str], directory: Path) -> Iterator[None]:
    """Run three members for the duration of one suite."""
    peers = ",".join(f"{name}=http://127.0.0.1:{port + 1}" for name, port in PORTS.items())
    members = []
    try:
        for name, port in PORTS.items():
            client, peer = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{port + 1}"
            command = (
                *(*server, "--name", name, "--data-dir", str(directory / name)),
                *("--listen-client-urls", client, "--advertise-client-urls", client),
                *("--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer),
                *("--initial-cluster", peers),
            )
            with (directory / f"{name}.log").open("wb") as log:
                members.append(subprocess.Popen(command, stdout=log, stderr=log))
        for port in PORTS.values():
            wait_until(partial(is_healthy, port), START_TIMEOUT_S, "no healthy cluster")
        yield
    finally:
        for member in members:
            member.kill()
            member.wait()


def is_healthy(port: int) -> bool:
    """Whether a member serves reads."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/health", timeout=3) as response:
            return b'"health":"true"' in response.read()
    except (urllib.error.URLError, OSError):
        return False


def not_run(client: Client) -> list[str]:
    """Return the pytest arguments that deselect the tests in `not_run.tsv`."""
    lines = (HERE / "not_run.tsv").read_text().splitlines()
    names = (line.split("\t")[0] for line in lines if line and not line.startswith("#"))
    mine = (
        name.removeprefix(f"{client.name}/") for name in names if name.startswith(f"{client.name}/")
    )
    return [f"--deselect={name}" for name in mine]


def run_suite(client: Client, directory: Path, server: Path | None, selected: str) -> int:
    """Run an installed suite, and return pytest's exit code."""
    with ExitStack() as stack:
        if server is None:
            stack.enter_context(etcdctl(directory))
            programs, command = directory, [sys.executable, "-m", "kvstore.cli.server"]
        else:
            programs, command = server, [str(server / "etcd")]
        stack.enter_context(cluster(command, directory))
        return subprocess.run(
            [
                *(str(directory / "environment/bin/python"), "-m", "pytest", "tests"),
                *PYTEST,
                *("-k", selected),
                *(*client.arguments, *not_run(client)),
            ],
            cwd=directory / "suite",
            check=False,
            env={
                **os.environ,
                **client.environment,
                "PATH": f"{programs}:{os.environ['PATH']}",
                "NO_PROXY": "*",
            },
        ).returncode


def main() -> int:
    """Install the selected clients, then run their suites in a private network namespace."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--server", type=Path, help="where another etcd and etcdctl are")
    parser.add_argument("--installed", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("-k", default="", help="a pattern of tests, as pytest takes it")
    parser.add_argument("clients", nargs="*", metavar="CLIENT")
    given = parser.parse_args()
    clients = [client for client in CLIENTS if not given.clients or client.name in given.clients]
    if given.installed is not None:
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        codes = {}
        for client in clients:
            print(f"{client.name} {client.release}", flush=True)
            place = given.installed / client.name
            codes[client.name] = run_suite(client, place, given.server, given.k)
        return int(any(codes.values()))
    unshare = ["unshare", "--net", *([] if os.geteuid() == 0 else ["--map-root-user"])]
    if (
        shutil.which("unshare") is None
        or subprocess.run([*unshare, "true"], check=False).returncode
    ):
        print("missing: the right to make a network of its own (unshare --net)")
        return MISSING
    with tempfile.TemporaryDirectory(prefix="kvstore-clients-") as directory:
        try:
            for client in clients:
                (Path(directory) / client.name).mkdir()
                install(client, Path(directory) / client.name)
        except NoPackages:
            print("missing: a Python with venv, or PyPI")
            return MISSING
        again = [sys.executable, "-m", "tests.interop.peers.python_clients.run", *sys.argv[1:]]
        return subprocess.run([*unshare, *again, "--installed", directory], check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
