"""Apply each mutant to a copy of the tree, and report which tests catch it.

`python -m tests.mutants.run [--tests] [--jobs 2] [--table] [name ...]`

A mutant fails the run if its patch no longer applies, if any test that it names passes, or if no
seed of the simulation that it names fails. `--tests` skips the simulations. A simulation runs at
most `SEEDS_MAX` seeds, and stops at the first violation.
"""

import argparse
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

ROOT = Path(__file__).resolve().parents[2]
SEEDS_MAX = 2000
_PATCHES = Path(__file__).parent
_COPIED = ("kvstore", "tests", "tools", "typings", "docs", "pyproject.toml", "README.md")
_FAILED_LINE = re.compile(r"^(?:FAILED|ERROR) ([^ \n]+)", re.MULTILINE)
_BROKEN_LINE = re.compile(r"seed (\d+) breaks ([^:\n]*)")
_RAN_LINE = re.compile(r"failed of (\d+)")

SIMULATIONS = {
    "members": "tests.simulation.members",
    "everything": "tests.simulation.everything",
    "founding": "tests.simulation.everything --founding",
}
"""The valid values of a patch's `Simulation:` line, and the module that runs each."""


@dataclass(frozen=True, slots=True)
class Mutant:
    """One mutant, as described by the header of its patch."""

    name: str
    patch: Path
    description: str
    tests: tuple[str, ...]
    """The tests that must each fail."""
    simulation: str
    """The simulation that must also catch it; empty if none can."""

    @classmethod
    def read(cls, patch: Path) -> "Mutant":
        """Parse a patch's header."""
        description, *lines = patch.read_text().split("\n\n")[0].splitlines()
        header = dict(line.split(": ", 1) for line in lines)
        unknown = header.keys() - {"Test", "Simulation"}
        assert not unknown, f"{patch.name}: unknown header {unknown}"
        simulation = header.get("Simulation", "")
        assert simulation in {"", *SIMULATIONS}, f"{patch.name}: no simulation {simulation}"
        return cls(
            patch.stem, patch, description, tuple(header.get("Test", "").split()), simulation
        )


@dataclass(slots=True)
class Verdict:
    """Which tests and simulation caught a mutant."""

    mutant: Mutant
    problem: str = ""
    """Why the mutant counts as a survivor; empty if it was caught."""
    tests: list[str] = field(default_factory=list)
    guarantee: str = ""
    """The guarantee that the simulation found violated, if it ran."""
    seeds: int = 0
    """The number of seeds that the simulation needed."""

    @property
    def text(self) -> str:
        """A one-line summary."""
        if self.problem:
            return f"SURVIVES {self.mutant.name}: {self.problem}"
        caught = [test.rsplit("::", 1)[-1] for test in self.tests]
        if self.guarantee:
            caught.append(f"{self.guarantee} after {self.seeds} seeds")
        return f"caught   {self.mutant.name}: {'; '.join(caught) or 'no tests ran'}"


def mutants() -> list[Mutant]:
    """Return all mutants, sorted by name."""
    return [Mutant.read(patch) for patch in sorted(_PATCHES.glob("*.patch"))]


@contextmanager
def mutated_tree(mutant: Mutant) -> Iterator[Path]:
    """Yield a copy of the tree with the mutant applied.

    Raises:
        CalledProcessError: the patch no longer applies.
    """
    with TemporaryDirectory(prefix="kvstore-mutant-") as place:
        copy = Path(place)
        ignored = shutil.ignore_patterns("__pycache__")
        for name in _COPIED:
            source = ROOT / name
            if source.is_dir():
                shutil.copytree(source, copy / name, ignore=ignored)
            else:
                shutil.copy(source, copy / name)
        _run(copy, "git", "apply", str(mutant.patch)).check_returncode()
        yield copy


def run_mutant(mutant: Mutant, *, simulates: bool) -> Verdict:
    """Run a mutant's tests and simulation."""
    verdict = Verdict(mutant)
    try:
        with mutated_tree(mutant) as copy:
            verdict.problem = _run_tests(verdict, copy)
            if simulates and mutant.simulation and not verdict.problem:
                verdict.problem = _run_simulation(verdict, copy)
    except subprocess.CalledProcessError as refused:
        verdict.problem = f"no longer applies: {refused.stderr.strip()}"
    return verdict


