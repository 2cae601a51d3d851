"""`kvstore kube assets` writes the layout of setup-envtest, and leaves real binaries alone."""

import os
import re
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from kvstore_kube.cli import addition_options
from kvstore_kube.cli.apiserver import apiserver
from kvstore_kube.cli.assets import assets
from kvstore_kube.cli.kube_apiserver import kube_apiserver
from kvstore_kube.launcher.additions import Additions
from kvstore_kube.launcher.envtest_programs import folder_in_store


def test_every_release_gets_a_directory_in_the_default_store(tmp_path: Path) -> None:
    home = dict.fromkeys(("HOME", "XDG_DATA_HOME"), str(tmp_path))
    on_macos = "Library/Application Support/io.kubebuilder.envtest"
    store = tmp_path / (on_macos if sys.platform == "darwin" else "kubebuilder-envtest")
    for _ in range(2):
        result = CliRunner().invoke(assets, "--setup-envtest", env=home)
        assert result.exit_code == 0, result.output
    folders = sorted((store / "k8s").iterdir())
    assert result.output.splitlines() == [str(folder) for folder in folders]
    for minor, folder in enumerate(folders, start=33):
        assert re.fullmatch(rf"1\.{minor}\.0-{os.uname().sysname.lower()}-[a-z0-9]+", folder.name)
        assert f"--emulated-version=1.{minor} " in (folder / "kube-apiserver").read_text()


@pytest.mark.parametrize(("version", "code"), [("1.35", 1), ("1.35.2", 1), ("v1.35.3", 0)])
def test_real_binaries_are_neither_replaced_nor_left_to_win(
    tmp_path: Path, version: str, code: int
) -> None:
    real = folder_in_store(tmp_path, 35, 2) / "etcd"
    real.parent.mkdir(parents=True)
    real.write_bytes(b"\x7fELF")
    result = CliRunner().invoke(assets, ["--bin-dir", str(tmp_path), "--version", version])
    assert result.exit_code == code
    assert str(real.parent if code else folder_in_store(tmp_path, 35, 3)) in result.output
    assert real.read_bytes() == b"\x7fELF"


def test_only_the_program_for_envtest_reads_the_environment(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("KVSTORE_KUBE_WORKLOADS", "1")
    monkeypatch.setenv("KVSTORE_KUBE_FAULTS", "1")
    flags = ["--etcd-servers=x", "--faults=false", "--report", "--idle-nodes=3"]
    stand_in = kube_apiserver.make_context("", flags).params
    assert addition_options.additions(stand_in) == Additions(has_report=True, idle_nodes=3)
    assert addition_options.additions(apiserver.make_context("", []).params) == Additions()


def test_idle_nodes_need_workloads() -> None:
    result = CliRunner().invoke(apiserver, ["--insecure", "--idle-nodes=3"])
    assert result.exit_code == 2
    assert "--idle-nodes requires --workloads" in result.output
