"""Generate the blocking client's modules from their asyncio counterparts.

    python tools/generate_sync_client.py           write the generated files
    python tools/generate_sync_client.py --check   exit 1, with a diff, if they are out of date

Only modules that differ by `async` and `await` are generated. The transports, watches and leases
use different concurrency primitives, and are written by hand.
"""

import argparse
import difflib
import re
import subprocess
import sys
from pathlib import Path

CLIENT = Path(__file__).resolve().parent.parent / "kvstore" / "client"
MODULES = ("base_connection", "client")

# Applied in order, to code and docstrings alike.
SUBSTITUTIONS = (
    (
        r"(\w+) = False\s+with contextlib\.suppress\(TimeoutError\):\s+"
        r"\1 = await asyncio\.wait_for\((\S+)\.acquire\(\), (\S+)\)",
        r"\1 = \2.acquire(timeout=\3)",
    ),
    (r"\basync (def|for|with)\b", r"\1"),
    (r"\bawait ", ""),
    (r"\b__a(enter|exit)__\b", r"__\1__"),
    (r"\bAsync(?=[A-Z])", ""),
    (r"\basync_", "sync_"),
    (r"\basyncio client\b", "blocking client"),
    (r"\basyncio\b", "threading"),
    (r"Use it from one event loop only\.", "It is thread-safe."),
)


def generate(source: Path, target: Path) -> str:
    """Return the blocking version of `source`, formatted as the contents of `target`."""
    text = source.read_text(encoding="utf-8")
    for pattern, replacement in SUBSTITUTIONS:
        text = re.sub(pattern, replacement, text)
    text = _ruff(text, target, "check", "--select=I,F401", "--fix-only")
    notice = f"# Generated from {source.name} by tools/generate_sync_client.py; do not edit.\n"
    return notice + _ruff(text, target, "format")


def _ruff(text: str, path: Path, *arguments: str) -> str:
    command = [sys.executable, "-m", "ruff", *arguments, "--quiet", f"--stdin-filename={path}"]
    return subprocess.check_output(command, input=text, encoding="utf-8")


def main() -> int:
    parser = argparse.ArgumentParser(description="Generate the blocking client.")
    parser.add_argument("--check", action="store_true", help="only check that it is up to date")
    is_check = parser.parse_args().check
    is_stale = False
    for name in MODULES:
        target = CLIENT / f"sync_{name}.py"
        expected = generate(CLIENT / f"async_{name}.py", target)
        if not is_check:
            target.write_text(expected, encoding="utf-8")
        elif (actual := target.read_text(encoding="utf-8")) != expected:
            is_stale = True
            old, new = actual.splitlines(keepends=True), expected.splitlines(keepends=True)
            sys.stdout.writelines(difflib.unified_diff(old, new, target.name, "generated"))
    if is_stale:
        print("the blocking client is out of date: edit the async_ modules and run `make generate`")
    return int(is_stale)


if __name__ == "__main__":
    sys.exit(main())
