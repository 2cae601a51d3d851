"""The list of the benchmark's programs."""

import importlib
import pkgutil
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from tests.simulation.bugs import held_out, known, tuning, unseen

PARTS = {"open": (known, tuning), "held-out": (held_out,), "unseen": (unseen,)}


@dataclass(frozen=True)
class Program:
    name: str
    scenario: Callable[..., Awaitable[None]]
    symptom: str
    plan: str
    is_blocking: bool
    part: str


def _programs(package, part):
    for found in pkgutil.iter_modules(package.__path__):
        module = importlib.import_module(f"{package.__name__}.{found.name}")
        yield Program(
            found.name,
            module.scenario,
            module.SYMPTOM,
            module.PLAN,
            module.IS_BLOCKING,
            part,
        )


PROGRAMS = {
    program.name: program
    for part, packages in PARTS.items()
    for package in packages
    for program in _programs(package, part)
}
