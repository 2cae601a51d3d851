"""Runs our command-line tools as subprocesses."""

import subprocess
import sys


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
