"""`@simulated`: searches for a plan that makes a test fail, shrinks it, and reports it."""

import copy
import functools
import inspect
import os
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from numbers import Real
from random import Random
from typing import Any, Protocol, TypeVar, overload

from kvstore.simulation import coverage, hypothesis_hooks
from kvstore.simulation.campaign import Campaign
from kvstore.simulation.examples import ExampleSearch
from kvstore.simulation.faults import SIMULATED, Fault, Plan
from kvstore.simulation.recorded import replay_variants
from kvstore.simulation.shrinking import shrink
from kvstore.simulation.verdicts import REPLAY_VARIABLE, raise_if_failed, replay_plan, run_calmly
from kvstore.simulation.world import TIME_LIMIT_S, Run, World, simulate

Test = Callable[..., Awaitable[None] | None]
Machine = TypeVar("Machine", bound=type)

SEEDS_VARIABLE = "KVSTORE_SEEDS"
SEARCH_VARIABLE = "KVSTORE_SEARCH"
_SHRINKING_CPU_S = 10.0


class Decorator(Protocol):
    """What `simulated` returns if it is given only options."""

    @overload
    def __call__(self, test: Machine, /) -> Machine: ...
    @overload
    def __call__(self, test: Test, /) -> Callable[..., None]: ...


@overload
def simulated(test: Machine, /) -> Machine: ...
@overload
def simulated(test: Test, /) -> Callable[..., None]: ...
@overload
def simulated(
    *,
    members: int = ...,
    seeds: int = ...,
    faults: Fault = ...,
    max_faults: int = ...,
    time_limit: float = ...,
    replay: str | Sequence[str] = ...,
    max_duration: float | None = ...,
) -> Decorator: ...
def simulated(  # noqa: PLR0913  # keyword-only options
    test: Any = None,
    /,
    *,
    members: int = 3,
    seeds: int = 100,
    faults: Fault = Fault.ALL,
    max_faults: int = 5,
    time_limit: float = TIME_LIMIT_S,
    replay: str | Sequence[str] = (),
    max_duration: float | None = None,
) -> Any:
    """Turn `def test(world, ...)`, async or not, into a test that runs in many simulated worlds.

    Other parameters, such as pytest's fixtures, are passed on; all runs share their values.
    Hypothesis' `@given` may come before or after it. On a `RuleBasedStateMachine`, it gives each
    instance a `world`, and adds faults as a rule.

    Args:
        test: the function or class, if the decorator is used without arguments.
        members: the size of the cluster.
        seeds: the minimum number of runs. If they are cheap, there are up to five times as many.
            KVSTORE_SEEDS overrides it.
        faults: the kinds of faults to draw from.
        max_faults: the most faults in one run.
        time_limit: the virtual seconds after which a run fails, not counting its faults.
        replay: plans from earlier failures, which run first. If KVSTORE_REPLAY is set, only its
            plan runs.
        max_duration: the most virtual seconds that a fault lasts.

    Raises:
        SimulationFailed: from the test, if a run fails.
        NotSimulated: from the test, if it uses real I/O or its runs differ for another reason.
    """
    if not isinstance(faults, Fault):
        raise TypeError("faults is a set such as Fault.REQUESTS | Fault.PAUSE_WORKER")
    if faults and not faults & SIMULATED:
        raise ValueError(f"{faults} is not simulated. Use it in a chaos run, on real members")
    _check_types(int, "a whole number", members=members, seeds=seeds, max_faults=max_faults)
    _check_types(Real, "a number of seconds", time_limit=time_limit, max_duration=max_duration or 0)
    _check_types(Iterable, "the text of a plan, such as '7 lose_response@1.3'", replay=replay)
    if seeds < 0 or max_faults < 1:
        raise ValueError("seeds must not be negative, and max_faults must be at least 1")
    if max_duration is not None and not max_duration > 0:
        raise ValueError(f"max_duration is a positive number of seconds, not {max_duration}")
    pinned = [Plan.parse(text) for text in ([replay] if isinstance(replay, str) else replay)]
    if ~SIMULATED in faults:  # a complement such as ~Fault.KILL_WORKER does not ask for it by name
        faults &= ~Fault.DROP_CONNECTIONS
    campaign = functools.partial(Campaign, faults & SIMULATED, max_faults, max_duration)
    options = _Options(members, seeds, time_limit, pinned, campaign)

    def decorate(test: Any) -> Any:
        if inspect.isclass(test):
            return _machine(test, options)
        if hasattr(getattr(test, "hypothesis", None), "inner_test"):
            return _around_given(test, options)
        return _function(test, options)

    return decorate if test is None else decorate(test)


def _check_types(expected: type, meaning: str, **options: object) -> None:
    for name, value in options.items():
        if not isinstance(value, expected):
            raise TypeError(f"{name} is {meaning}, not {value!r}")


@dataclass(frozen=True, slots=True)
class _Options:
    members: int
    seeds: int
    time_limit: float
    pinned: list[Plan]
    campaign: Callable[[], Campaign]


def _machine(machine: type, options: _Options) -> type:
    hypothesis_hooks.module()
    from kvstore.simulation.machines import simulated_machine  # noqa: PLC0415  # needs Hypothesis

    if options.pinned:
        raise TypeError("a state machine has no plan to replay: keep the steps that it printed")
    return simulated_machine(machine, options.campaign(), options.members, options.time_limit)


