"""Everything runs on a Python that was built without the optional parts of its system modules.

Each command runs in a subprocess that deletes those names before any other import, which also
affects compiled modules and the members that the command starts.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.ports import free_base_port

pytestmark = pytest.mark.slow

OPTIONAL = {
    "os": """
        copy_file_range eventfd fdatasync getrandom getxattr listxattr memfd_create pidfd_open pipe2
        posix_fadvise posix_fallocate preadv pwritev sched_getaffinity sched_setaffinity sched_yield
        setns setxattr splice sync timerfd_create unshare waitid MFD_CLOEXEC O_DIRECT O_NOATIME
        O_PATH O_TMPFILE POSIX_FADV_DONTNEED POSIX_FADV_WILLNEED RWF_DSYNC RWF_NOWAIT
    """,
    "fcntl": "FICLONE F_ADD_SEALS F_OFD_SETLK F_SETPIPE_SZ",
    "mmap": "MADV_HUGEPAGE MAP_POPULATE",
    "resource": "prlimit RUSAGE_THREAD",
    "signal": "pidfd_send_signal sigtimedwait sigwaitinfo",
    "socket": """
        MSG_MORE SO_PEERCRED TCP_CORK TCP_INFO TCP_KEEPCNT TCP_KEEPIDLE TCP_KEEPINTVL
        TCP_NOTSENT_LOWAT TCP_QUICKACK TCP_USER_TIMEOUT
    """,
}
"""The names that are missing in conda-forge's builds, on macOS, or with an old C library."""

SITE = f"""
import importlib, os

for module, names in {OPTIONAL!r}.items():
    for name in names.split():
        vars(importlib.import_module(module)).pop(name, None)
if hasattr(os, "process_cpu_count"):  # as `os` defines it without sched_getaffinity
    os.process_cpu_count = os.cpu_count
"""

CLUSTER = """
import asyncio, os, subprocess, sys, urllib.request
from kvstore.testing import Cluster

assert not hasattr(os, "fdatasync")

def control(*words):
    subprocess.run([sys.executable, "-m", "kvstore.cli.control", *words], check=True)

async def read(cluster):
    async with cluster.async_client() as client:
        return (await client.get("key")).value

with Cluster(3, flags=()) as cluster:
    with cluster.client() as client:
        client.put("key", "value")
    cluster.kill(*cluster.members)
    cluster.heal()
    first = cluster.members[0]
    control("--endpoints", first.endpoint, "--command-timeout", "60s", "defrag")
    control("--endpoints", first.endpoint, "snapshot", "save", "backup")
    control("snapshot", "restore", "backup", "--data-dir", "restored")
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"http://{first.endpoint}/metrics") as response:
        assert b"os_fd_used" in response.read()
    print(asyncio.run(read(cluster)))
    assert first.stop() == 0
"""


class BarePython:
    """Runs this interpreter in `directory`, without the optional names."""

    def __init__(self, directory: Path) -> None:
        site = directory / "site"
        site.mkdir()
        (site / "sitecustomize.py").write_text(SITE)
        paths = filter(None, [str(site), os.environ.get("PYTHONPATH")])
        self._environment = {**os.environ, "PYTHONPATH": os.pathsep.join(paths)}
        self._directory = directory

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [sys.executable, *arguments],
            cwd=self._directory,
            env=self._environment,
            capture_output=True,
            text=True,
            timeout=240,
            check=False,
        )

    def output(self, *arguments: str) -> str:
        done = self.run(*arguments)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


@pytest.fixture
def python(tmp_path: Path) -> BarePython:
    return BarePython(tmp_path)


def test_a_test_cluster_keeps_a_write_through_kills_and_makes_a_backup(python: BarePython) -> None:
    assert python.output("-c", CLUSTER).endswith("b'value'\n")


def test_a_local_cluster_starts_with_tls(python: BarePython) -> None:
    local = ("-m", "kvstore.cli.umbrella", "local")
    port = str(free_base_port(1))
    try:
        printed = python.output(*local, "up", "-n", "1", "--tls", "--base-port", port, "--detach")
    finally:
        python.run(*local, "stop")
    assert f"ready: https://127.0.0.1:{port}" in printed


def test_the_doctor_measures_the_disk(python: BarePython) -> None:
    # The exit status depends on this machine.
    done = python.run("-m", "kvstore.cli.umbrella", "doctor", "--no-members", "--json")
    assert not done.stderr
    assert "disk" in str(json.loads(done.stdout))
