"""Makes `import` put off running chosen modules until one of their attributes is read.

Unlike an import inside a function, this also reaches the imports of libraries. It affects the whole
process, so only an entry point may use it. `importlib.util.LazyLoader` does not serve: a second
`import` of a module makes it run, and on Python 3.11 it is not thread-safe.
"""

import sys
import threading
from collections.abc import Container, Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType


def defer(names: Container[str]) -> None:
    """Defer the modules with these names, which importers may only read from.

    Their side effects come late, and overwrite attributes that were assigned before. Packages,
    compiled modules and those that are already imported are not affected.
    """
    sys.meta_path.insert(0, _Finder(names))


class _Finder:
    def __init__(self, names: Container[str]) -> None:
        self._names = names

    def find_spec(
        self, name: str, path: Sequence[str] | None, _target: ModuleType | None = None
    ) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path) if name in self._names else None
        if not spec or type(spec.loader) is not SourceFileLoader or spec.loader.is_package(name):
            return None
        spec.loader = _Loader(name, spec.loader.path)
        return spec


class _Loader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        self._lock = threading.RLock()
        self._has_started = False
        module.__class__ = _Deferred

    def run(self, module: ModuleType) -> None:
        """Run the module once. Other threads wait, and after a failure the next use tries again."""
        with self._lock:
            if self._has_started:
                return
            self._has_started = True
            try:
                super().exec_module(module)
            except BaseException:
                self._has_started = False
                raise
            module.__class__ = ModuleType


class _Deferred(ModuleType):
    def __getattribute__(self, name: str) -> object:
        if name != "__spec__":  # which every `import` reads
            ModuleType.__getattribute__(self, "__loader__").run(self)
        return ModuleType.__getattribute__(self, name)
