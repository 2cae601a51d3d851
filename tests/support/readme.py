"""Extracts the code examples of README.md and other pages, current and released."""

import json
import lzma
import re
from pathlib import Path
from typing import Any, NamedTuple

import pytest

ROOT = Path(__file__).resolve().parents[2]
RELEASES = ROOT / "tests" / "compatibility" / "releases"
"""Each directory has the examples of one release; see tests/compatibility."""
_BLOCK = re.compile(r"^```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


class Block(NamedTuple):
    """One fenced block: its language and its lines."""

    language: str
    text: str


def blocks(document: Path = ROOT / "README.md") -> list[Block]:
    """Return the fenced blocks of a document."""
    return [Block(*match) for match in _BLOCK.findall(document.read_text())]


def editions(page: str) -> list[Any]:
    """Return a page's blocks as test parameters: the current ones, and released ones that differ.

    Code that follows a released page must keep working.
    """
    today = blocks(ROOT / page)
    found = [pytest.param(today, id="today")]
    for release in sorted(RELEASES.iterdir()):
        pages = json.loads(lzma.decompress((release / "examples.json.xz").read_bytes()))
        # Releases before 0.2.0 kept all pages directly in docs/.
        examples = pages.get(page) or pages.get(f"docs/{Path(page).name}", ())
        released = [Block(*block) for block in examples]
        if released and _code(released) != _code(today):
            found.append(pytest.param(released, id=release.name))
    return found


def _code(examples: list[Block]) -> list[Block]:
    return [block for block in examples if block.language in {"python", "sh", "console"}]
