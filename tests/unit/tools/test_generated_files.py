"""A reader, and git, can tell the generated files from the others."""

import re
import subprocess

import pytest

from tests.support.readme import ROOT
from tools.generate_sync_client import BY_HAND, CLIENT

_NOTICE = re.compile(rb"Generated .*by tools/\w+\.py.*; do not edit\.")


def tracked(pathspec):
    names = subprocess.check_output(["git", "ls-files", "-z", pathspec], cwd=ROOT, text=True)
    return {ROOT / name for name in names.split("\0") if (ROOT / name).is_file()}


def has_notice(path):
    with path.open("rb") as file:
        return _NOTICE.search(file.readline()) is not None


@pytest.mark.needs("git")
def test_gitattributes_lists_exactly_the_files_whose_first_line_says_generated():
    listed = tracked(":(attr:linguist-generated)")

    assert CLIENT / "sync_client.py" in listed
    assert set(filter(has_notice, tracked("."))) == listed


@pytest.mark.parametrize("name", BY_HAND)
def test_a_blocking_module_that_is_written_by_hand_says_so(name):
    assert "Not generated" in (CLIENT / f"sync_{name}.py").read_text()
