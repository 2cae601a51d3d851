"""The launcher copes with processes that do not stop, and members that cannot start."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from kvstore.local.removal import query_membership
from kvstore.local.supervision import read_list, stop_processes, stop_signals
from kvstore.local.topology import Topology
from tests.support.ports import free_ports


def test_a_process_that_ignores_sigterm_is_killed() -> None:
    command = ["sh", "-c", "trap '' TERM; echo; exec sleep 60"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        process.stdout.readline()
        stop_processes([process], timeout_s=0)
        assert process.returncode == -signal.SIGKILL


def test_an_add_on_without_a_list_has_no_processes(tmp_path: Path) -> None:
    assert read_list(tmp_path / "processes.json") == []


@pytest.mark.slow
def test_membership_is_unknown_with_a_damaged_identity_and_no_peers(tmp_path: Path) -> None:
    member = Topology(directory=tmp_path, base_port=free_ports(1)[0], size=1).members[0]
    (member.data_dir / "member").mkdir(parents=True)
    (member.data_dir / "member" / "identity.json").write_text("{")
    assert query_membership(member, []) is None


@pytest.mark.parametrize("interrupted_step", range(20))
def test_a_stop_signal_may_interrupt_any_step_of_the_wait(interrupted_step):
    steps = iter(range(1000))

    def interrupt(*_):
        if next(steps) == interrupted_step:
            signal.raise_signal(signal.SIGTERM)

    with stop_signals(signal.SIGTERM) as stopping:
        assert not stopping.wait(0)
        sys.setprofile(interrupt)
        try:
            is_stopped = any(stopping.wait(0.001) for _ in range(20))
        finally:
            sys.setprofile(None)
    assert is_stopped
