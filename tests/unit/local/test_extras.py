"""Missing optional dependencies produce the command that installs them."""

import sys
from contextlib import nullcontext
from importlib import metadata
from pathlib import Path

import click
import pytest

from kvstore.local import companion, extras
from kvstore_kube.launcher import envtest_programs


def test_an_installed_extra_is_accepted() -> None:
    extras.require("kube")


def test_missing_dependencies_are_reported_as_a_pip_command(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    found = metadata.version

    def version(name: str) -> str:
        if name in {"aiohttp", "dnspython"}:
            raise metadata.PackageNotFoundError(name)
        return found(name)

    monkeypatch.setattr(metadata, "version", version)
    monkeypatch.setattr(extras, "CLONE", tmp_path)  # as in an installed package
    command = "pip install 'aiohttp>=3.10' 'dnspython>=2.6'$"
    with pytest.raises(click.ClickException, match=command):
        extras.require("kube")
    for name in ("kube", "kube-nodes:2"):
        with pytest.raises(click.ClickException, match=command):
            companion.planner(name)
    with pytest.raises(click.ClickException, match=command):
        envtest_programs.write(tmp_path)
    assert not list(tmp_path.iterdir())


def test_an_uninstalled_source_tree_reports_nothing_missing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(extras, "DISTRIBUTION", "no-such-distribution")
    assert extras.missing("kube") == []


@pytest.mark.parametrize(("environment", "is_installed"), [(".venv", True), ("mine", False)])
def test_only_the_clones_own_environment_gets_a_missing_extra(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, environment: str, *, is_installed: bool
) -> None:
    done = tmp_path / "kube"
    (tmp_path / "tools").mkdir()
    (tmp_path / "tools/make_environment.py").write_text("import sys; open(sys.argv[2], 'x')")
    monkeypatch.setattr(extras, "CLONE", tmp_path)
    monkeypatch.setattr(sys, "prefix", str(tmp_path / environment))
    monkeypatch.setattr(extras, "missing", lambda _: [] if done.exists() else ["aiohttp"])
    with nullcontext() if is_installed else pytest.raises(click.ClickException):
        extras.require("kube")
    assert done.exists() == is_installed
