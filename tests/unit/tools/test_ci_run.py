"""The setup in `.ci/run`, on a machine of fake programs."""

import shutil
import subprocess
from pathlib import Path

_FAKES = {
    "bin/id": "echo 0",
    "bin/make": "",
    "bin/apt-get": 'echo "$@" >&2',
    "bin/dpkg-deb": 'mkdir -p "$3/usr/bin" && cp "$0" "$3/usr/bin/docker-registry"',
    "tools/build_etcd.sh": "",
    "tools/side_by_side.sh": "command -v docker-registry",
}


def test_the_tests_get_a_registry_without_its_service_being_installed(tmp_path: Path) -> None:
    for name in (".ci", "bin", "tools"):
        (tmp_path / name).mkdir()
    script = shutil.copy(Path(__file__).parents[3] / ".ci/run", tmp_path / ".ci")
    for name, text in _FAKES.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    for name in ("bash", "cp", "dirname", "mkdir", "nice", "rm"):
        (tmp_path / "bin" / name).symlink_to(shutil.which(name) or "")
    env = {"PATH": str(tmp_path / "bin")}
    done = subprocess.run([script], env=env, capture_output=True, text=True, check=True)
    (installed,) = [one.split() for one in done.stderr.splitlines() if one.startswith("install")]
    assert {"runc", "busybox-static"} <= set(installed)
    assert "docker-registry" not in installed
    assert done.stdout.endswith("/usr/bin/docker-registry\n")
