"""Runs our command-line tools as subprocesses, or in the test's own process."""

import shlex
import subprocess
import sys

import click
from click.testing import CliRunner

from kvstore.ctl.commands import run


def ctl(*arguments: str, code: int = 0) -> str:
    """Run kvstorectl, assert that it exits with `code`, and return its output."""
    ended = subprocess.run(
        [sys.executable, "-m", "kvstore.cli.control", *arguments],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert ended.returncode == code, ended
    return ended.stdout + ended.stderr


def ctl_in_process(endpoints: str, line: str, stdin: str | bytes = "") -> tuple[int, str]:
    """Return the exit code and output of a kvstorectl command that leaves signals alone."""
    words = ["--endpoints", endpoints, *shlex.split(line)]

    @click.command
    def command() -> None:
        code = run(words)
        sys.stderr.flush()  # the runner of click 8.2.0 flushes only stdout
        sys.exit(code)

    ended = CliRunner().invoke(command, input=stdin, catch_exceptions=False)
    return ended.exit_code, ended.output
