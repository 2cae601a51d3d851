"""Runs each file of programs on the release that it was written for."""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.compatibility.released import released


def passes_on_its_release(file: Path) -> bool:
    release = released(file.stem.removeprefix("test_"))
    with tempfile.TemporaryDirectory() as directory:  # out of reach of the working tree
        shutil.copy(file, directory)
        command = [release.python, "-m", "pytest", "-q", "-o", "markers=slow", file.name]
        environment = os.environ | release.environment | {"XDG_CONFIG_HOME": directory}
        return subprocess.run(command, cwd=directory, env=environment, check=False).returncode == 0


if __name__ == "__main__":
    results = [passes_on_its_release(file) for file in sorted(Path(__file__).parent.glob("test_*"))]
    sys.exit(0 if all(results) else 1)
