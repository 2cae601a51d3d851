"""The messages by which docs/guides/troubleshooting.md is indexed are those of the source."""

import re

import pytest

from tests.support.readme import ROOT

PACKAGES = ("backend", "base", "cli", "member", "server", "transport")
_FIRST_CELL = re.compile(r"^\| (?!message )(.+?) \|", re.MULTILINE)
_COMMENT_OR_DOCSTRING = re.compile(r'# [^\n]*|""".*?"""', re.DOTALL)
_CONTINUED_LITERAL = re.compile(r'"\n +f?"')
_PLACEHOLDER = re.compile(r"\{[^{}\n]*\}")


def as_printed(source: str) -> str:
    """Return the code with each message on one line, and `...` for the values in it."""
    code = _COMMENT_OR_DOCSTRING.sub("", source)
    return _PLACEHOLDER.sub("...", _CONTINUED_LITERAL.sub("", code))


def test_each_row_quotes_messages_that_a_member_prints() -> None:
    files = (path for name in PACKAGES for path in (ROOT / "kvstore" / name).rglob("*.py"))
    code = "".join(as_printed(path.read_text()) for path in files)
    cells = _FIRST_CELL.findall((ROOT / "docs/guides/troubleshooting.md").read_text())
    messages = [message for cell in cells for message in cell.strip("`").split("`, `")]

    assert messages
    assert [message for message in messages if message not in code] == []


@pytest.mark.parametrize("source", ["stop()  # disk full", '"""Stop.\n\nIf disk full.\n"""'])
def test_a_comment_or_docstring_does_not_count_as_a_message(source: str) -> None:
    assert "disk full" not in as_printed(source)
