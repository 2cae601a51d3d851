"""Keeps the former name of `kvstore_kube` importable: `import cluster.testing` still works.

An installed package should not claim such a common name, so this package's parent directory is last
on `sys.path`: any other `cluster` takes precedence.

Each submodule is the same module object as in `kvstore_kube`, not a copy.
"""

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import find_spec
from pathlib import Path
from types import ModuleType

__path__ = [
    str(folder)
    for folder in (Path(entry, "cluster") for entry in sys.path)
    if folder.is_dir() and folder != Path(__file__).parent
]
"""The user's namespace packages called `cluster`, which this package would otherwise shadow."""


class _FormerNames(MetaPathFinder):
    """Resolves `cluster.x` to `kvstore_kube.x`, unless the user's own `cluster` has an `x`."""

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        del target
        if not name.startswith("cluster."):
            return None
        parent = sys.modules[name.rpartition(".")[0]]
        is_ours = parent.__name__.startswith("kvstore_kube")
        if not is_ours and (parent.__name__ != "cluster" or PathFinder.find_spec(name, path)):
            return None
        present = f"kvstore_kube.{name.removeprefix('cluster.')}"
        return ModuleSpec(name, _Present(present)) if find_spec(present) else None


class _Present(Loader):
    """Loads a module under its current name."""

    def __init__(self, name: str) -> None:
        self._module = import_module(name)
        self._spec = self._module.__spec__

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        del spec
        return self._module

    def exec_module(self, module: ModuleType) -> None:
        module.__spec__ = self._spec  # the import system has just overwritten it


sys.meta_path.insert(0, _FormerNames())
