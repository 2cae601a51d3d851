"""A new environment gets the fastest interpreter, even on a machine whose speed varies."""

import sys
from itertools import chain, repeat
from pathlib import Path

import pytest

from tools import make_environment


@pytest.mark.parametrize("odd_s", [1.2, 4.0, 0.2])
@pytest.mark.parametrize(("usual_s", "is_taken"), [(0.75, True), (0.85, True), (0.95, False)])
def test_a_brief_change_of_speed_does_not_affect_the_choice_of_interpreter(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, odd_s: float, usual_s: float, *, is_taken: bool
) -> None:
    other = tmp_path.resolve() / "python3"
    other.touch(mode=0o700)
    times = {sys.executable: repeat(1.0), str(other): chain([odd_s] * 3, repeat(usual_s))}
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(make_environment, "_probe", lambda path: (path, next(times[path])))

    assert make_environment.quickest_python() == (str(other) if is_taken else sys.executable)


def test_an_environment_for_clusters_gets_the_extras_that_have_wheels(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    installed = tmp_path / "installed"
    uv = tmp_path / "uv"  # an installer for a platform without a wheel of prompt-toolkit
    uv.write_text(f'#!/bin/sh\ncase "$*" in *prompt-t*) exit 1;; esac\necho "$*" >> {installed}\n')
    uv.chmod(0o700)
    monkeypatch.setenv("PATH", str(tmp_path))

    make_environment.main(tmp_path / "venv", "compiler", sys.executable)

    assert "aiohttp" in installed.read_text()
    assert "pytest" in installed.read_text()
    assert "The extra `shell` could not be installed" in capsys.readouterr().out
