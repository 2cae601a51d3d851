"""Installs this checkout, editable and with the extra `test`, for a Python of another platform.

python -m tests.interop.peers.foreign_packages SITE VERSION PLATFORMS [REQUIREMENT...]
"""

import os
import shutil
import sys
import sysconfig
import tomllib
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.interop.peers.environments import MISSING, Environment, NoPackages
from tools.requirements import PYPROJECT, ROOT, extras


def install(site: Path, version: str, platforms: str, *more: str) -> None:
    declared = tomllib.loads(PYPROJECT.read_text())["project"]["dependencies"]
    wanted = [*(line for line in declared if ";" not in line), *extras()["test"], *more]
    stamp = site / "requirements.txt"
    if not stamp.exists() or stamp.read_text().splitlines() != wanted:
        sources = [line for line in wanted if line.startswith("pysyncobj")]  # pure, but no wheel
        target = ("--upgrade", "--no-compile", f"--target={site}")
        foreign = [f"--platform={platform}" for platform in platforms.split(",")]
        foreign += [f"--python-version={version}", "--only-binary=:all:"]
        with TemporaryDirectory() as scratch:
            environment = Environment(Path(scratch))
            environment.install(*target, *sources)
            environment.install(
                *target, *foreign, *(line for line in wanted if line not in sources)
            )
        stamp.write_text("\n".join(wanted))
    # Relative paths mean the same on Windows.
    folders = (os.path.relpath(ROOT / name, site) for name in (".", "cluster", "bench/src"))
    (site / "kvstore.pth").write_text("\n".join(folders))
    (metadata,) = Path(sysconfig.get_path("purelib")).glob("kvstore_raft-*.dist-info")
    shutil.copytree(metadata, site / "kvstore_raft.dist-info", dirs_exist_ok=True)


if __name__ == "__main__":
    try:
        install(Path(sys.argv[1]).resolve(), *sys.argv[2:])
    except NoPackages:
        print(f"missing: the dependencies' wheels for {sys.argv[3]}")
        sys.exit(MISSING)
