"""`kvstore bench` reports what is missing, and accepts workload names in place of a command."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from kvstore_bench.cli import bench


def test_a_missing_etcd_is_reported() -> None:
    result = CliRunner().invoke(bench, ["put", "--etcd", "/nowhere/etcd"])
    assert result.exit_code == 1
    assert "nothing to compare with: no etcd at /nowhere/etcd" in result.output


def test_a_missing_benchmark_tool_is_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KVSTORE_ETCD_BENCHMARK", str(tmp_path / "benchmark"))
    result = CliRunner().invoke(bench, ["etcd-benchmark-put"])
    assert result.exit_code == 1
    assert "`benchmark` tool not found" in result.output


def test_an_unknown_workload_is_refused_with_the_names_of_all() -> None:
    result = CliRunner().invoke(bench, ["nonsense"])
    assert result.exit_code == 2
    assert "unknown workload nonsense; available: " in result.output
    assert "put-one-member, " in result.output


def test_an_empty_result_file_is_refused(tmp_path: Path) -> None:
    file = tmp_path / "run.jsonl"
    file.write_text("")
    result = CliRunner().invoke(bench, ["compare", str(file), str(file)])
    assert result.exit_code == 1
    assert "contains no results" in result.output
