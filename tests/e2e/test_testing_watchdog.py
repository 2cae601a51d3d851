"""Members do not outlive the process that started them."""

import os
import signal
import subprocess
import sys
from pathlib import Path

from kvstore.testing import wait_until
from kvstore.testing.process import ServerProcess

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


def test_the_watchdog_ends_with_a_process_that_exits_by_itself(tmp_path: Path) -> None:
    process = ServerProcess("idle", tmp_path / "log")
    process.launch(["sleep", "600"], os.environ)
    watchdog = os.getpgid(process.pid)
    os.kill(process.pid, signal.SIGTERM)
    wait_until(lambda: not process.is_running, what="the process to end")
    assert has_ended(watchdog)
