"""The code of the embedding guide runs as it is printed, but for addresses and paths."""

import os
import signal
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from kvstore.client import prefix
from kvstore.embed import Node, generate_secret
from kvstore.testing.waiting import wait_until
from tests.e2e.embed.processes import application, opening, wait_until_nothing_runs
from tests.support.clusters.etcd import etcd_tool
from tests.support.ports import free_ports
from tests.support.readme import ROOT, blocks

pytestmark = pytest.mark.slow

_BLOCKS = blocks(ROOT / "docs/guides/embedding.md")
FIVE_LINES, WITH_ASYNCIO, SCHEDULED_JOBS, GROWING, WITH_BACKUP = (
    block.text for block in _BLOCKS if block.language == "python"
)
SECRET, KVSTORECTL, ETCDCTL = (block.text for block in _BLOCKS if block.language == "sh")
_JOBS = """
def run_jobs(until):
    open("leads", "w").close()
    until()
"""


def shell(script: str, directory: Path, *programs: Path) -> str:
    path = os.pathsep.join(map(str, (*programs, Path(sys.executable).parent, os.environ["PATH"])))
    return subprocess.check_output(
        ["bash", "-ec", script], cwd=directory, env=os.environ | {"PATH": path}, text=True
    )


def in_directory(directory: Path, code: str) -> str:
    return f"import os\nos.chdir({str(directory)!r})\n{code}"


def test_three_replicas_of_the_five_lines_elect_one_and_serve_the_tools(tmp_path):
    addresses = {f"app{n}": f"127.0.0.1:{port}" for n, port in enumerate(free_ports(3), start=1)}
    secret = shell(SECRET, tmp_path)
    with ExitStack() as stack:
        for host in addresses:
            code = FIVE_LINES.replace('address="app1', f'address="{host}')
            for other, address in addresses.items():
                code = code.replace(f"{other}:2380", address)
            (tmp_path / host).mkdir()
            stack.callback(wait_until_nothing_runs, tmp_path / host / "data")
            replica = stack.enter_context(application())
            replica.send(in_directory(tmp_path / host, f"secret = {secret!r}\n{_JOBS}{code}"))
        wait_until(lambda: any(tmp_path.glob("*/leads")), what="a leader", timeout_s=120)
        (leader,) = (file.parent for file in tmp_path.glob("*/leads"))

        printed = shell(KVSTORECTL, leader)

        assert all(address in printed for address in addresses.values())
        assert (leader / "backup.db").stat().st_size > 0
        assert len([*tmp_path.glob("*/leads")]) == 1


def test_a_lone_node_keeps_its_data_and_takes_a_backup_target(data, capfd):
    backups = data.parent / "backups"
    for code in (WITH_ASYNCIO, WITH_ASYNCIO, WITH_BACKUP.replace("/mnt/backups", str(backups))):
        subprocess.run([sys.executable, "-c", code], cwd=data.parent, check=True)
    assert capfd.readouterr().out == "start number 1\nstart number 2\n"
    assert backups.is_dir()
    code = f"secret = {generate_secret()!r}\n{GROWING}"
    subprocess.run([sys.executable, "-c", code], cwd=data.parent, check=True)
    assert (data / "embed" / "clustered").exists()


def test_each_scheduled_report_is_stored_once_although_a_leader_freezes_in_its_job(data):
    code = SCHEDULED_JOBS.replace("hour=3", 'second="*"').replace('"scheduler")', '"s", ttl=2)')
    freezing = f"""
import os, signal
def build_report():
    open({str(data / "frozen")!r}, "w").close()
    signal.raise_signal(signal.SIGSTOP)
    return "stale"
"""
    with Node(data) as node, application() as first, application() as second:
        client = node.client
        first.send(opening(data) + freezing + code)
        wait_until((data / "frozen").exists, what="the first job", timeout_s=120)
        missed = client.get("jobs/report").value
        second.send(f"{opening(data)}build_report = lambda: 'fresh'\n{code}")
        wait_until(lambda: client.range(prefix("reports/")).count >= 2, what="jobs", poll_s=0.2)

        first.process.send_signal(signal.SIGCONT)
        wait_until(lambda: client.range(prefix("s/")).count == 2, what="its campaign", poll_s=0.2)

        reports = list(client.range(prefix("reports/")))
        assert reports[0].key == b"reports/" + missed
        assert {(report.value, report.version) for report in reports} == {(b"fresh", 1)}


@pytest.mark.etcd
def test_etcdctl_reaches_the_socket(data):
    with Node(data) as node:
        node.client.put("config/billing", "paused")
        assert (
            shell(ETCDCTL, data.parent, Path(etcd_tool("etcdctl")).parent)
            == "config/billing\npaused\n"
        )
