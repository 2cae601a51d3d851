"""`kvstore local` with real members: a new user's first steps."""

import http.client
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.clusters.process import wait_until
from tests.support.ports import free_base_port

BIN = Path(sys.executable).parent

pytestmark = pytest.mark.slow


class Cluster:
    """A local cluster in one directory, driven through the CLI."""

    def __init__(self, directory: Path, *, size: int = 3) -> None:
        self.directory = directory
        self.base_port = free_base_port(size)
        self.size = size

    def up(self, *options: str) -> None:
        started = self.local(
            "up", "-n", str(self.size), "--base-port", str(self.base_port), "--detach", *options
        )
        assert started.returncode == 0, started.stdout + started.stderr
        assert started.stdout.splitlines()[-1] == "ready: " + ",".join(self.urls)

    @property
    def urls(self) -> list[str]:
        return [f"http://127.0.0.1:{self.base_port + 10 * n}" for n in range(self.size)]

    def local(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return run("kvstore.cli.umbrella", "local", *arguments, "--dir", str(self.directory))

    def control(self, url: str, *arguments: str) -> str:
        done = run("kvstore.cli.control", "--endpoints", url, *arguments)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def change(self, url: str, *arguments: str) -> None:
        """Change the membership, retrying until the members have been connected long enough."""
        command = ("kvstore.cli.control", "--endpoints", url, "member", *arguments)
        wait_until(lambda: run(*command).returncode == 0, 60, f"refused: {command}")


def run(module: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", module, *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path / "cluster")
    yield cluster
    if cluster.directory.exists():
        cluster.local("stop")


def test_a_write_to_one_member_is_read_on_every_other(cluster: Cluster) -> None:
    cluster.up()
    assert cluster.control(cluster.urls[0], "put", "greeting", "hello") == "OK\n"
    for url in cluster.urls:
        assert cluster.control(url, "get", "greeting") == "greeting\nhello\n"


def status(port: int, path: str, **headers: str) -> int:
    """Send a request as a form or a simple `fetch` would, which needs no CORS preflight."""
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        if path.startswith("/v3/"):
            connection.request("POST", path, '{"key":"YQ=="}', headers)
        else:
            connection.request("GET", path, headers=headers)
        return connection.getresponse().status


def test_foreign_origins_and_hosts_are_refused_unless_they_are_listed(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path / "cluster", size=1)
    port = cluster.base_port
    try:
        cluster.up("--cors", "http://Listed.example/", "--host-whitelist", "listed.example")
        routes = [(port, "/v3/kv/put"), (port, "/metrics"), (port, "/ui/"), (port + 1, "/members")]
        for route in routes:
            assert status(*route, origin="http://other.example") == 403
            assert status(*route, host=f"other.example:{port}") == 421
        assert cluster.control(cluster.urls[0], "get", "a") == ""
        for route in routes:
            assert status(*route) == 200
            assert status(*route, host="localhost:9", origin="http://localhost:9") == 200
            assert status(*route, host="listed.example", origin="http://listed.example") == 200
            assert status(*route, origin="http://listed.example") == 200
    finally:
        cluster.local("stop")


def test_a_cluster_that_was_stopped_starts_again_with_its_data(cluster: Cluster) -> None:
    cluster.up()
    cluster.control(cluster.urls[1], "put", "greeting", "hello")
    stopped = cluster.local("stop")
    assert stopped.returncode == 0
    cluster.up()
    assert cluster.control(cluster.urls[2], "get", "greeting") == "greeting\nhello\n"


def test_members_stop_cleanly_on_request(cluster: Cluster) -> None:
    cluster.up()
    assert cluster.local("stop").returncode == 0
    for log in cluster.directory.glob("*.log"):
        text = log.read_text()
        assert "ready to serve client requests" in text
        assert "Traceback" not in text


def test_the_others_continue_when_a_member_is_killed(cluster: Cluster) -> None:
    cluster.up()
    listed = cluster.local("ls").stdout.splitlines()
    name, pid, state = listed[1].split()[:3]
    assert (name, state) == ("m1", "healthy")
    os.kill(int(pid), signal.SIGKILL)
    endpoints = ",".join(cluster.urls[1:])
    assert cluster.control(endpoints, "--command-timeout", "15s", "put", "a", "1") == "OK\n"
    assert cluster.local("ls").stdout.splitlines()[1].split()[2] == "stopped"


def test_a_removed_member_stays_down_until_it_is_added_again(cluster: Cluster) -> None:
    cluster.up()
    first, second, third = cluster.urls
    cluster.control(first, "put", "greeting", "hello")
    peer_url = f"http://127.0.0.1:{cluster.base_port + 11}"
    listed = cluster.control(first, "member", "list").splitlines()
    (member,) = (line.partition(",")[0] for line in listed if peer_url in line)
    cluster.change(first, "remove", member)
    cluster.local("stop")

    without = cluster.local("up", "--detach")
    assert without.returncode == 0, without.stderr
    assert without.stdout.splitlines()[-1] == f"ready: {first},{third}"
    assert (
        f"m2: removed; to rejoin: kvstorectl member add m2 --peer-urls {peer_url}" in without.stdout
    )

    cluster.change(first, "add", "m2", "--peer-urls", peer_url)
    cluster.local("stop")
    cluster.up()
    assert cluster.control(second, "get", "greeting") == "greeting\nhello\n"
    assert (cluster.directory / "m2.data.removed-1" / "member").is_dir()

    cluster.local("stop")
    cluster.up()  # by now it is a regular member
    cluster.local("stop")
    assert cluster.local("rm", "--yes").returncode == 0
    assert not cluster.directory.exists()


def test_a_single_member_is_a_cluster_too(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path / "cluster", size=1)
    try:
        cluster.up()
        assert cluster.control(cluster.urls[0], "put", "a", "1") == "OK\n"
    finally:
        cluster.local("stop")


@pytest.mark.skipif(not (BIN / "kvstore").exists(), reason="the project is not installed")
def test_the_console_scripts_are_there() -> None:
    for script in ("kvstore", "kvstored", "kvstorectl"):
        done = subprocess.run(
            [BIN / script, "--help"], capture_output=True, text=True, timeout=60, check=False
        )
        assert done.returncode == 0, done.stderr