def _run_tests(verdict: Verdict, copy: Path) -> str:
    tests = verdict.mutant.tests
    if not tests:
        return ""
    ran = pytest_in(copy, *tests)
    if ran.returncode < 0:  # killed by a signal: a corrupt memory-mapped file can do that
        verdict.tests += tests
        return ""
    failed = set(_FAILED_LINE.findall(ran.stdout))
    for test in tests:
        # A file or a parametrized test has caught the mutant if any of its cases failed.
        if not any(name == test or name.startswith((f"{test}[", f"{test}::")) for name in failed):
            return f"{test} does not catch it: {(ran.stdout + ran.stderr)[-300:]}"
        verdict.tests.append(test)
    return ""


def _run_simulation(verdict: Verdict, copy: Path) -> str:
    module = SIMULATIONS[verdict.mutant.simulation]
    seeds = f"0:{SEEDS_MAX}"
    ran = _run(copy, sys.executable, "-m", *module.split(), "--stop", "1", "--seeds", seeds)
    broken, done = _BROKEN_LINE.search(ran.stdout), _RAN_LINE.search(ran.stdout)
    if broken is None or done is None:
        return f"no seed of {module} {seeds} catches it: {ran.stderr[-300:]}"
    verdict.guarantee, verdict.seeds = broken[2], int(done[1])
    return ""


def pytest_in(place: Path, *tests: str) -> subprocess.CompletedProcess[str]:
    """Run pytest in the tree at `place`."""
    return _run(
        *(place, sys.executable, "-m", "pytest", "-q", "-rfE", "-p", "no:cacheprovider"),
        *("--tb", "line", f"--basetemp={place / 'temporary'}"),
        *("--hypothesis-seed=1", *tests),  # catching a mutant must not depend on luck
    )


def _run(place: Path, *command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, cwd=place, capture_output=True, text=True, check=False)


def _problem_without_patch(tests: list[str]) -> str:
    """Return pytest's output if `tests` fail even without a mutant."""
    with TemporaryDirectory(prefix="kvstore-mutant-") as place:
        ran = _run(
            *(ROOT, sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider"),
            *(f"--basetemp={place}/temporary", *tests),
        )
    return ran.stdout[-1000:] if ran.returncode else ""


def table(verdicts: list[Verdict]) -> str:
    """Format the verdicts as a Markdown table."""
    simulated = sum(1 for verdict in verdicts if verdict.guarantee)
    lines = [
        f"{len(verdicts)} mutants, {simulated} of them caught by a simulation.",
        "",
        "| mutant | broken rule | tests | simulation |",
        "|---|---|---|---|",
    ]
    for verdict in verdicts:
        mutant = verdict.mutant
        tests = "<br>".join(f"`{test.rsplit('::', 1)[-1]}`" for test in verdict.tests)
        found = "**survives**" if verdict.problem else ""
        if verdict.guarantee:
            found = (
                f"{mutant.simulation}: `{verdict.guarantee.strip()}` after {verdict.seeds} seeds"
            )
        lines.append(f"| `{mutant.name}` | {mutant.description} | {tests} | {found} |")
    return "\n".join(lines)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.mutants.run", description=__doc__)
    parser.add_argument("names", nargs="*", help="name prefixes (default: all mutants)")
    parser.add_argument("--tests", action="store_true", help="skip the simulations")
    parser.add_argument("--jobs", type=int, default=2)
    parser.add_argument("--table", action="store_true", help="print a table at the end")
    arguments = parser.parse_args()
    names = tuple(arguments.names)
    chosen = [mutant for mutant in mutants() if not names or mutant.name.startswith(names)]
    tests = sorted({test for mutant in chosen for test in mutant.tests})
    if tests and (problem := _problem_without_patch(tests)):
        print(f"without any patch the tests fail: {problem}")
        return 1
    verdicts: list[Verdict] = []
    with ThreadPoolExecutor(arguments.jobs) as pool:
        for verdict in pool.map(partial(run_mutant, simulates=not arguments.tests), chosen):
            print(verdict.text, flush=True)
            verdicts.append(verdict)
    if arguments.table:
        print(table(verdicts))
    survivors = sum(1 for verdict in verdicts if verdict.problem)
    print(f"mutants: {len(verdicts) - survivors} of {len(verdicts)} caught")
    return bool(survivors)


if __name__ == "__main__":
    sys.exit(main())
