"""Create or refresh the virtual environment: `make_environment.py .venv GROUP [PYTHON]`.

`GROUP` is a dependency group of pyproject.toml: `compiler` for running clusters, `dev` for
everything else. The package's extras are optional, and are installed only if they have wheels.

This script runs on a bare Python 3.11. It uses uv if that is installed, otherwise venv and pip. It
parses the group itself, because pip supports dependency groups only since version 25.1.
"""

import fcntl
import operator
import os
import shlex
import shutil
import statistics
import subprocess
import sys
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
NAMES = ("python3", "python3.14", "python3.13", "python3.12", "python3.11")
TIME_RATIO_MAX = 0.9
"""Another interpreter is chosen only if it needs at most this fraction of the time."""
ROUNDS = 15
"""Interpreters are timed alternately and compared round by round, because a machine's speed
varies by more than they differ."""

# Prints the time for a short loop and the interpreter's path, if the interpreter is usable.
PROBE = """
import os, sys, sysconfig, time, venv, ensurepip
if hasattr(os, "sched_setaffinity"):  # cores of a shared machine differ in speed
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
def loop():
    started, found = time.perf_counter(), {}
    for number in range(20_000):
        found[number & 15] = (number, len(found))
    return time.perf_counter() - started
if sys.version_info >= (3, 11) and not sysconfig.get_config_var("Py_GIL_DISABLED"):
    print(min(loop() for _ in range(12)), sys.executable)
"""


def dependency_group(name: str) -> list[str]:
    """Return the requirements of a dependency group (PEP 735), with the groups it includes."""
    groups = tomllib.loads((ROOT / "pyproject.toml").read_text())["dependency-groups"]
    requirements: list[str] = []
    for item in groups[name]:
        if isinstance(item, str):
            requirements.append(item)
        else:
            requirements += dependency_group(item["include-group"])
    return requirements


def extras() -> dict[str, list[str]]:
    """Return the requirements of each of the package's extras."""
    return tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]


def quickest_python() -> str:
    """Return the interpreter to use: this one, unless another is clearly faster.

    Builds of the same version can differ by 25%, since many lack optimizations.
    """
    folders = dict.fromkeys(map(os.path.realpath, os.get_exec_path()))
    named = [f"{folder}/{name}" for folder in folders for name in NAMES]
    paths = [sys.executable, *(path for path in named if os.access(path, os.X_OK))]
    usable: dict[str, str] = {}  # one path per binary
    for executable, _ in filter(None, map(_probe, paths)):
        usable.setdefault(os.path.realpath(executable), executable)
    times: dict[str, list[float]] = {executable: [] for executable in usable.values()}
    for _ in range(ROUNDS if len(times) > 1 else 1):
        for executable, took in filter(None, map(_probe, times)):
            times[executable].append(took)
    first = next(iter(times.values()), [])  # this interpreter's times, if it is usable
    shares = {
        executable: statistics.median(map(operator.truediv, some, first))
        for executable, some in times.items()
    }
    best = min(shares, key=shares.__getitem__, default=sys.executable)
    return sys.executable if sys.executable in shares and shares[best] > TIME_RATIO_MAX else best


def _probe(path: str) -> tuple[str, float] | None:
    """Return an interpreter's path and its time for the loop, or None if it is unusable."""
    probe = subprocess.run([path, "-c", PROBE], capture_output=True, text=True, check=False)
    if probe.returncode or not probe.stdout:
        return None
    took, executable = probe.stdout.rstrip().split(" ", 1)
    return executable, float(took)


def main(directory: Path, group: str, interpreter: str | None = None) -> None:
    """Install this project in editable mode, with a dependency group, into `directory`.

    A new environment uses `interpreter`, or the fastest one found.
    """
    install = _installer(directory, interpreter)
    _run(*install, "--editable", str(ROOT), *dependency_group(group))
    print("+ the extras:", ", ".join(extras()), flush=True)
    for name, requirements in extras().items():
        if not _runs(*install, "--only-binary", ":all:", *requirements):
            print(
                f"The extra `{name}` could not be installed from wheels, and is left out. "
                f"To build it: {shlex.join([*install, *requirements])}"
            )


def _installer(directory: Path, interpreter: str | None) -> list[str]:
    """Create the environment if it is missing; return the command that installs into it."""
    python = directory / "bin" / "python"
    uv = shutil.which("uv")
    if uv is not None:
        if not _runs(str(python), "-c", ""):
            interpreter = interpreter or quickest_python()
            _run(uv, "venv", "--quiet", "--clear", "--python", interpreter, str(directory))
        return [uv, "pip", "install", "--quiet", "--python", str(python)]
    if not _runs(str(python), "-m", "pip", "--version"):  # uv creates environments without pip
        _run(interpreter or quickest_python(), "-m", "venv", "--clear", str(directory))
    return [
        str(python), "-m", "pip", "install", "--quiet", "--disable-pip-version-check",
        "--root-user-action", "ignore", "--no-compile",
    ]  # fmt: skip


def _run(*command: str) -> None:
    print("+", " ".join(command[:6]), "..." if len(command) > 6 else "", flush=True)
    subprocess.run(command, check=True, stdin=subprocess.DEVNULL)


def _runs(*command: str) -> bool:
    try:
        done = subprocess.run(command, check=False, stdin=subprocess.DEVNULL, capture_output=True)
    except OSError:
        return False  # missing, or a dangling link to an interpreter
    return done.returncode == 0


if __name__ == "__main__":
    # `make test` may start while `make cluster` is still installing.
    with Path(__file__).open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        main(Path(sys.argv[1]), *sys.argv[2:4])
