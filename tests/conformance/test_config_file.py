"""A configuration file that starts etcd also starts our server, with the same member list."""

import json
import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from tests.support.clusters.process import Program
from tests.support.ports import free_ports

pytestmark = [pytest.mark.etcd, pytest.mark.slow]

LINES = """
name: "007"
initial-cluster-token: 1:30
snapshot-count: 1e4
heartbeat-interval: 0x64
election-timeout: 1_000
max-wals: 010
quota-backend-bytes: 4e9
strict-reconfig-check: off
watch-progress-notify-interval: 5000000000
grpc-keepalive-timeout: 20000000000
auto-compaction-retention: "1"
client-transport-security: {cert-file: , allowed-cn: , auto-tls: no}
socket-options: {reuse-port: false}
log-outputs: [stderr]
"""


def members(program: Program, directory: Path) -> object:
    """Start a member from a file; return its member list without the peer URL."""
    client, peer = (f"http://127.0.0.1:{port}" for port in free_ports(2))
    file = directory / "etcd.yml"
    places = {
        "data-dir": directory / "data",
        "listen-client-urls": client,
        "listen-peer-urls": peer,
        "initial-advertise-peer-urls": peer,
    }
    lines = [f"{name}: {place}" for name, place in places.items()]
    file.write_text("\n".join([LINES, *lines]))
    with (directory / "log").open("wb") as log:
        process = subprocess.Popen([*program.command, "--config-file", file], stderr=log)
    try:
        deadline = time.monotonic() + 60
        while True:
            assert process.poll() is None, (directory / "log").read_text()[-4000:]
            assert time.monotonic() < deadline, (directory / "log").read_text()[-4000:]
            try:
                request = urllib.request.Request(f"{client}/v3/cluster/member/list", b"{}")
                with urllib.request.urlopen(request, timeout=5) as response:
                    (member,) = json.loads(response.read())["members"]
                if "name" in member:  # published
                    return {"name": member["name"], "clientURLs": member["clientURLs"]}
            except urllib.error.URLError:
                pass
            time.sleep(0.1)
    finally:
        process.terminate()
        process.wait(20)


def test_an_etcd_config_file_starts_a_member(
    reference_etcd: Program, candidate: Program, tmp_path: Path
) -> None:
    found = []
    for program in (reference_etcd, candidate):
        directory = tmp_path / f"{len(found)}"
        directory.mkdir()
        found.append(members(program, directory))
    assert found[0] == found[1] == {"name": "007", "clientURLs": ["http://localhost:2379"]}
