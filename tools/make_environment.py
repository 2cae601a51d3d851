"""Create or extend a virtual environment that has this checkout installed in editable mode.

    python -m tools.make_environment .venv PURPOSE

`PURPOSE` is a key of `PURPOSES`, or one of the package's extras. This script runs on a bare Python
3.11. It uses uv if that is installed, otherwise venv and pip.
"""

import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from tools.requirements import PYPROJECT, ROOT, dependency_group, extras, lower_bounds
from tools.waiting import exclusively, progress, say


class Purpose(NamedTuple):
    """What to install besides the runtime dependencies."""

    title: str
    pip_s: int
    """How long pip takes on two cores with a fast network, if nothing is installed yet."""
    group: str | None = None
    extras: Sequence[str] = ()
    pins: Sequence[str] = ()


PURPOSES = {
    "runs": Purpose("the runtime dependencies", 30),
    "compiler": Purpose("mypyc", 35, "compiler"),
    "docs": Purpose("MkDocs", 30, "docs"),
    "tests": Purpose("what the tests need", 50, "tests", tuple(extras())),
    "fuzzer": Purpose("atheris", 40, "fuzz", ("test",)),
    "lowest": Purpose("the oldest dependencies", 50, "tests", tuple(extras()), lower_bounds()),
    "ready": Purpose("the development tools", 80, "dev", tuple(extras())),
}
EXTRA_S = 10
"""How long pip takes for the largest extra."""
PIP_OPTIONS = ("--disable-pip-version-check", "--no-compile", "--progress-bar=off")
INSTALLED_PROJECT = ".project"
"""The file in an environment that has the path and the pyproject.toml of the installed clone."""


class StepFailed(Exception):
    """A command of the set-up failed. The message has the end of its output."""


def main(directory: Path, name: str) -> None:
    """Install what the purpose or extra `name` needs. A new environment uses this Python."""
    if name == "extras":
        install_extras(directory)
    elif name in PURPOSES:
        install(directory, PURPOSES[name])
    else:
        install(directory, _extra(name))


def install_extras(directory: Path) -> None:
    """Install each extra that can be: on some platforms, one of them has no wheels."""
    install(directory, PURPOSES["runs"])
    failures = []
    for name in extras():
        try:
            install(directory, _extra(name))
        except StepFailed as failure:
            failures.append(f"The extra `{name}` could not be installed.\n{failure}")
    if failures:
        raise StepFailed("\n".join(failures))
    say(f"the extras are installed; the commands are in {directory / 'bin'}")


def _extra(name: str) -> Purpose:
    return Purpose(f"the extra `{name}`", EXTRA_S, extras=[name])


def install(directory: Path, purpose: Purpose) -> None:
    """Install the project unless it is current, and the requirements of `purpose`."""
    uv, python = _usable_uv(), str(directory / "bin" / "python")
    record, project = directory / INSTALLED_PROJECT, f"{ROOT}\n{PYPROJECT.read_text()}"
    recorded = record.read_text() if record.exists() else f"{ROOT}\n"
    probe = ("-c", "") if uv else ("-m", "pip", "--version")  # uv creates environments without pip
    is_usable = recorded.startswith(f"{ROOT}\n") and _succeeds(python, *probe)
    if uv:
        create = [uv, "venv", "--clear", "--python", sys.executable, str(directory)]
        add = [uv, "pip", "install", "--python", python]
    else:
        create = [sys.executable, "-m", "venv", "--clear", str(directory)]
        add = [python, "-m", "pip", "install", *PIP_OPTIONS]
    requirements = [line for extra in purpose.extras for line in extras()[extra]]
    requirements += dependency_group(purpose.group) if purpose.group else []
    requirements += purpose.pins
    if not (is_usable and recorded == project):
        requirements += ["--editable", str(ROOT)]
    if not requirements:
        return
    _forget_partial_installs(directory)
    estimate = "a few seconds" if uv else f"up to about {purpose.pip_s} s on two cores"
    commands = [*([] if is_usable else [create]), [*add, *requirements]]
    _run(f"installing {purpose.title} into {directory} ({estimate})", commands)
    record.write_text(project)


def _usable_uv() -> str | None:
    """Return the path of uv, unless it cannot write its cache, as in a read-only home."""
    uv = shutil.which("uv")
    if uv is None:
        return None
    named = subprocess.run([uv, "cache", "dir"], capture_output=True, text=True, check=False)
    cache = Path(named.stdout.strip()).absolute()
    try:
        cache.mkdir(parents=True, exist_ok=True)
        tempfile.TemporaryFile(dir=cache).close()
    except OSError:
        return None
    return uv


def _forget_partial_installs(directory: Path) -> None:
    """Have packages installed again whose installation was interrupted.

    Installers take any `.dist-info` for a whole package, but write `INSTALLER` after its files.
    """
    for metadata in directory.glob("lib/*/site-packages/*.dist-info"):
        if not (metadata / "INSTALLER").exists():
            shutil.rmtree(metadata)


def _run(title: str, commands: list[list[str]]) -> None:
    """Run the commands in order, and report their latest line of output as progress."""
    with tempfile.NamedTemporaryFile(prefix="kvstore-install-") as log:

        def lines() -> list[str]:
            return Path(log.name).read_text(errors="replace").strip().splitlines()

        with progress(title, lambda: (lines() or ["creating the environment"])[-1].strip()[:90]):
            for command in commands:
                try:
                    subprocess.run(
                        command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, check=True
                    )
                except (OSError, subprocess.CalledProcessError) as error:
                    raise StepFailed("\n".join(lines()[-25:]) or str(error)) from error


def _succeeds(*command: str) -> bool:
    try:
        done = subprocess.run(command, check=False, stdin=subprocess.DEVNULL, capture_output=True)
    except OSError:
        return False  # missing, or a dangling link to an interpreter
    return done.returncode == 0


if __name__ == "__main__":
    with exclusively(__file__):
        try:
            main(Path(sys.argv[1]), sys.argv[2])
        except StepFailed as failure:
            say(str(failure))
            sys.exit(
                "\nThe set-up failed for the reason above. It needs a writable clone and a package "
                "index that pip can reach (PIP_INDEX_URL). Then run the same command again."
            )
