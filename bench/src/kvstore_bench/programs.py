"""Finds other builds of kvstored, to measure a change beside its starting point."""

import os
import sys
from collections.abc import Sequence
from pathlib import Path

from kvstore.testing.program import KVSTORED, Program
from kvstore_bench.results import OURS


def builds(paths: Sequence[Path]) -> dict[str, Program]:
    """Return the servers at these paths, by their names in the tables; by default, our own.

    Raises:
        ValueError: a path is neither an executable nor a checkout, or is given twice.
    """
    if len(set(paths)) < len(paths):
        raise ValueError("a path is given twice")
    return {str(path): _kvstored_at(path.absolute()) for path in paths} or {OURS: KVSTORED}


def _kvstored_at(path: Path) -> Program:
    """A checkout runs in its own environment, and compiled if it has `build/compiled`."""
    if path.is_file() and os.access(path, os.X_OK):
        return Program(name=KVSTORED.name, command=(str(path),), has_failpoints=True)
    if not (path / "kvstore" / "cli" / "server.py").exists():
        raise ValueError(f"{path} is neither an executable nor a checkout of kvstore")
    python = path / ".venv" / "bin" / "python"
    return Program(
        name=KVSTORED.name,
        command=(str(python) if python.exists() else sys.executable, *KVSTORED.command[1:]),
        environment={"PYTHONPATH": f"{path / 'build' / 'compiled'}{os.pathsep}{path}"},
        has_failpoints=True,
    )
