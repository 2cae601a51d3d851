"""Everything that the simulation asks of Hypothesis, apart from state machines.

Hypothesis is optional, so it is imported on first use.
"""

import contextlib
import importlib
import inspect
import sys
import zlib
from collections.abc import Callable, Iterator
from typing import Any

from kvstore.simulation.faults import Plan

_SETTINGS = "_hypothesis_internal_use_settings"


def module(name: str = "") -> Any:
    """Return Hypothesis, or one of its modules."""
    try:
        return importlib.import_module(f"hypothesis.{name}" if name else "hypothesis")
    except ImportError as missing:
        missing.add_note("@simulated needs Hypothesis: pip install 'kvstore-raft[test]'")
        raise


def is_in_example() -> bool:
    """Whether `@given` or a state machine is calling."""
    return "hypothesis" in sys.modules and bool(module().currently_in_test_context())


def is_final() -> bool:
    """Whether this example is the one that Hypothesis reports."""
    return not is_in_example() or bool(module("control").current_build_context().is_final)


def random_number() -> int:
    """Return a number that follows Hypothesis' seed and `derandomize`."""
    hypothesis = module()
    phases = [hypothesis.Phase.generate]
    settings = hypothesis.settings(max_examples=100, database=None, deadline=None, phases=phases)
    some_bytes = module("strategies").binary(min_size=8, max_size=8)
    return zlib.crc32(hypothesis.find(some_bytes, all, settings=settings))


def patient(settings: Any) -> Any:
    """Return settings for slow examples: no deadline, and no hundreds of runs to explain one."""
    hypothesis = module()
    phases = [phase for phase in settings.phases if phase is not hypothesis.Phase.explain]
    return hypothesis.settings(settings, deadline=None, phases=phases)


def make_patient(test: Callable[..., object]) -> None:
    """Adjust the settings of a test. Unlike `@settings`, this can be done more than once."""
    if "hypothesis" in sys.modules:
        setattr(test, _SETTINGS, patient(getattr(test, _SETTINGS, None) or module().settings()))


def in_this_example(function: Callable[..., Any]) -> Callable[..., Any]:
    """Let `function` call `assume` and `note` from any thread of a simulation."""
    variable = module("control")._current_build_context  # noqa: SLF001  # it is thread-local
    example = variable.value

    async def wait(awaitable: Any) -> Any:
        with variable.with_value(example):
            return await awaitable

    def call(*args: Any, **kwargs: Any) -> Any:
        with variable.with_value(example):
            result = function(*args, **kwargs)
        return wait(result) if inspect.iscoroutine(result) else result

    return call


@contextlib.contextmanager
def untraced() -> Iterator[None]:
    """Suspend the tracer with which Hypothesis explains failures: it slows down every run."""
    tracer = sys.gettrace()
    if not str(getattr(tracer, "__module__", "")).startswith("hypothesis."):
        yield
        return
    sys.settrace(None)
    try:
        yield
    finally:
        sys.settrace(tracer)


def is_control_flow(error: BaseException | None) -> bool:
    """Whether Hypothesis raised this to discard an example, or to complain about its use."""
    return type(error).__module__.startswith("hypothesis.")


class SavedPlans:
    """The plans with which a test has failed before, in Hypothesis' example database."""

    def __init__(self, test_name: str) -> None:
        self._database = module().settings().database
        self._key = f"{test_name}/plans".encode()

    def __iter__(self) -> Iterator[Plan]:
        for saved in sorted(self._database.fetch(self._key)) if self._database else ():
            with contextlib.suppress(ValueError):  # of another version, so it is of no use
                yield Plan.parse(saved.decode())

    def replace(self, plan: Plan | None) -> None:
        """Keep only this plan, or none."""
        if self._database:
            for saved in list(self._database.fetch(self._key)):
                self._database.delete(self._key, saved)
            if plan is not None:
                self._database.save(self._key, str(plan).encode())
