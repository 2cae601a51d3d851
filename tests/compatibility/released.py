"""Installs releases from the git history, each in a virtual environment of its own."""

import subprocess
from dataclasses import dataclass
from pathlib import Path

from kvstore.testing import Program
from tests.support.readme import ROOT

RELEASED = "2f216672"
"""The commit of the last release."""
VERSION_0_2 = "dab65a95"
"""The last release that logs tokens in clear, shares host paths, and knows no copies of disks."""
UNVERSIONED = "785a8b63"
"""The last release without a cluster version, repair, or full validation of Kubernetes objects."""
UPGRADED_FROM = (UNVERSIONED, VERSION_0_2, RELEASED)
"""The releases whose Kubernetes clusters `make upgrade` opens."""
CLUSTER_VERSIONS = {
    "a2ce839": 1,
    "785a8b63": 1,
    "dab65a95": 3,
    "2f216672": 4,
    "4b1300a6": 4,
    "dcddc5ad": 5,
    "fff83f5a": 6,
}
"""The cluster version of the clusters that each release creates, which is its newest."""


class ReleaseMissing(Exception):
    """The release cannot be installed; the message says why and how to fix that."""


@dataclass(frozen=True, slots=True)
class Release:
    """An installed release."""

    commit: str
    tree: Path

    @property
    def python(self) -> Path:
        """The interpreter that has this version installed."""
        return self.tree / ".venv/bin/python"

    @property
    def program(self) -> Program:
        """The release's `kvstored`."""
        return Program(
            name="kvstored-released",
            command=(str(self.python), "-m", "kvstore.cli.server"),
            environment=self.environment,
            has_failpoints=True,
            asks_libc_for_time=True,
        )

    @property
    def environment(self) -> dict[str, str]:
        """Environment variables that keep the working tree's modules off the release's path."""
        return {"PYTHONSAFEPATH": "1", "PYTHONPATH": ""}

    def command(self, name: str) -> str:
        """Return the path of one of the release's commands."""
        return str(self.tree / ".venv/bin" / name)


def released(commit: str = RELEASED) -> Release:
    """Return a release, by default the last; the first call extracts it from git and installs it.

    Raises:
        ReleaseMissing: the clone does not have its commit, or the installation failed.
    """
    tree = ROOT / "build" / "released" / commit
    if not (tree / "pyproject.toml").exists():
        unpack(commit, tree)
    installed = subprocess.run(
        ["make", "--silent", ".venv/.ready"], cwd=tree, capture_output=True, text=True, check=False
    )
    if installed.returncode != 0:
        raise ReleaseMissing(
            f"`make .venv/.ready` failed in {tree}, where the released version is:\n"
            f"{installed.stdout}{installed.stderr}"
        )
    return Release(commit, tree)


def unpack(commit: str, tree: Path, *paths: str) -> None:
    """Extract a commit, or only the given paths, to the new directory `tree`."""
    known = _git("cat-file", "-e", f"{commit}^{{commit}}")
    if known.returncode != 0:
        raise ReleaseMissing(
            f"this clone does not have the released commit {commit}: "
            f"`git fetch --unshallow` (or `git fetch --tags`) brings it\n"
            f"git says: {known.stderr.decode().strip()}"
        )
    staged = tree.with_suffix(".unfinished")
    staged.mkdir(parents=True, exist_ok=True)
    archive = _git("archive", "--format=tar", commit, *paths)
    if archive.returncode != 0:
        raise ReleaseMissing(f"git archive {commit}: {archive.stderr.decode().strip()}")
    subprocess.run(["tar", "-x", "-C", str(staged)], input=archive.stdout, check=True)
    staged.rename(tree)


def _git(*arguments: str) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(["git", "-C", str(ROOT), *arguments], capture_output=True, check=False)
