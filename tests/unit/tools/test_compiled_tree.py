"""`make compiled` symlinks the sources, so only compiled modules can be out of date."""

from pathlib import Path

import pytest

from tools import compile_modules


def test_a_module_added_after_the_build_is_found(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sources, tree = tmp_path / "sources", tmp_path / "tree"
    for name in (*compile_modules.ABOVE, "raft"):
        (sources / "kvstore" / name).mkdir(parents=True)
    (sources / "kvstore/raft/journal.py").write_text("")
    monkeypatch.setattr(compile_modules, "ROOT", sources)
    compile_modules.link_sources(tree)
    (sources / "kvstore/cli/added.py").write_text("")

    assert (tree / "kvstore/cli/added.py").exists()
    assert (tree / "kvstore/raft/journal.py").is_symlink()
    assert not (tree / "kvstore/raft").is_symlink(), "compiled modules would land in the sources"


def test_a_cluster_uses_only_a_tree_that_was_built_from_todays_sources(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(compile_modules, "state_of_sources", lambda: "today")
    assert "`make compiled` gains" in compile_modules.why_unusable(tmp_path)
    (tmp_path / compile_modules.STAMP).write_text("yesterday")
    assert "the sources have changed" in compile_modules.why_unusable(tmp_path)
    (tmp_path / compile_modules.STAMP).write_text("today")
    assert compile_modules.why_unusable(tmp_path) is None


def test_a_missing_compiler_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CC", "none")
    assert "no C compiler (none" in compile_modules.why_unusable(tmp_path)
