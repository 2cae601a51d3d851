"""Compiled modules behave like their sources."""

import ast
import sys
import tomllib

import pytest

from tools.compile_modules import ROOT, SETTINGS, sources

EAGER = frozenset(
    {"all", "any", "dict", "extend", "frozenset", "join", "list", "max", "min", "next", "set"}
    | {"sorted", "sum", "tuple", "update"}
)
"""Functions that consume their argument immediately, or that mypyc turns into a loop."""


def lazy_generator_lines(source: str) -> list[int]:
    """Return the lines of generator expressions that are not the direct argument of `EAGER`."""
    nodes = list(ast.walk(ast.parse(source)))
    consumed = {
        node.args[0]
        for node in nodes
        if isinstance(node, ast.Call)
        and node.args
        and ast.unparse(node.func).rpartition(".")[2] in EAGER
    }
    return [n.lineno for n in nodes if isinstance(n, ast.GeneratorExp) and n not in consumed]


def test_no_compiled_module_relies_on_a_lazy_generator_expression() -> None:
    found = [
        f"{path}:{line}"
        for path in sources()
        for line in lazy_generator_lines((ROOT / path).read_text())
    ]
    assert not found, "mypyc builds a list of all items here: write a function with `yield`"


@pytest.mark.slow
def test_a_build_can_resolve_every_package_that_the_compiled_modules_reach() -> None:
    """A wheel's build has only some packages, and without one it would be left uncompiled."""
    graph = pytest.importorskip("grimp").build_graph(
        "kvstore", include_external_packages=True, cache_dir=None
    )
    modules = [path.removesuffix(".py").replace("/", ".") for path in sources()]
    reached = set().union(*map(graph.find_upstream_modules, modules))
    external = {name.partition(".")[0] for name in reached} - {"kvstore", *sys.stdlib_module_names}
    skipped = tomllib.loads(SETTINGS.read_text())["tool"]["mypy"]["overrides"][-1]["module"]
    stubbed = {path.stem for path in (ROOT / "typings").iterdir()}
    installed = {"google", "google_crc32c", "lmdb"}  # by the dependency group `compiler`
    assert external <= installed | stubbed | {name.removesuffix(".*") for name in skipped}


@pytest.mark.parametrize(
    ("source", "is_lazy"),
    [
        ("def f(): return (x for x in xs)", True),
        ("found = (x for x in xs)", True),
        ("islice((x for x in xs), 3)", True),
        ("any(x for x in xs)", False),
        ("b''.join(x for x in xs)", False),
    ],
)
def test_lazy_generator_expressions_are_distinguished_from_consumed_ones(
    source: str, is_lazy: bool
) -> None:
    assert bool(lazy_generator_lines(source)) == is_lazy
