"""Writes the `etcd`, `kube-apiserver` and `kubectl` scripts that envtest runs as its binaries.

Each script has the interpreter's absolute path, since envtest may run it in any directory and
environment. It refers only to module names, so it survives an upgrade of the package.
"""

import hashlib
import os
import platform
import shlex
import shutil
import sys
from pathlib import Path

from kvstore.local import extras

_MARK = "# Written by `kvstore kube assets`."
_GO_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
_MODULES = {"etcd": "kvstore.cli.server", "kube-apiserver": "kvstore_kube.cli.kube_apiserver"}


def default_folder(minor: int | None = None) -> Path:
    """Return the default directory in the user's cache, which is specific to this interpreter."""
    cache = os.environ.get("XDG_CACHE_HOME") or str(Path.home() / ".cache")
    python = hashlib.sha256(sys.executable.encode()).hexdigest()[:12]
    return Path(cache) / "kvstore" / "kube-assets" / (f"{python}-1.{minor}" if minor else python)


def default_store() -> Path:
    """Return the directory in which setup-envtest looks if it has no `--bin-dir`."""
    if sys.platform == "darwin":
        return Path.home() / "Library" / "Application Support" / "io.kubebuilder.envtest"
    data = os.environ.get("XDG_DATA_HOME") or str(Path.home() / ".local" / "share")
    return Path(data) / "kubebuilder-envtest"


def folder_in_store(store: Path, minor: int, patch: int) -> Path:
    """Return the directory in which setup-envtest looks for a version on this machine."""
    machine = _GO_ARCHITECTURES.get(platform.machine(), platform.machine())
    return store / "k8s" / f"1.{minor}.{patch}-{platform.system().lower()}-{machine}"


def rivals(store: Path, minor: int, patch: int) -> list[Path]:
    """Return the directories with real binaries that we would replace, or that would be preferred.

    Asked for `1.35`, setup-envtest takes the highest patch version that it has.
    """
    found = []
    for folder in sorted((store / "k8s").glob(f"1.{minor}.*")):
        other = folder.name.partition("-")[0].rpartition(".")[2]
        is_relevant = other.isdecimal() and int(other) >= patch
        if is_relevant and folder == folder_in_store(store, minor, int(other)):
            programs = [folder / name for name in (*_MODULES, "kubectl")]
            if any(
                program.exists() and _MARK.encode() not in _beginning(program)
                for program in programs
            ):
                found.append(folder)
    return found


def write(folder: Path, minor: int | None = None) -> None:
    """Write the scripts, for Kubernetes 1.`minor` or the default release.

    Raises:
        click.ClickException: the `kube` extra is not installed.
        OSError: the directory cannot be written.
    """
    extras.require("kube")
    folder.mkdir(parents=True, exist_ok=True)
    python = shlex.quote(sys.executable)
    for name, module in _MODULES.items():
        flag = f" --emulated-version=1.{minor}" if minor and name == "kube-apiserver" else ""
        _write_script(
            folder / name,
            f"[ -x {python} ] || {{ echo {name}: {python} no longer exists: "
            "run kvstore kube assets again >&2; exit 1; }",
            f'exec {python} -P -m {module}{flag} "$@"',
        )
    if (kubectl := _kubectl()) is not None:
        _write_script(folder / "kubectl", f'exec {shlex.quote(kubectl)} "$@"')
    else:
        _write_script(
            folder / "kubectl",
            "echo kubectl was not installed: install it, and run kvstore kube assets again >&2",
            "exit 1",
        )


def _kubectl() -> str | None:
    """Return the first kubectl on the PATH that is not one of these scripts."""
    for folder in os.get_exec_path():
        found = shutil.which("kubectl", path=folder)
        if found is not None and _MARK.encode() not in _beginning(Path(found)):
            return str(Path(found).absolute())
    return None


def _beginning(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(200)


def _write_script(path: Path, *lines: str) -> None:
    """Replace a script atomically: other processes may be writing or running it."""
    fresh = path.with_name(f".{path.name}.{os.getpid()}")
    fresh.write_text("\n".join(("#!/bin/sh", _MARK, *lines, "")))
    fresh.chmod(0o755)
    fresh.replace(path)
