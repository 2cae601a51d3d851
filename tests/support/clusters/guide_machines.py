"""Runs the commands and the systemd unit of the operations guide on this machine."""

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.clusters.process import wait_until
from tests.support.ports import free_ports
from tests.support.readme import ROOT, Block

BIN = Path(sys.executable).parent


class Machines:
    """The guide's three machines, all simulated on this one."""

    def __init__(self, directory: Path, service_uid: int | None = None) -> None:
        """`service_uid` stands for the guide's `kvstore` user and group; None for our own."""
        self.directory = directory
        self.programs = BIN
        """Where the next command or service is installed."""
        self._uid = service_uid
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
            "chgrp kvstore": f"chgrp {self._uid}",
            "chown -R kvstore:": f"chown -R {self._uid}:{self._uid}",
            "$(date +%F)": "2026-01-31",
        }.items():
            text = text.replace(there, here)
        return text

    def run(self, script: str) -> str:
        """Run a script as the operator; return its output."""
        done = subprocess.run(
            ["bash", "-c", f"set -eux\n{script}"],
            cwd=self.directory,
            env={**os.environ, "PATH": f"{self.programs}:{os.environ['PATH']}"},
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
        if self._uid is not None:
            os.chown(state, self._uid, self._uid)
        words = shlex.split(self.text(command, machine).replace("\\\n", ""))
        with (self.directory / f"db{machine}.log").open("wb") as log:
            return subprocess.Popen(
                [self.programs / Path(words[0]).name, *words[1:], *flags],
                cwd="/",
                stdout=log,
                stderr=log,
                user=self._uid,
                group=self._uid,
                extra_groups=None if self._uid is None else [],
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


def sections(tree: Path = ROOT, guide: str = "operations") -> dict[str, list[Block]]:
    """Return the examples of a guide in this source tree, by section title."""
    page = (tree / f"docs/guides/{guide}.md").read_text()
    return {
        part.partition("\n")[0]: [
            Block(*match) for match in re.findall(r"```(\w+)\n(.*?)```", part, re.DOTALL)
        ]
        for part in page.split("\n## ")[1:]
    }
