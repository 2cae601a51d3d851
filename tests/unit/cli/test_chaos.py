"""`kvstore chaos` explains a cluster that cannot start, and a command that it refuses."""

import tempfile
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from kvstore.cli import chaos

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def own_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))


@pytest.mark.parametrize(
    ("command", "flags", "message"),
    [
        (chaos.run, [], "no space left"),
        (chaos.shell, [], "no space left"),
        (chaos.shell, ["--own-clocks"], "its clock cannot be skewed"),
    ],
)
def test_a_cluster_that_cannot_start_is_explained(
    command: click.Command, flags: list[str], message: str, tmp_path: Path
) -> None:
    program = tmp_path / "etcd"
    program.write_text("#!/bin/sh\necho no space left; exit 1\n")
    program.chmod(0o700)
    ended = CliRunner().invoke(command, [f"--etcd={program}", *flags], catch_exceptions=False)
    assert ended.exit_code == 1
    assert message in ended.stderr


def test_a_script_stops_at_an_invalid_command() -> None:
    ended = CliRunner().invoke(chaos.shell, [], input="explode m1\n", catch_exceptions=False)
    assert ended.exit_code == 1
    assert ended.stderr.startswith("Error: explode m1: ")
