"""A reader can tell which packages are internal, and what each of them is part of."""

import ast
import re

import kvstore
from tests.compatibility.surface import MESSAGES, MODULES
from tests.support.readme import ROOT

INTERNAL = "Internal: not part of the public API."
PARTLY_INTERNAL = "Internal, except for what docs/reference/api.md lists."
ROOTS = (ROOT / "kvstore", ROOT / "cluster" / "kvstore_kube")
BENCHMARK = ROOT / "bench" / "src" / "kvstore_bench"


def subpackages(directory):
    return sorted(path.parent for path in directory.glob("*/__init__.py"))


def expected_notices(directory, name):
    """Yield packages with the line that each needs. An internal one speaks for those inside it."""
    if name in MODULES or directory in ROOTS:
        yield directory, None
        for inner in subpackages(directory):
            yield from expected_notices(inner, f"{name}.{inner.name}")
    elif any(path.startswith(f"{name}.") for path in (*MODULES, *MESSAGES)):
        yield directory, PARTLY_INTERNAL
    else:
        yield directory, INTERNAL


def notice(directory):
    docstring = ast.get_docstring(ast.parse((directory / "__init__.py").read_text())) or ""
    return next(filter({INTERNAL, PARTLY_INTERNAL}.__contains__, docstring.splitlines()), None)


def test_the_packages_that_are_not_public_say_so():
    expected = {
        directory: line
        for root in (*ROOTS, BENCHMARK)
        for directory, line in expected_notices(root, root.name)
    }

    assert {directory: notice(directory) for directory in expected} == expected


def test_the_architecture_and_the_docstring_put_each_package_into_the_same_group():
    page = (ROOT / "ARCHITECTURE.md").read_text()
    rows = re.findall(r"^\| (library|tools|server) \|([^|]*)\|", page, re.MULTILINE)
    items = re.findall(r"\*\*(\w+):\*\*([^.]*)", kvstore.__doc__)
    in_page, in_docstring = (
        sorted((name, group.lower()) for group, text in groups for name in text.split("`")[1::2])
        for groups in (rows, items)
    )

    assert in_page == in_docstring
    assert [name for name, _ in in_page] == [path.name for path in subpackages(ROOT / "kvstore")]
