"""Members do not outlive the process that started them."""

import signal
import subprocess
import sys
from pathlib import Path

from kvstore.testing import wait_until

OWNER = """
import os, pathlib, signal, sys
from kvstore.testing import Cluster, Program

program = Program(name="idle", command=("sh", "-c", "exec sleep 600"))
(member,) = Cluster(program=program, directory=pathlib.Path(sys.argv[1])).members
member.start()
print(member.pid, flush=True)
os.kill(os.getpid(), signal.SIGTERM)
"""


def has_ended(pid: int) -> bool:
    try:
        return ") Z " in Path(f"/proc/{pid}/stat").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return True


def test_a_member_ends_with_its_terminated_owner(tmp_path: Path) -> None:
    owner = subprocess.run(
        [sys.executable, "-c", OWNER, tmp_path], capture_output=True, check=False
    )
    assert owner.returncode == -signal.SIGTERM, owner.stderr
    wait_until(lambda: has_ended(int(owner.stdout)), what="the member to end")
