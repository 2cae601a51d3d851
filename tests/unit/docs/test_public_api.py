"""docs/reference/api.md lists all that the manual and the examples use."""

import re
import tomllib

import pytest

from tests.compatibility.surface import MESSAGES, MODULES, listed, python_names
from tests.support.readme import ROOT

USERS_FILES = sorted(
    path
    for pattern in ("README.md", "cluster/README.md", "docs/**/*.md", "examples/**/*.[mp][dy]")
    for path in ROOT.glob(pattern)
)
_OURS = r"kvstore(?:_kube|_bench)?\b[\w.]*"


def imports(text):
    """Return the dotted names that a page or a program imports from our packages."""
    modules = set(re.findall(rf"(?:^[ >]*|[`\"']|; )import ({_OURS})", text, re.MULTILINE))
    return modules | {
        f"{module}.{name.split()[0]}"
        for module, names in re.findall(rf"from ({_OURS}) import (\([^)]*\)|[\w, *]+)", text)
        for name in re.sub(r"[()]|#.*", "", names).split(",")
        if name.strip()
    }


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("import kvstore.raft as raft", {"kvstore.raft"}),
        (">>> from kvstore import raft, wal as log", {"kvstore.raft", "kvstore.wal"}),
        ("from kvstore.a import (\n  B,  # b, c\n  C,\n)", {"kvstore.a.B", "kvstore.a.C"}),
        ("import kvstorectl\nfrom flask import Flask", set()),
    ],
)
def test_every_form_of_import_is_found(text, expected):
    assert imports(text) == expected


@pytest.mark.slow
def test_the_manual_and_the_examples_import_only_what_is_listed():
    public = {*MODULES, *MESSAGES, *dict(python_names())}

    unlisted = {str(path): imports(path.read_text()) - public for path in USERS_FILES}

    assert {path: names for path, names in unlisted.items() if names} == {}


def test_the_whole_client_api_is_listed_with_its_stubs():
    for proto in (ROOT / "proto" / "etcd_api").glob("*.proto"):
        services = re.findall(r"^service (\w+)", proto.read_text(), re.MULTILINE)
        stubs = MESSAGES[f"kvstore.wire.pb.{proto.stem}_pb2"]

        assert set(stubs) == {f"{service}Stub" for service in services}


def test_every_installed_command_is_listed():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]

    assert project["scripts"].keys() <= listed("Commands").keys()
