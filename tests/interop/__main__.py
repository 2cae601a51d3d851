"""`make interop`: run every script in `scripts/` whose dependencies this machine has.

A script exits with 0 on success, and with 77 after printing which dependency is missing. A missing
dependency is not a failure, but is always listed.
"""

import subprocess
import sys
from pathlib import Path

MISSING = 77


def main() -> int:
    """Run the scripts in alphabetical order; return 1 if any failed."""
    results: dict[str, int] = {}
    for script in sorted(Path(__file__).with_name("scripts").glob("*.sh")):
        print(f"--- {script.stem}", flush=True)
        results[script.stem] = subprocess.run(["bash", str(script)], check=False).returncode
    print("---")
    verdicts = {0: "passed", MISSING: "not run: a dependency is missing, see above"}
    for name, code in results.items():
        print(f"{name}: {verdicts.get(code, f'failed ({code})')}")
    return int(any(code not in verdicts for code in results.values()))


if __name__ == "__main__":
    sys.exit(main())
