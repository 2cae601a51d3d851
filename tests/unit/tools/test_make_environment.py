"""The set-up installs what a target needs and no more, and continues after an interruption."""

from pathlib import Path

import pytest

from tools import make_environment

_UV = """#!/bin/sh
here=${0%/*}
case "$*" in
  "cache dir") echo "$here/cache"; exit;;
  venv*) printf '#!/bin/sh\\n' > "$here/venv/bin/python";;
  *prompt-t*) echo no wheel for this platform; exit 1;;
esac
echo "$*" >> "$here/commands"
"""


class Machine:
    """A machine with a fake uv, on a platform without a wheel of prompt-toolkit."""

    def __init__(self, directory: Path) -> None:
        self.venv = directory / "venv"
        self._commands = directory / "commands"
        (self.venv / "bin").mkdir(parents=True)
        (self.venv / "bin/python").touch(mode=0o700)
        (directory / "uv").write_text(_UV)
        (directory / "uv").chmod(0o700)

    def set_up(self, purpose: str) -> str:
        self._commands.write_text("")
        make_environment.main(self.venv, purpose)
        return self.commands()

    def commands(self) -> str:
        return self._commands.read_text()


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    monkeypatch.setenv("PATH", str(tmp_path))
    return Machine(tmp_path)


def test_a_cluster_gets_the_project_and_nothing_else(machine: Machine) -> None:
    create, install = machine.set_up("runs").splitlines()
    assert create.startswith("venv ")
    assert install.endswith(f"/bin/python --editable {make_environment.ROOT}")


def test_the_project_is_installed_once(machine: Machine) -> None:
    machine.set_up("runs")
    assert machine.set_up("runs") == ""
    (install,) = machine.set_up("kube").splitlines()
    assert "aiohttp" in install
    assert "--editable" not in install


def test_an_extra_that_cannot_be_installed_does_not_keep_out_the_others(machine: Machine) -> None:
    failure = "The extra `shell` could not be installed.\nno wheel for this platform"
    with pytest.raises(make_environment.StepFailed, match=failure):
        machine.set_up("extras")
    assert "aiohttp" in machine.commands()
    assert "pytest" in machine.commands()


def test_a_failed_set_up_installs_the_project_again(machine: Machine) -> None:
    with pytest.raises(make_environment.StepFailed):
        machine.set_up("shell")
    assert "--editable" in machine.set_up("runs")


def test_a_package_whose_installation_was_interrupted_does_not_count_as_installed(
    machine: Machine,
) -> None:
    packages = machine.venv / "lib/python3.11/site-packages"
    for name in ("whole-1.dist-info", "partial-1.dist-info"):
        (packages / name).mkdir(parents=True)
    (packages / "whole-1.dist-info/INSTALLER").touch()
    machine.set_up("runs")
    assert [path.name for path in packages.iterdir()] == ["whole-1.dist-info"]


def test_the_environment_of_a_moved_clone_is_made_again(machine: Machine) -> None:
    machine.set_up("runs")
    record = machine.venv / make_environment.INSTALLED_PROJECT
    record.write_text(f"/elsewhere{record.read_text()}")
    assert machine.set_up("runs").startswith("venv --clear")
