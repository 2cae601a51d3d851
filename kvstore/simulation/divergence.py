"""Guesses why two runs of one plan differ."""

import re
import sys
from collections.abc import Callable, Iterator
from types import ModuleType

from kvstore.simulation.shared_state import summary
from kvstore.simulation.world import Run

_TOOLS = frozenset({"kvstore", "kvstore_kube", "_pytest", "hypothesis", "time_machine", "google"})
_ADDRESS = re.compile(r"0x[0-9a-f]{8,}")
_NAMES_MAX = 3


def likely_cause(first: Run, second: Run, line: str, run_again: Callable[[], Run]) -> str:
    """Return a sentence with the cause and a remedy. `line` is the first one that differs."""
    if _ADDRESS.search(line):
        return "The likely cause is an object's address, from repr() or id(). Use a name instead"
    before = dict(_globals())
    third = run_again()
    changed = [name for name, value in _globals() if before.get(name, value) != value]
    if changed:
        return (
            f"The likely cause is state that outlives a run: each one changes"
            f" {', '.join(changed[:_NAMES_MAX])}. Create it inside the test, or reset it there"
        )
    if third.digest == second.digest != first.digest:
        return (
            "Later runs agree, so the likely cause is state that the first one leaves behind, such"
            " as a cache or a client that is created on first use. Reset it at the test's start"
        )
    return (
        "The likely cause is a fixture or a closure that each run changes, the order of a set of"
        " objects, which are hashed by their addresses, or an RNG of a C library"
    )


def _globals() -> Iterator[tuple[str, object]]:
    """Yield a summary of each global and class attribute; the user's come before libraries'."""
    modules = [
        (name, module)
        for name, module in sorted(sys.modules.items())
        if type(module) is ModuleType
        and name.partition(".")[0] not in _TOOLS | sys.stdlib_module_names
    ]
    modules.sort(key=lambda item: "-packages" in str(vars(item[1]).get("__file__")))
    for name, module in modules:
        for attribute, value in list(vars(module).items()):
            if issubclass(type(value), type) and value.__module__ == name:
                for field, held in list(vars(value).items()):
                    yield f"{name}.{attribute}.{field}", summary(held)
            elif not attribute.startswith("__"):
                yield f"{name}.{attribute}", summary(value)
