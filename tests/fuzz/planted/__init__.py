"""One deliberate bug for each target. No seed reveals it, so the fuzzer has to search."""

import subprocess
import sys
from pathlib import Path

from tests.mutants.run import Mutant, mutated_tree

_MINUTES_MAX = 10


def planted_bug(target: str) -> Mutant:
    return Mutant.read(Path(__file__).with_name(f"{target}.patch"))


def is_found(target: str) -> bool:
    """Whether a patched copy of the tree yields a finding that this tree passes."""
    bug, command = planted_bug(target), [sys.executable, "-m", "tests.fuzz", target]
    with mutated_tree(bug) as copy:
        subprocess.call([*command, "--stop", f"--minutes={_MINUTES_MAX}"], cwd=copy)
        findings = copy.glob(f"build/fuzz/{target}/findings/*")
        is_caught = any(subprocess.call([*command, "--replay", path]) == 0 for path in findings)
    print(f"  {'caught' if is_caught else 'MISSED'}: {bug.description}", flush=True)
    return is_caught
