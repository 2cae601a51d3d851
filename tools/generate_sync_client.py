"""Generate the blocking client's modules from their asyncio counterparts.

    python tools/generate_sync_client.py           write the generated files
    python tools/generate_sync_client.py --check   exit 1, with a diff, if they are out of date

Every `async_X.py` under kvstore is the source of a `sync_X.py`, except for the client's in
`BY_HAND`. Lines from `# begin asyncio only` to `# end asyncio only` are left out.
"""

import argparse
import difflib
import re
import subprocess
import sys
from pathlib import Path

CLIENT = Path(__file__).resolve().parent.parent / "kvstore" / "client"
BY_HAND = ("channel", "runtime")

# Applied in order, to code and docstrings alike.
SUBSTITUTIONS = (
    (r"(?s) *# begin asyncio only\n.*?# end asyncio only\n", ""),
    (r"\ban `async with`", "a `with`"),
    (r"\basync (def|for|with)\b", r"\1"),
    (r"\bawait ", ""),
    (r"\b__a(enter|exit|iter|next)__\b", r"__\1__"),
    (r"\ba(iter|next|close|closing)\b", r"\1"),
    (r"\basynccontextmanager\b", "contextmanager"),
    (r"\benter_async_context\b", "enter_context"),
    (r"\bpush_async_callback\b", "callback"),
    (r"\bpush_async_exit\b", "push"),
    (r"\b(Stop|Abstract)Async", r"\1"),
    (r"\bAwaitable\[((?:[^][]|\[(?:[^][]|\[[^][]*\])*\])*)\]", r"\1"),
    (r"\b([Aa])n (`?)Async(?=[^AEIOUa-z])", r"\1 \2"),
    (r"(?<![A-Za-z0-9])Async(?=[A-Z])", ""),
    (r"\basync_", "sync_"),
    (r"\basyncio client\b", "blocking client"),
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
    for source in sorted(CLIENT.parent.rglob("async_*.py")):
        if source.parent == CLIENT and source.stem.removeprefix("async_") in BY_HAND:
            continue
        target = source.with_name(source.name.removeprefix("a"))
        expected = generate(source, target)
        actual = target.read_text(encoding="utf-8") if target.exists() else ""
        if actual == expected:
            continue
        if not is_check:
            target.write_text(expected, encoding="utf-8")
        else:
            is_stale = True
            old, new = actual.splitlines(keepends=True), expected.splitlines(keepends=True)
            sys.stdout.writelines(difflib.unified_diff(old, new, target.name, "generated"))
    if is_stale:
        print("the blocking client is out of date: edit the async_ modules and run `make generate`")
    return int(is_stale)


if __name__ == "__main__":
    sys.exit(main())
