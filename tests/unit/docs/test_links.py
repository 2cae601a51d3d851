"""Everything that the documentation links to or names exists."""

import re
from pathlib import Path

import pytest

from tests.mutants.run import mutants
from tests.support.readme import ROOT
from tests.unit.docs.known_tests import known_tests

DOCUMENTS = sorted(
    path
    for pattern in ("*.md", "*/README.md", "docs/**/*.md")
    for path in ROOT.glob(pattern)
    if not path.parent.name.startswith(".")
)
_PATH = re.compile(r"`((?:kvstore|cluster|proto|tests|tools|docs|bench)/[\w./-]*)`")
_GATEWAY_ROUTES = {
    "cluster/member/",
    "kvstore/clients",
    "kvstore/limit/",
    "kvstore/replica/",
    "kvstore/times",
    "kvstore/authors",
    "kvstore/usage",
    "kvstore/version/",
}
_LINK = re.compile(r"\]\(([^)#:]*)(?:#([^)]*))?\)")
_RULE = re.compile(r"^\| [A-Z]\d+ \| .* \| (.*) \|$", re.MULTILINE)
_CODE = re.compile(r"`([^`]+)`")

each_document = pytest.mark.parametrize(
    "document", DOCUMENTS, ids=lambda path: str(path.relative_to(ROOT))
)


def anchors(document: Path) -> set[str]:
    titles = re.findall(r"^#+ (.*)$", document.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in titles}


@each_document
def test_links_and_their_anchors_resolve(document):
    broken = []
    for path, anchor in _LINK.findall(document.read_text()):
        target = document.parent / path if path else document
        if not target.exists() or (anchor and anchor not in anchors(target)):
            broken.append(f"{path}#{anchor}")
    assert broken == []


@each_document
def test_named_paths_tests_and_make_targets_exist(document):
    text = document.read_text()
    targets = re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE)

    assert {path for path in _PATH.findall(text) if not (ROOT / path).exists()} <= _GATEWAY_ROUTES
    assert set(re.findall(r"`(test_\w+)`", text)) <= known_tests()
    assert set(re.findall(r"`make ([a-z-]+)", text)) <= set(targets)


def test_each_safety_rule_links_to_its_code_and_to_tested_mutants():
    rules = _RULE.findall((ROOT / "docs/internals/safety_rules.md").read_text())
    by_name = {mutant.name: mutant for mutant in mutants()}
    missing, linked = [], set()
    for cell in rules:
        names = set(_CODE.findall(cell))
        files = {name for name in names if name.endswith(".py")}
        its_mutants = names - files
        missing += [file for file in files if not (ROOT / "kvstore" / file).exists()]
        tests = [test for mutant in its_mutants for test in by_name[mutant].tests]
        assert tests, cell
        functions = {test.split("::")[-1].partition("[")[0] for test in tests if "::" in test}
        missing += functions - known_tests()
        linked.update(its_mutants)

    assert missing == []
    assert {name for name in by_name if name.startswith("rule_")} <= linked
