"""Child processes do not import modules from the user's working directory."""

import subprocess
from collections.abc import Sequence
from pathlib import Path

import pytest

from kvstore.local.companion import Place
from kvstore.local.launch import MEMBER_COMMAND
from kvstore.testing.program import KVSTORED
from kvstore_kube.launcher import companion, nodes


def program(command: Sequence[str]) -> list[str]:
    """Return the command with --help in place of its arguments."""
    module = command.index("-m") + 1
    return [*command[: module + 1], "--help"]


@pytest.fixture
def started(tmp_path: Path) -> list[Sequence[str]]:
    place = Place(
        directory=tmp_path / "cluster",
        base_port=12379,
        profile={"endpoints": "http://127.0.0.1:12379"},
    )
    with_nodes = Place(
        directory=place.directory, base_port=place.base_port, profile=place.profile, argument="1"
    )
    return [
        MEMBER_COMMAND,
        KVSTORED.command,
        companion.plan(place).command,
        nodes.plan(with_nodes).command,
    ]


@pytest.mark.slow
def test_modules_in_the_working_directory_do_not_shadow_ours(
    tmp_path: Path, started: list[Sequence[str]]
) -> None:
    folder = tmp_path / "project"
    (folder / "kvstore").mkdir(parents=True)
    (folder / "kvstore" / "__init__.py").write_text("raise SystemExit('the user\\'s kvstore')\n")
    (folder / "queue.py").write_text("raise SystemExit('the user\\'s queue')\n")
    for command in started:
        done = subprocess.run(
            program(command), cwd=folder, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stderr
