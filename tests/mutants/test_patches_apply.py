"""Every mutant's patch still applies; `python -m tests.mutants.run` checks that it is caught."""

import subprocess

import pytest

from tests.fuzz.planted import planted_bug
from tests.fuzz.targets import NAMES
from tests.mutants.run import ROOT, Mutant, mutants


@pytest.mark.needs("git")
@pytest.mark.parametrize(
    "mutant", [*mutants(), *map(planted_bug, NAMES)], ids=lambda mutant: mutant.name
)
def test_the_patch_applies(mutant: Mutant) -> None:
    checked = subprocess.run(
        ["git", "apply", "--check", str(mutant.patch)],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert checked.returncode == 0, checked.stderr
