"""Run the suites that Python's clients of etcd bring, each on a cluster of its own.

Some tests use etcd's usual port, whatever they are told. So all of this runs in a network of its
own (`unshare --net`), once everything is installed.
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
from tests.support.cluster_process import wait_until

HERE = Path(__file__).parent
CONTROL = HERE.parent / "etcd_suites"
PORTS = {"pifpaf0": 2379, "pifpaf1": 2479, "pifpaf2": 2579}
"""Clients' ports by names of members. The suites look for processes of these names to stop two."""
URL = "http://127.0.0.1:2379"
START_TIMEOUT_S = 120.0
PYTEST = ("-q", "-rs", "--tb=short", "--disable-warnings", "-p", "no:cacheprovider")


@dataclass(frozen=True, slots=True)
class Client:
    """A client, and what its suite wants."""

    name: str
    release: str
    beside: Sequence[str]
    """What its tests need installed."""
    tests: str
    """Where they are in its source archive."""
    environment: Mapping[str, str]
    arguments: Sequence[str] = ()


CLIENTS = (
    Client(
        "etcd3",
        "0.12.0",
        # It was written for these; pytest is newer, to run on today's Python.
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
    """Put the client, its tests and what they need into a directory."""
    environment = Environment(directory / "environment")
    archive = environment.source(f"{client.name}=={client.release}", directory)
    environment.install(str(archive), *client.beside)
    (directory / "suite").mkdir()
    # Not the package itself: the installed one is what people use.
    unpacked = directory / archive.name.removesuffix(".tar.gz")
    shutil.copytree(unpacked / client.tests, directory / "suite/tests")


@contextmanager
def etcdctl(directory: Path) -> Iterator[None]:
    """Put `etcdctl` into a directory: kvstorectl, loaded once, that forks for each command."""
    socket = directory / "control"
    with subprocess.Popen(
        [sys.executable, str(CONTROL / "control_server.py"), str(socket)], stdin=subprocess.PIPE
    ):
        wait_until(socket.exists, START_TIMEOUT_S, "kvstorectl did not load")
        program = directory / "etcdctl"
        client = f"{sys.executable} -ISs {CONTROL / 'control_client.py'} {socket}"
        program.write_text(f'#!/bin/sh\nexec {client} "$@"\n')
        program.chmod(0o755)
        yield  # it ends with its input


@contextmanager
def cluster(server: Sequence[str], directory: Path) -> Iterator[None]:
    """Three members, for the time of one suite."""
    everybody = ",".join(f"{name}=http://127.0.0.1:{port + 1}" for name, port in PORTS.items())
    members = []
    try:
        for name, port in PORTS.items():
            client, peer = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{port + 1}"
            command = (
                *(*server, "--name", name, "--data-dir", str(directory / name)),
                *("--listen-client-urls", client, "--advertise-client-urls", client),
                *("--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer),
                *("--initial-cluster", everybody),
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
    """Say whether a member serves reads."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/health", timeout=3) as answer:
            return b'"health":"true"' in answer.read()
    except (urllib.error.URLError, OSError):
        return False


def not_run(client: Client) -> list[str]:
    """Return pytest's arguments that leave out what the file names."""
    lines = (HERE / "not_run.tsv").read_text().splitlines()
    names = (line.split("\t")[0] for line in lines if line and not line.startswith("#"))
    mine = (
        name.removeprefix(f"{client.name}/") for name in names if name.startswith(f"{client.name}/")
    )
    return [f"--deselect={name}" for name in mine]


def run_suite(client: Client, directory: Path, server: Path | None, selected: str) -> int:
    """Return pytest's exit code; everything is installed."""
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
    """Install what was asked for, then run it in a network of its own."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--server", type=Path, help="where another etcd and etcdctl are")
    parser.add_argument("--installed", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("-k", default="", help="a pattern of tests, as pytest takes it")
    parser.add_argument("clients", nargs="*", metavar="CLIENT")
    given = parser.parse_args()
    clients = [one for one in CLIENTS if not given.clients or one.name in given.clients]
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
