"""Finds and replaces the references to a real clock, lock or socket that predate a run.

They are in a module's globals, as after `from time import time`, in its classes, and in the
defaults of its functions and dataclasses. Each worker gets its own of a module's or class's lock,
unless only the tests' modules have it: there it guards a fake, which all workers share.
"""

import contextlib
import re
import sys
import threading
from collections.abc import Iterable, Iterator
from types import CellType, FunctionType, ModuleType
from typing import Any

from kvstore.simulation.fakes import locks

_Reference = tuple[Any, str, Any]
"""An owner, the name of its attribute, and the value that was found there."""

_SOURCES = frozenset({"_thread", "_queue", "_asyncio"})
"""These keep the originals, for the fakes and for the import system."""
_SHALLOW = (sys.stdlib_module_names - {"sched"}) | {"kvstore", "_pytest", "hypothesis"}
"""Only their globals are searched."""
_TEST_MODULE = re.compile(r"tests?|test_\w+|\w+_test|conftest")


class References:
    """Searches each module once, and replaces what it has found in each run."""

    def __init__(self, replacements: Iterable[tuple[object, object]]) -> None:
        self._pairs = list(replacements)
        # By identity, because time-machine changes the hash of a function that it redirects.
        self._fakes = {id(real): fake for real, fake in self._pairs}
        self._searched: set[str] = set()
        self._found: list[_Reference] = []
        self._outside_tests: set[int] = set()
        """The IDs of the values that were found in other modules than the tests'."""

    def replace(self, undo: contextlib.ExitStack) -> None:
        """Make the replacements, until `undo` is closed."""
        for name in sys.modules.keys() - self._searched:
            self._searched.add(name)
            if type(module := sys.modules[name]) is ModuleType and name not in _SOURCES:
                found = list(self._in_module(name, module))
                self._found += found
                if not any(map(_TEST_MODULE.fullmatch, name.split("."))):
                    self._outside_tests.update(id(value) for _, _, value in found)
        fakes = dict(self._fakes)
        for owner, attribute, value in self._found:
            if _get(owner, attribute) is value:  # or else the test has put a mock of its own there
                if type(value) in locks.REAL_TYPES and id(value) not in fakes:
                    wrap = locks.per_worker if id(value) in self._outside_tests else locks.shared
                    fakes[id(value)] = wrap(value)
                undo.callback(setattr, owner, attribute, value)
                setattr(owner, attribute, _replaced(owner, value, fakes))

    def _in_module(self, name: str, module: ModuleType) -> Iterator[_Reference]:
        package = name.partition(".")[0]
        for attribute, value in list(vars(module).items()):
            is_lock = type(value) in locks.REAL_TYPES and package not in sys.stdlib_module_names
            if is_lock or id(value) in self._fakes:
                yield module, attribute, value
            elif package in _SHALLOW:
                continue
            elif type(value) is FunctionType and value.__module__ == name:
                yield from self._in_function(value)
            elif issubclass(type(value), type) and vars(value).get("__module__") == name:
                yield from self._in_class(value)
            elif _is_singleton(value, module):
                yield from _locks_of(value)

    def _in_class(self, owner: type) -> Iterator[_Reference]:
        for attribute, value in list(vars(owner).items()):
            inner = value.__func__ if type(value) in {staticmethod, classmethod} else value
            if type(value) in locks.REAL_TYPES or id(inner) in self._fakes:
                yield owner, attribute, value
            elif type(inner) is FunctionType:
                yield from self._in_function(inner)
        if "__dataclass_fields__" in vars(owner):
            for cell in getattr(vars(owner).get("__init__"), "__closure__", None) or ():
                if id(_get(cell, "cell_contents")) in self._fakes:  # a `default_factory`
                    yield cell, "cell_contents", cell.cell_contents

    def _in_function(self, function: FunctionType) -> Iterator[_Reference]:
        if any(id(value) in self._fakes for value in function.__defaults__ or ()):
            yield function, "__defaults__", function.__defaults__
        if any(id(value) in self._fakes for value in (function.__kwdefaults__ or {}).values()):
            yield function, "__kwdefaults__", function.__kwdefaults__


class _Attributes:
    """Shares an instance's `__dict__`, so that one of a frozen class can be changed too."""


def _is_singleton(value: object, module: ModuleType) -> bool:
    """Whether this is an instance of a class of the module's own package, and not a library's."""
    package = str(type(value).__module__).partition(".")[0]
    is_library = "-packages" in str(vars(module).get("__file__"))
    is_instance = bool(type(value).__dictoffset__) and not issubclass(type(value), type)
    return package == module.__name__.partition(".")[0] and is_instance and not is_library


def _locks_of(instance: object) -> Iterator[_Reference]:
    owner = _Attributes()
    owner.__dict__ = held = object.__getattribute__(instance, "__dict__")
    if threading.Condition not in map(type, held.values()):  # which would keep the real lock
        yield from (
            (owner, key, each) for key, each in held.items() if type(each) in locks.REAL_TYPES
        )


def _get(owner: Any, attribute: str) -> object:
    if type(owner) is CellType:
        with contextlib.suppress(ValueError):  # it is empty
            return owner.cell_contents
        return None
    return getattr(owner, attribute) if type(owner) is FunctionType else vars(owner).get(attribute)


def _replaced(owner: object, value: Any, fakes: dict[int, Any]) -> object:
    if type(value) is tuple:
        return tuple(fakes.get(id(each), each) for each in value)
    if type(value) is dict:
        return {name: fakes.get(id(each), each) for name, each in value.items()}
    if type(value) in {staticmethod, classmethod}:
        return type(value)(fakes[id(value.__func__)])
    is_unbound = isinstance(owner, type) and type(value) is not FunctionType
    return staticmethod(fakes[id(value)]) if is_unbound else fakes[id(value)]
