"""Missing optional dependencies produce the command that installs them."""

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
