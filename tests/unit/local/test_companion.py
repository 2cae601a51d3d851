"""The start order and shutdown of a local cluster's add-ons."""

import sys
from pathlib import Path

import click
import pytest

from kvstore.local import companion
from kvstore.local.companion import Place, Plan, running, started

SERVES = "print('ready: here', flush=True); import time; time.sleep(60)"


@pytest.fixture
def place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Place:
    def plan(target: Place) -> Plan:
        name = f"beside-{target.argument}"
        command = (sys.executable, "-c", SERVES, str(target.directory))
        return Plan(name=name, command=command, log_file=tmp_path / name, announcement=(name,))

    monkeypatch.setattr(companion, "planner", lambda _name: plan)
    return Place(directory=tmp_path, base_port=1, profile={})


def test_the_first_add_on_starts_immediately_and_the_second_waits_for_it(place: Place) -> None:
    with started(place, ["x:1", "x:2"]) as companions:
        assert list(running(place.directory)) == ["beside-1"]
        assert companions.wait_until_ready() == ["beside-1", "beside-2"]
        assert list(running(place.directory)) == ["beside-1", "beside-2"]
    assert running(place.directory) == {}


@pytest.mark.parametrize(
    ("program", "timeout_s", "message"),
    [
        ("print('no space'); exit(3)", 60, "(?s)beside-1 exited with code 3; .*no space"),
        (SERVES, 0, "beside-1 was not ready in time; see .*beside-1"),
    ],
)
def test_an_add_on_that_does_not_start_is_reported_with_its_log(
    program: str, timeout_s: float, message: str, place: Place, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(globals(), "SERVES", program)
    monkeypatch.setattr(companion, "READY_TIMEOUT_S", timeout_s)
    with pytest.raises(click.ClickException, match=message), started(place, ["x:1"]) as companions:
        companions.wait_until_ready()
    assert running(place.directory) == {}


def test_an_add_on_that_is_not_installed_is_named() -> None:
    with pytest.raises(click.ClickException, match="no installed package provides mesh"):
        companion.planner("mesh:2")
