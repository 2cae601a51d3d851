"""Check that the Python examples of the client's guides pass `mypy --strict`, as user code should.

Each page is checked as one program. `make check` runs this after mypy, whose cache it shares.
"""

import re
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PAGES = ("python", "coordination", "shared_state")
_BLOCK = re.compile(r"^```python\n(.*?)^```$", re.MULTILINE | re.DOTALL)


def program_of(page: str) -> str:
    """Return the examples of a page, each at the line numbers that it has there."""
    program = ""
    for block in _BLOCK.finditer(page):
        program += "\n" * (page.count("\n", 0, block.start(1)) - program.count("\n")) + block[1]
    assert program, "the page has no examples"
    return program


def main() -> int:
    with tempfile.TemporaryDirectory() as directory:
        programs = {Path(directory, f"guide_{name}.py"): f"docs/guides/{name}.md" for name in PAGES}
        for program, page in programs.items():
            program.write_text(program_of((ROOT / page).read_text(encoding="utf-8")), "utf-8")
        command = [sys.executable, "-m", "mypy", "--strict", *map(str, programs)]
        checked = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if checked.returncode:
        print(re.sub(r"\S*guide_(\w+)\.py", r"docs/guides/\1.md", checked.stdout), end="")
    return checked.returncode


if __name__ == "__main__":
    sys.exit(main())
