"""The list of the benchmark's programs."""

import importlib
import pkgutil
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from tests.simulation.bugs import held_out, known, tuning


@dataclass(frozen=True)
class Program:
    name: str
    scenario: Callable[..., Awaitable[None]]
    symptom: str
    plan: str
    is_blocking: bool
    is_held_out: bool


def _programs(package):
    for found in pkgutil.iter_modules(package.__path__):
        module = importlib.import_module(f"{package.__name__}.{found.name}")
        yield Program(
            found.name,
            module.scenario,
            module.SYMPTOM,
            module.PLAN,
            module.IS_BLOCKING,
            is_held_out=package is held_out,
        )


PROGRAMS = {
    program.name: program for package in (known, tuning, held_out) for program in _programs(package)
}
