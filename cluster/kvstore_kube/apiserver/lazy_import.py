"""Lazy imports of libraries that only some requests need, to shorten the server's startup.

if TYPE_CHECKING:
    import yaml
else:
    yaml = LazyModule("yaml")
"""

from importlib import import_module


class LazyModule:
    """Imports a module when it is first used."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __getattr__(self, attribute: str) -> object:
        """Import the module, and cache the attribute."""
        found = vars(self)[attribute] = getattr(import_module(self._name), attribute)
        return found
