"""The status output of a local cluster."""

import shlex
from pathlib import Path

import click
import pytest

from kvstore.ctl.output.terminal import live_display
from kvstore.local.topology import MemberPlan, Topology
from kvstore.local.view import (
    LinesView,
    MemberStatus,
    TableView,
    local_command,
    member_lines,
    try_this,
)

TOPOLOGY = Topology(directory=Path("/d"), base_port=2379, size=2)


def members(*states: str) -> list[MemberStatus]:
    plans: tuple[MemberPlan, ...] = TOPOLOGY.members
    return [MemberStatus(plan, 7, state) for plan, state in zip(plans, states, strict=True)]


def test_only_state_changes_are_printed(capsys: pytest.CaptureFixture[str]) -> None:
    view = LinesView()
    view.show(members("starting", "starting"))
    view.show(members("healthy", "starting"))
    view.show(members("healthy", "starting"))
    assert [line.split(" (")[0] for line in capsys.readouterr().out.splitlines()] == [
        "m1: starting",
        "m2: starting",
        "m1: healthy",
    ]


def test_a_member_that_exited_is_shown_with_its_log(capsys: pytest.CaptureFixture[str]) -> None:
    LinesView().show(members("exited with code 1", "healthy"))
    assert capsys.readouterr().out.splitlines()[0].endswith("see /d/m1.log")


def test_the_table_shows_every_member() -> None:
    drawn: list[str] = []
    TableView(drawn.append).show(members("healthy", "exited with code 1"))
    (text,) = drawn
    for word in ("m1", "m2", "healthy", "exited with code 1", "http://127.0.0.1:2389"):
        assert word in text


def test_the_live_table_is_drawn_once_per_show(capsys: pytest.CaptureFixture[str]) -> None:
    with live_display() as draw:
        TableView(draw).show(members("healthy", "starting"))
    assert "m2" in capsys.readouterr().out


def test_the_ls_table_is_aligned() -> None:
    lines = click.unstyle(member_lines(members("healthy", "stopped"))).splitlines()
    assert lines[1].index("healthy") == lines[2].index("stopped")
    assert lines[0].split() == ["NAME", "PID", "STATE", "RESTARTS", "CLIENTS", "DATA"]


def test_the_next_steps_can_be_pasted_in_any_folder(tmp_path: Path) -> None:
    profile = tmp_path / "my cluster" / "profile.json"
    lines = try_this(profile).splitlines()
    assert f"  export KVSTORECTL_PROFILE='{profile}'" in lines
    (command,) = [shlex.split(line) for line in lines if "greeting hello" in line]
    assert " ".join(command).endswith("kvstorectl put greeting hello")


def test_a_suggested_command_survives_a_path_with_a_space() -> None:
    words = shlex.split(local_command("stop", "--dir", Path("/my clone/local")))
    assert words[-4:] == ["local", "stop", "--dir", "/my clone/local"]
