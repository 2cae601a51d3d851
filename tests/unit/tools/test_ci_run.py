"""The scripts in `.ci`, on a machine of fake programs."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.readme import ROOT

_FAKES = {
    ".ci/bare": 'echo "bare: $2 $3"',
    ".ci/opposite": 'echo "opposite: $1 $2"',
    "bin/id": "echo 0",
    "bin/make": "",
    "bin/apt-get": 'echo "$@" >&2',
    "bin/dpkg-deb": 'mkdir -p "$3/usr/bin" && cp "$0" "$3/usr/bin/docker-registry"',
    "tools/build_etcd.sh": "",
    "tools/side_by_side.sh": 'echo "$@"; command -v docker-registry',
}


@pytest.fixture
def ci(tmp_path: Path) -> subprocess.CompletedProcess[str]:
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    for name in ("bin", "tools"):
        (tmp_path / name).mkdir()
    for name, text in _FAKES.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    for name in ("bash", "cp", "dirname", "mkdir", "nice", "rm"):
        (tmp_path / "bin" / name).symlink_to(shutil.which(name) or "")
    env = {"PATH": str(tmp_path / "bin")}
    script = [tmp_path / ".ci/run"]
    return subprocess.run(script, env=env, capture_output=True, text=True, check=True)


def test_the_tests_get_a_registry_without_its_service_being_installed(ci) -> None:
    (installed,) = [line.split() for line in ci.stderr.splitlines() if line.startswith("install")]
    assert {"runc", "busybox-static"} <= set(installed)
    assert "docker-registry" not in installed
    assert ci.stdout.endswith("/usr/bin/docker-registry\n")


def test_the_quick_tests_run_first_on_two_machines_and_not_again(ci) -> None:
    first, second, third, _ = ci.stdout.splitlines()
    assert first == "bare: make test"
    assert second == "opposite: make test"
    assert third.startswith("make test-all WITHOUT_QUICK=1 make check")


@pytest.mark.needs("git")
def test_the_bare_machine_has_no_tools_no_root_and_none_of_our_variables(monkeypatch) -> None:
    monkeypatch.setenv("KVSTORE_ETCD", "/somewhere")
    script = """
        for name in make cc gcc go etcd git uv chromium; do type -P $name >&2 && echo $name; done
        echo "$KVSTORE_ETCD" $((EUID == 0))
        test -e Makefile -a ! -e .venv -a ! -w ~
    """
    command = [ROOT / ".ci/bare", sys.executable, "bash", "-c", script]
    printed = subprocess.check_output(command, text=True)
    assert printed.split() == ["make", "0"]