def _around_given(test: Any, options: _Options) -> Callable[..., None]:
    """Move the simulation inside of `@given`, which thus gets a placeholder for the world."""
    signature = _without_world(test)
    inner = _function(test.hypothesis.inner_test, options)

    @functools.wraps(test.hypothesis.inner_test)
    def example(*args: Any, **kwargs: Any) -> None:
        __tracebackhide__ = True
        arguments = inspect.signature(example).bind(*args, **kwargs).arguments
        inner(**{name: value for name, value in arguments.items() if name != "world"})

    test.hypothesis.inner_test = example

    @functools.wraps(test)
    def run_test(*args: Any, **kwargs: Any) -> None:
        __tracebackhide__ = True
        # Decorators such as @settings and @example have left their attributes on this wrapper.
        vars(test).update({key: v for key, v in vars(run_test).items() if "hypothesis" in key})
        hypothesis_hooks.make_patient(test)
        test(**signature.bind(*args, **kwargs).arguments, world=None)

    run_test.__signature__ = signature  # type: ignore[attr-defined]
    return run_test


def _function(test: Test, options: _Options) -> Callable[..., None]:
    signature = _without_world(test)
    position = list(inspect.signature(test).parameters).index("world")
    name = f"{test.__module__}.{test.__qualname__}"
    examples: ExampleSearch | None = None

    @functools.wraps(test)
    def run_test(*args: Any, **kwargs: Any) -> None:
        __tracebackhide__ = True
        nonlocal examples
        is_example = hypothesis_hooks.is_in_example()
        function = _as_example(test, [*args, *kwargs.values()]) if is_example else test

        def call(world: World) -> Awaitable[None] | None:
            # Not bound to the signature: a decorator such as mock.patch adds arguments.
            if len(args) > position:
                return function(*args[:position], world, *args[position:], **kwargs)
            return function(*args, world=world, **kwargs)

        run = functools.partial(
            simulate, call, members=options.members, time_limit=options.time_limit
        )
        seeds = _number(SEEDS_VARIABLE, "a number of runs", lambda: options.seeds)
        replayed = os.environ.get(REPLAY_VARIABLE)
        for plan in [Plan.parse(replayed)] if replayed else options.pinned:
            replay_plan(plan, run, detect_real_clocks=bool(replayed), warns=not is_example)
            if not is_example:
                replay_variants(plan, run, options.campaign(), fails=seeds > 0)
        if replayed:
            return
        if not is_example:
            _search(name, options.campaign(), run, seeds)
            return
        current = os.environ.get("PYTEST_CURRENT_TEST")
        if examples is None or examples.is_over or examples.pytest_name != current:
            examples = ExampleSearch(name, options.campaign(), _search_number(lambda: 0))
        examples.check(repr((args, kwargs)), run, seeds)

    run_test.__signature__ = signature  # type: ignore[attr-defined]
    hypothesis_hooks.make_patient(run_test)  # in case @given comes next
    return run_test


def _without_world(test: Test) -> inspect.Signature:
    signature = inspect.signature(test)
    if "world" not in signature.parameters:
        raise TypeError(f"@simulated needs `def {test.__name__}(world, ...)` or `async def`")
    others = [each for each in signature.parameters.values() if each.name != "world"]
    return signature.replace(parameters=others)


def _as_example(test: Test, arguments: list[object]) -> Test:
    """Return a test that can run many times with the data of one example."""
    hypothesis = hypothesis_hooks.module()
    if hypothesis.settings().deadline is not None:
        raise hypothesis.errors.InvalidArgument(
            "a simulated example takes many runs: add deadline=None to its @settings"
        )
    if any(isinstance(each, hypothesis.strategies.DataObject) for each in arguments):
        raise hypothesis.errors.InvalidArgument(
            "st.data() would draw anew in each run of a simulated example. Pass the strategies to"
            " @given, or put @simulated on a RuleBasedStateMachine"
        )

    def with_copies(*args: Any, **kwargs: Any) -> Awaitable[None] | None:
        return test(*args, **{name: _copied(value) for name, value in kwargs.items()})

    return hypothesis_hooks.in_this_example(with_copies)


def _copied(value: Any) -> Any:
    """Copy nested containers, which a run may change, but not what they hold, such as fixtures."""
    if type(value) in {list, tuple}:
        return type(value)(map(_copied, value))
    if type(value) is dict:
        return {key: _copied(item) for key, item in value.items()}
    return copy.copy(value) if type(value) in {set, bytearray} else value


def _search(name: str, campaign: Campaign, run: Callable[..., Run], seeds: int) -> None:
    __tracebackhide__ = True
    calm = run_calmly(run, needs_requests=bool(campaign.faults))
    if not seeds:
        return
    campaign.coverage.shared_state = calm.shared_state
    saved = hypothesis_hooks.SavedPlans(name)
    for plan in filter(campaign.allows, saved):
        raise_if_failed(campaign.judged(run, plan), run)
    number = _search_number(hypothesis_hooks.random_number)
    if (failed := campaign.search(run, calm, seeds, Random(number))) is None:
        saved.replace(None)
        coverage.announce(f"{name} passed with {SEARCH_VARIABLE}={number}", campaign.coverage)
        coverage.flush()
        return
    failed = shrink(failed, run, _SHRINKING_CPU_S)
    saved.replace(failed.plan)
    raise_if_failed(failed, run)


def _search_number(default: Callable[[], int]) -> int:
    return _number(SEARCH_VARIABLE, "the number that a search printed", default)


def _number(variable: str, meaning: str, default: Callable[[], int]) -> int:
    if not (text := os.environ.get(variable)):
        return default()
    if not text.isdecimal():
        raise ValueError(f"{variable} is {meaning}, not {text!r}")
    return int(text)
