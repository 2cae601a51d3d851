"""The simulation guide's examples pass and fail as it says, with the faults that it prints."""

import re

import pytest

from tests.support.readme import ROOT, blocks
from tests.support.tools.inner_pytest import run_in_process

pytest_plugins = ["pytester"]

_BLOCKS = blocks(ROOT / "docs/guides/simulation.md")
_CODE = [block.text for block in _BLOCKS if block.language == "python"]
JOBS, REAL, SIMULATED, ATOMIC, FENCED, PINNED, BLOCKING, TOOZ, GIVEN, MACHINE = _CODE
REPORTS = [block.text for block in _BLOCKS if block.language == "text"]


def run_pytest(pytester: pytest.Pytester, **files: str) -> pytest.RunResult:
    pytester.makepyfile(**files)
    return run_in_process(pytester, "--tb=short")


def faults_in(report: str) -> set[str]:
    return set(re.findall(r"\d ! (.*)", report))


def test_the_queue_passes_on_a_real_server(pytester: pytest.Pytester) -> None:
    run_pytest(pytester, jobs=JOBS, test_real=REAL).assert_outcomes(passed=1)


@pytest.mark.parametrize(("fix", "report"), [("", REPORTS[0]), (ATOMIC, REPORTS[1])], ids=[1, 2])
def test_a_printed_failure_replays(
    fix: str, report: str, pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch
) -> None:
    [plan] = re.findall(r"KVSTORE_REPLAY='(.*?)'", report)
    monkeypatch.setenv("KVSTORE_REPLAY", plan)
    monkeypatch.setattr("tempfile.tempdir", str(pytester.path))
    result = run_pytest(pytester, jobs=JOBS + fix, test_simulated=SIMULATED)
    result.assert_outcomes(failed=1)
    assert report.splitlines()[0] in str(result.stdout)
    assert faults_in(str(result.stdout)) == faults_in(report) != set()


def test_the_fenced_queue_passes(
    pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KVSTORE_SEEDS", "10")
    pinned = SIMULATED.replace("@simulated\n", PINNED)
    assert pinned != SIMULATED
    run_pytest(pytester, jobs=JOBS + FENCED, test_simulated=pinned).assert_outcomes(passed=1)


def test_the_blocking_example_loses_an_update(
    pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(pytester.path))
    result = run_pytest(pytester, test_blocking=BLOCKING)
    result.assert_outcomes(failed=1)
    assert "assert 1 >= 2" in str(result.stdout)


def test_the_example_of_tooz_is_the_one_that_make_interop_runs() -> None:
    program = (ROOT / "tests/interop/peers/simulated_clients/tooz_release.py").read_text()
    assert program.endswith(TOOZ.split("@simulated\n")[1])


def test_the_generated_tests_pass(
    pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KVSTORE_SEEDS", "3")
    few = "\nfrom hypothesis import settings\nfew = settings(max_examples=3, deadline=None)\n"
    run_pytest(
        pytester,
        jobs=JOBS + FENCED,
        test_given=f"{GIVEN}{few}few(test_each_job_is_paid_once)",
        test_machine=f"{MACHINE}{few}TestVisits.settings = few",
    ).assert_outcomes(passed=2)
