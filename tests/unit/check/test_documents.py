"""The examples in the checker's documentation work."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from kvstore.check import CHECKS, check, read_history
from kvstore.cli.umbrella import main
from tests.support.readme import ROOT, Block, blocks, editions

CHECKING = ROOT / "docs/guides/checking.md"
FORMAT = ROOT / "docs/reference/history_format.md"


@pytest.mark.parametrize("examples", editions("docs/guides/checking.md"))
def test_the_code_examples_run_in_order(
    examples: list[Block],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.chdir(tmp_path)
    code = "\n".join(block.text for block in examples if block.language == "python")
    exec(compile(code, str(CHECKING), "exec"), {})
    assert "verdict: holds" in capsys.readouterr().out
    command = next(block.text for block in examples if block.language == "console")
    words = command.removeprefix("$ kvstore ").split()
    assert CliRunner().invoke(main, words).exit_code == 1
    assert (tmp_path / "out.html").stat().st_size > 1000


def test_the_table_of_checks_is_complete() -> None:
    section = CHECKING.read_text().split("## Checks")[1].split("\n## ")[0]
    rows = [line for line in section.splitlines() if line.startswith("| `")]
    assert {row.split("`")[1] for row in rows} == set(CHECKS)


def test_the_format_example_is_a_valid_history() -> None:
    example = next(block.text for block in blocks(FORMAT) if block.language == "text")
    history = read_history(example.splitlines())
    assert len(history.operations) == 2
    assert len(history.bands) == 2
    assert check(history).verdict == "holds"
