"""The commands of the operations guide work, with members that do not run as root."""

import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.cluster_process import wait_until
from tests.support.ports import free_ports
from tests.support.readme import ROOT, Block

BIN = Path(sys.executable).parent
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


class Machines:
    """The guide's three machines, all simulated on this one."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._ports = free_ports(6)

    def text(self, text: str, machine: int = 1) -> str:
        """Adapt text from the guide to one machine, with this test's paths and ports."""
        text = re.sub(r"(--name |advertise-\w+-urls https://)db1", rf"\1db{machine}", text)
        for number in (1, 2, 3):
            for port in (2379, 2380):
                here = str(self._ports[(number - 1) * 2 + port - 2379])
                text = text.replace(f"db{number}.lan:{port}", f"localhost:{here}")
                if number == machine:
                    text = text.replace(f"0.0.0.0:{port}", f"127.0.0.1:{here}")
        for there, here in {
            "db1.new.lan:2380": f"127.0.0.1:{self._ports[1]}",
            "/etc/kvstore": f"{self.directory}/etc",
            "/var/lib/kvstore": f"{self.directory}/db{machine}",
            "chgrp kvstore": f"chgrp {SERVICE_UID}",
            "chown -R kvstore:": f"chown -R {SERVICE_UID}:{SERVICE_UID}",
            "$(date +%F)": "2026-01-31",
        }.items():
            text = text.replace(there, here)
        return text

    def run(self, script: str) -> str:
        """Run a script as root; return its output."""
        done = subprocess.run(
            ["bash", "-c", f"set -eux\n{script}"],
            cwd=self.directory,
            env={**os.environ, "PATH": f"{BIN}:{os.environ['PATH']}"},
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
            start_new_session=True,  # without a terminal, passwords are read from stdin
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def service(self, unit: str, machine: int, *flags: str) -> "subprocess.Popen[bytes]":
        """Start the unit on one machine as systemd would, with extra `flags`."""
        (command,) = re.findall(r"^ExecStart=((?:.*\\\n)*.*)$", unit, re.MULTILINE)
        state = self.directory / f"db{machine}"
        state.mkdir(exist_ok=True)
        os.chown(state, SERVICE_UID, SERVICE_UID)
        words = shlex.split(self.text(command, machine).replace("\\\n", ""))
        with (self.directory / f"db{machine}.log").open("wb") as log:
            return subprocess.Popen(
                [BIN / Path(words[0]).name, *words[1:], *flags],
                cwd="/",
                stdout=log,
                stderr=log,
                user=SERVICE_UID,
                group=SERVICE_UID,
                extra_groups=[],
            )

    def wait_until_ready(self) -> None:
        logs = [self.directory / f"db{machine}.log" for machine in (1, 2, 3)]
        wait_until(
            lambda: all("ready to serve client requests" in log.read_text() for log in logs),
            60,
            "the members do not serve",
        )

    @contextmanager
    def services(self, unit: str) -> "Iterator[list[subprocess.Popen[bytes]]]":
        """Run the unit on each machine, and stop the processes in the list on exit."""
        started: list[subprocess.Popen[bytes]] = []
        try:
            started.extend(self.service(unit, machine) for machine in (1, 2, 3))
            self.wait_until_ready()
            yield started
        finally:
            for process in started:
                process.terminate()
            codes = [process.wait(timeout=60) for process in started]
        assert codes == [0, 0, 0]


@pytest.fixture
def machines() -> Iterator[Machines]:
    # Other users cannot access pytest's temporary directories.
    directory = Path(tempfile.mkdtemp(prefix="operations-"))
    directory.chmod(0o755)
    yield Machines(directory)
    shutil.rmtree(directory)


def sections() -> dict[str, list[Block]]:
    """Return the guide's examples by section title."""
    page = (ROOT / "docs/guides/operations.md").read_text()
    return {
        part.partition("\n")[0]: [
            Block(*match) for match in re.findall(r"```(\w+)\n(.*?)```", part, re.DOTALL)
        ]
        for part in page.split("\n## ")[1:]
    }


def test_a_cluster_is_set_up_used_and_restored_as_documented(machines: Machines) -> None:
    page = sections()
    (unit,) = (one.text for one in page["Deploying three members"] if one.language == "ini")
    _install, certificates, readable, variables = (
        machines.text(one.text) for one in page["Deploying three members"] if one.language == "sh"
    )
    machines.run(certificates + readable)

    def shell(title: str, number: int = 0) -> str:
        return machines.text([one.text for one in page[title] if one.language == "sh"][number])

    with machines.services(unit):
        # The doctor's exit code depends on this machine's disk and clock.
        well = re.sub(r"(kvstore doctor .*)", r"\1 || test $? = 1", shell("Monitoring"))
        assert machines.run(variables + well).count("│ https://localhost:") == 3
        responses = f"<<< $'{PASSWORD}\\n{PASSWORD}'"
        users = re.sub(r"(user add \w+)", rf"\1 {responses}", shell("Authentication"))
        assert "Authentication Enabled" in machines.run(variables + users)
        variables += f"export ETCDCTL_USER=root:{PASSWORD}\n"
        machines.run(variables + "kvstorectl put /app/colour blue\n" + shell("Backup and restore"))
        machines.run(variables + "kvstorectl put /app/colour red\n" + shell("Space quota"))
    for machine in (1, 2, 3):
        (machines.directory / f"db{machine}" / "data").rename(machines.directory / f"old{machine}")
        restore = [one.text for one in page["Backup and restore"] if one.language == "sh"][1]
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
