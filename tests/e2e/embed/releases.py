"""Releases of an application, each with its own virtual environment and its own copy of kvstore."""

import shutil
import sys
import venv
from pathlib import Path

import kvstore

_PACKAGE = Path(kvstore.__file__).parent


class Release:
    def __init__(self, directory: Path) -> None:
        venv.create(directory, symlinks=True)
        self.directory, self.python = directory, directory / "bin" / "python"
        self.packages = next(directory.glob("lib/*/site-packages"))
        shutil.copytree(_PACKAGE, self.packages / "kvstore")
        for compiled in _PACKAGE.parent.glob("kvstore__mypyc.*"):
            shutil.copy(compiled, self.packages)
        libraries = [entry for entry in sys.path if not Path(entry, "kvstore").exists()]
        (self.packages / "libraries.pth").write_text("\n".join(libraries))

    def inside(self, command: list[str]) -> list[str]:
        """Return a Python's command line, for this release."""
        return ["env", "-u", "PYTHONPATH", str(self.python), "-P", *command[1:]]

    def runs(self, pid: int) -> bool:
        try:
            return Path(f"/proc/{pid}/cmdline").read_text().startswith(f"{self.python}\0")
        except OSError:  # it has ended
            return False

    def delete(self) -> None:
        shutil.rmtree(self.directory)
