"""A private network namespace for a test, with the addresses and host names that it needs.

Creating one needs root; tests are skipped if it is not permitted.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.programs import need

_UNSHARE = ("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc")
_SET_UP = r"""
set -eu
mount --bind "$PWD/hosts" /etc/hosts
ip link set lo up
member() { "$PYTHON" -m kvstore.cli.server "$@"; }
healthy() {
  for _ in $(seq 240); do
    if "$PYTHON" -c "from urllib.request import urlopen; urlopen('$1/health', timeout=1)" \
      2> /dev/null; then return 0; fi
    sleep 0.25
  done
  tail -n 5 log*; return 1
}
"""


def run_in_own_network(directory: Path, script: str, *, hosts: str) -> None:
    """Run a shell script in `directory` with these host names, and stop its processes afterwards.

    The script can call `member FLAGS...` to run kvstored, and `healthy URL` to wait for a member.
    """
    need("unshare", "ip")
    try:
        subprocess.run([*_UNSHARE, "ip", "link"], check=True, capture_output=True)
    except subprocess.CalledProcessError as problem:
        pytest.skip(f"networks of its own need root: {problem}")
    directory.joinpath("hosts").write_text(hosts)
    done = subprocess.run(
        [*_UNSHARE, "bash", "-c", _SET_UP + script],
        cwd=directory,
        env={**os.environ, "PYTHON": sys.executable},
        capture_output=True,
        text=True,
        timeout=180,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
