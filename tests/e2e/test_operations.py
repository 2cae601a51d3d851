"""The commands of the operations guide work, with members that do not run as root."""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.clusters.guide_machines import BIN, Machines, sections

SERVICE_UID = 61_234
"""An unprivileged user and group, which stand for the guide's `kvstore` account."""
PASSWORD = "correct-horse"
AGAIN = 'again() { for _ in {1..60}; do "$@" && return; sleep 0.5; done; return 1; }\n'


def may_run_this_python() -> bool:
    """Whether tests can switch to another user, and that user can run this interpreter."""
    if os.geteuid() != 0:
        return False
    command = [sys.executable, "-c", "import kvstore"]
    try:
        tried = subprocess.run(command, user=SERVICE_UID, capture_output=True, check=False, cwd="/")
    except PermissionError:
        return False
    return tried.returncode == 0


pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not (BIN / "kvstorectl").exists(), reason="the project is not installed"),
    pytest.mark.skipif(
        not may_run_this_python(), reason="needs root, and a Python that other users may run"
    ),
]


@pytest.fixture
def machines() -> Iterator[Machines]:
    # Other users cannot access pytest's temporary directories.
    directory = Path(tempfile.mkdtemp(prefix="operations-"))
    directory.chmod(0o755)
    yield Machines(directory, SERVICE_UID)
    shutil.rmtree(directory)


def test_a_cluster_is_set_up_used_and_restored_as_documented(machines: Machines) -> None:
    page = sections() | sections(guide="backup")
    (unit,) = (block.text for block in page["Deploying three members"] if block.language == "ini")
    _install, certificates, readable, variables = (
        machines.text(block.text)
        for block in page["Deploying three members"]
        if block.language == "sh"
    )
    machines.run(certificates + readable)

    def shell(title: str, number: int = 0) -> str:
        return machines.text(
            [block.text for block in page[title] if block.language == "sh"][number]
        )

    with machines.services(unit):
        # The doctor's exit code depends on this machine's disk and clock.
        well = re.sub(r"(kvstore doctor .*)", r"\1 || test $? = 1", shell("Monitoring"))
        assert machines.run(variables + well).count("│ https://localhost:") == 3
        responses = f"<<< $'{PASSWORD}\\n{PASSWORD}'"
        users = re.sub(r"(user add \w+)", rf"\1 {responses}", shell("Authentication"))
        assert "Authentication Enabled" in machines.run(variables + users)
        variables += f"export ETCDCTL_USER=root:{PASSWORD}\n"
        machines.run(variables + "kvstorectl put /app/colour blue\n" + shell("Snapshots"))
        machines.run(variables + "kvstorectl put /app/colour red\n" + shell("Space quota"))
    for machine in (1, 2, 3):
        (machines.directory / f"db{machine}" / "data").rename(machines.directory / f"old{machine}")
        restore = [block.text for block in page["Snapshots"] if block.language == "sh"][1]
        machines.run(machines.text(restore, machine))
    with machines.services(unit) as running:
        read = "kvstorectl get /app/colour --print-value-only"
        assert machines.run(variables + read) == "blue\n"

        def changed(title: str, name: str) -> str:
            """Run a documented membership change, retrying while the cluster is new."""
            listed = machines.run(variables + "kvstorectl member list")
            (member,) = re.findall(rf"^(\w+), \w+, {name},", listed, re.MULTILINE)
            script = shell(title).replace("8e9e05c52164694d", member)
            script = re.sub(r"^(?=kvstorectl member [rau])", "again ", script, flags=re.MULTILINE)
            return machines.run(f"{AGAIN}{variables}{script}kvstorectl member list")

        running[2].kill()
        running.pop().wait()
        shutil.rmtree(machines.directory / "db3")
        changed("Replacing a member", "db3")
        running.append(machines.service(unit, 3, "--initial-cluster-state", "existing"))
        machines.wait_until_ready()
        here = machines.text("https://db3.lan:2379", 3)
        assert machines.run(f"{variables}ETCDCTL_ENDPOINTS={here}\n{read}") == "blue\n"
        assert machines.text("https://db1.new.lan:2380") in changed(
            "Changing a member's address", "db1"
        )
