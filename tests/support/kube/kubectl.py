"""Runs the real kubectl, if it is installed."""

import os
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

import yaml

from tests.support.programs import missing


class CommandFailed(Exception):
    """kubectl failed. The message is its output."""


class Command(NamedTuple):
    """The arguments and environment of a process."""

    argv: list[str]
    environment: dict[str, str]


class Kubectl:
    """kubectl with its own kubeconfig, isolated from the user's environment."""

    def __init__(
        self,
        program: str,
        config: Path,
        *flags: str,
        environment: Mapping[str, str] | None = None,
    ) -> None:
        self._program = program
        self._config = config
        self._flags = flags
        self._environment = environment or {}

    def command(self, *arguments: str) -> Command:
        """Return the arguments and environment for a kubectl command."""
        environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(self._config.parent),
            "KUBECONFIG": str(self._config),
            "TERM": "xterm",
            **self._environment,
        }
        return Command([self._program, *self._flags, *arguments], environment)

    def run(self, *arguments: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Run a command without checking its exit status."""
        command = self.command(*arguments)
        return subprocess.run(
            command.argv,
            input=stdin,
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
            env=command.environment,
        )

    def __call__(self, *arguments: str, stdin: str = "") -> str:
        """Return a command's output; raise `CommandFailed` if it fails."""
        done = self.run(*arguments, stdin=stdin)
        if done.returncode:
            raise CommandFailed(f"kubectl {' '.join(arguments)}: {done.stdout}{done.stderr}")
        return done.stdout

    def with_token(self, token: str) -> "Kubectl":
        """Return a kubectl that authenticates with this token."""
        document = yaml.safe_load(self._config.read_text())
        document["users"][0]["user"] = {"token": token}
        path = self._config.with_name("kubeconfig-of-a-token")
        path.write_text(yaml.safe_dump(document))
        return Kubectl(self._program, path)


def kubectl_program() -> str | None:
    """Return the path of kubectl: `KVSTORE_KUBECTL`, or else the one on PATH."""
    return os.environ.get("KVSTORE_KUBECTL") or shutil.which("kubectl")


def kubectl_or_skip(config: Path, *, environment: Mapping[str, str] | None = None) -> Kubectl:
    """Return kubectl, or skip the test if it is not installed."""
    program = kubectl_program()
    if program is None:
        missing("no kubectl on PATH; KVSTORE_KUBECTL may name one")
    return Kubectl(program, config, environment=environment)
