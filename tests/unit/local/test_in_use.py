"""`local rm` never deletes the data of a member that runs, whoever has started it."""

import os
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from kvstore.backend.directory_lock import lock_directory
from kvstore.local.commands import local
from kvstore.local.members import up_lock, write_state
from kvstore.local.topology import LocalState, Topology
from tests.support.ports import free_base_port


@pytest.fixture
def data(tmp_path: Path) -> Path:
    topology = Topology(directory=tmp_path, base_port=free_base_port(1), size=1)
    write_state(LocalState(topology=topology, member_pids={}, launcher_pid=None))
    data = topology.members[0].data_dir / "member"
    data.mkdir(parents=True)
    return data


def run(directory: Path, *words: str) -> Result:
    return CliRunner().invoke(local, [*words, "--dir", str(directory)])


def test_a_member_runs_while_its_directory_is_locked(tmp_path: Path, data: Path) -> None:
    with os.fdopen(lock_directory(data)):
        assert "not answering" in run(tmp_path, "ls").output
        assert "m1 is locked by a process" in run(tmp_path, "stop").output
        assert "still running: m1" in run(tmp_path, "rm", "--yes").output
        assert data.exists()
    assert run(tmp_path, "rm", "--yes").exit_code == 0
    assert not data.exists()


def test_a_launcher_that_could_restart_a_member_counts_too(tmp_path: Path, data: Path) -> None:
    with up_lock(tmp_path):
        assert "still running: the launcher" in run(tmp_path, "rm", "--yes").output
    assert data.exists()
