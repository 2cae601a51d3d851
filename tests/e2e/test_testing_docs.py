"""The examples of the testing guide run, from top to bottom."""

import subprocess
import sys
from typing import NamedTuple

import pytest

from tests.support.readme import editions

pytest_plugins = ["pytester"]
pytestmark = [pytest.mark.slow]

LINES_MAX = 40
_TRIES = 6


class Page(NamedTuple):
    """The examples of the testing guide."""

    fixtures: str
    alone: str
    lock: str
    hasty: str
    application: str = ""
    model: str = ""
    threads: str = ""
    simulated: str = ""
    """The guides of released versions lack some of these."""


def pages_with_new(*names: str) -> pytest.MarkDecorator:
    """Run a test on today's page, and on each released one in which these examples differ."""
    seen: set[str] = {""}
    chosen = []
    for edition in editions("docs/guides/testing.md"):
        texts = [block.text for block in edition.values[0] if block.language == "python"]
        simulated = "".join(text for text in texts if "SimulatedMembers" in text)
        page = Page(*(text for text in texts if text != simulated), simulated=simulated)
        examples = {getattr(page, name) for name in names}
        if not examples <= seen:
            chosen.append(pytest.param(page, id=edition.id))
        seen |= examples
    return pytest.mark.parametrize("page", chosen)


@pages_with_new("lock")
def test_the_newcomers_property_test_is_short(page: Page) -> None:
    lines = [line for line in page.lock.splitlines() if line.strip()]
    assert len(lines) < LINES_MAX


@pages_with_new("alone")
def test_clusters_are_context_managers_without_pytest(page: Page) -> None:
    done = subprocess.run(
        [sys.executable, "-c", page.alone], capture_output=True, text=True, check=False, timeout=240
    )
    assert done.returncode == 0, done.stderr
    assert done.stdout == "revision 2\nrevision 2\n"


@pages_with_new("fixtures", "lock", "application", "model", "threads")
def test_the_documented_tests_pass(page: Page, pytester: pytest.Pytester) -> None:
    further = [text for text in (page.application, page.model, page.threads) if text]
    pytester.makepyfile(test_page="".join([page.fixtures, page.lock, *further]))
    result = pytester.runpytest_subprocess("-p", "no:cacheprovider", timeout=280)
    result.assert_outcomes(passed=3 + len(further))


@pages_with_new("simulated")
def test_the_lock_passes_on_simulated_members(page: Page, pytester: pytest.Pytester) -> None:
    pytester.makepyfile(test_page=page.lock + page.simulated)
    result = pytester.runpytest_subprocess("-p", "no:cacheprovider", "-k", "virtual", timeout=280)
    result.assert_outcomes(passed=1)


@pytest.mark.timeout(900)
@pages_with_new("lock", "hasty")
def test_the_hasty_lock_is_caught(page: Page, pytester: pytest.Pytester) -> None:
    pytester.makepyfile(test_page=page.lock + page.hasty)
    for _ in range(_TRIES):  # each run draws different examples, and may miss the bug
        result = pytester.runpytest_subprocess(
            "-p", "no:cacheprovider", "-k", "test_a_hasty_lock", timeout=280
        )
        if result.parseoutcomes().get("failed"):
            break
    result.assert_outcomes(failed=1, deselected=1)
    result.stdout.fnmatch_lines(
        [
            "*NotConsistent*",
            "*violated  lock safety: lock 'lock' is held by both * and *",
            "*holds  strictly serializable (revisions)*",
            "*timeline: *timeline.html",
            "*FAILED*test_a_hasty_lock*",
        ]
    )
