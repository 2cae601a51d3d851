from pathlib import Path
from random import Random

import pytest
from click.testing import CliRunner, Result

from kvstore.check import History, check, write_history
from kvstore.cli.umbrella import main
from tests.unit.check.test_jepsen import REGISTER
from tests.unit.check.test_linearizability import unsolvable
from tests.unit.check.worlds import Shape, history, ok, refused, register_history, unknown


def run(tmp_path: Path, recorded: History, *arguments: str) -> Result:
    path = tmp_path / "history.jsonl"
    path.write_text("".join(write_history(recorded)))
    return CliRunner().invoke(main, ["check", str(path), *arguments])


def test_a_history_that_holds_exits_0(tmp_path: Path) -> None:
    result = run(tmp_path, register_history(Random(1), Shape()))
    assert result.exit_code == 0
    assert result.output.endswith("verdict: holds\n")


def test_a_violation_exits_1_and_writes_a_timeline(tmp_path: Path) -> None:
    html = tmp_path / "out.html"
    bad = history(ok("a", "write", (0, 1), value=1), ok("b", "read", (2, 3), None))
    result = run(tmp_path, bad, "--html", str(html))
    assert result.exit_code == 1
    assert "verdict: violated" in result.output
    assert "<svg id=failing" in html.read_text()


def test_unchecked_operations_exit_3(tmp_path: Path) -> None:
    result = run(tmp_path, history(ok("a", "dance", (0, 1))))
    assert result.exit_code == 3
    assert "no check covers operations of the kinds dance" in result.output


def test_a_search_over_its_budget_exits_3(tmp_path: Path) -> None:
    result = run(tmp_path, unsolvable(40), "--seconds", "0.05")
    assert result.exit_code == 3
    assert "budget was spent" in result.output


def test_the_model_can_be_chosen(tmp_path: Path) -> None:
    ops = [["append", "x", 1]]
    recorded = history(ok("a", "transaction", (0, 1), {"ops": ops}, ops=ops))
    result = run(tmp_path, recorded, "--model", "list-append")
    assert "linearizable (list-append)" in result.output


def test_a_malformed_history_exits_2_with_the_position(tmp_path: Path) -> None:
    path = tmp_path / "broken.jsonl"
    path.write_text('{"type": "operation"}\n')
    result = CliRunner().invoke(main, ["check", str(path)])
    assert result.exit_code == 2
    assert "line 1" in result.output


def test_a_jepsen_history_is_read(tmp_path: Path) -> None:
    path = tmp_path / "history.edn"
    path.write_text(REGISTER)
    assert CliRunner().invoke(main, ["check", str(path)]).exit_code == 1


@pytest.mark.parametrize("arguments", [["--help"], ["check", "--help"]])
def test_help_names_the_command(arguments: list[str]) -> None:
    result = CliRunner().invoke(main, arguments)
    assert result.exit_code == 0
    assert "history" in result.output


def test_an_empty_file_does_not_pass(tmp_path: Path) -> None:
    result = run(tmp_path, History())
    assert result.exit_code == 4
    assert "nothing was checked" in result.output


def test_a_history_without_a_success_does_not_pass(tmp_path: Path) -> None:
    silent = history(unknown("a", "write", (0, 1), value=1), refused("a", "read", (2, 3)))
    assert check(silent).verdict == "unknown"
    result = run(tmp_path, silent)
    assert result.exit_code == 4
    assert "no successful operation: nothing was checked" in result.output


def test_allow_empty_gives_the_verdict_of_knossos_and_still_warns(tmp_path: Path) -> None:
    path = tmp_path / "history.edn"
    read = "{:process 0 :type :invoke :f :read} {:process 0 :type %s :f :read :value 7}"
    path.write_text(read % ":fail")
    result = CliRunner().invoke(main, ["check", "--allow-empty", str(path)])
    assert result.exit_code == 0
    assert "nothing was checked" in result.output
    path.write_text(read % ":ok")
    assert CliRunner().invoke(main, ["check", "--allow-empty", str(path)]).exit_code == 1


def test_a_misspelled_field_is_an_input_error_and_not_a_violation(tmp_path: Path) -> None:
    path = tmp_path / "history.jsonl"
    recorded = history(ok("a", "write", (0, 1), value=5), ok("b", "read", (2, 3), 5))
    lines = "".join(write_history(recorded))
    path.write_text(lines.replace('"result"', '"results"'))
    result = CliRunner().invoke(main, ["check", str(path)])
    assert result.exit_code == 2
    assert "line 3: unknown field 'results'; did you mean 'result'?" in result.output

    path.write_text(lines.replace('"result"', '"seen_by":"the nightly run","result"'))
    assert CliRunner().invoke(main, ["check", str(path)]).exit_code == 0, "it is the user's own"


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_histories_are_read_in_common_encodings(tmp_path: Path, encoding: str) -> None:
    recorded = history(ok("a", "write", (0, 1), value="\u2028"), ok("b", "read", (2, 3), "\u2028"))
    path = tmp_path / "history.jsonl"
    path.write_text("".join(write_history(recorded)).replace("\n", "\r\n"), encoding=encoding)
    assert CliRunner().invoke(main, ["check", str(path)]).exit_code == 0
    path = tmp_path / "HISTORY.EDN"
    path.write_text(REGISTER, encoding=encoding)
    assert "verdict: " in CliRunner().invoke(main, ["check", str(path)]).output


def test_a_write_without_a_value_is_an_input_error(tmp_path: Path) -> None:
    result = run(tmp_path, history(ok("a", "write", (0, 1), valeu=1)))
    assert result.exit_code == 2
    assert "operation 0: a write needs 'value'" in result.output
