"""`@simulated`: searches for a plan that makes a test fail, shrinks it, and reports it.

The first run has no faults. It shows which requests the workers send and which lease TTLs they use,
and the triggers and durations of faults are drawn from those.
"""

import functools
import inspect
import os
import shlex
import traceback
import warnings
from collections.abc import Awaitable, Callable, Sequence
from itertools import zip_longest
from typing import TYPE_CHECKING, Any, overload

from kvstore.simulation.errors import NotSimulated, SimulationFailed
from kvstore.simulation.explanation import explained
from kvstore.simulation.faults import Fault, Plan
from kvstore.simulation.planning import plans, shrink
from kvstore.simulation.world import TIME_LIMIT_S, Run, World, simulate

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

Test = Callable[..., Awaitable[None] | None]

REPLAY_VARIABLE = "KVSTORE_REPLAY"
SEEDS_VARIABLE = "KVSTORE_SEEDS"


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
) -> Callable[[Test], Callable[..., None]]: ...
def simulated(  # noqa: PLR0913  # keyword-only options
    test: Test | None = None,
    /,
    *,
    members: int = 3,
    seeds: int = 100,
    faults: Fault = Fault.ALL,
    max_faults: int = 5,
    time_limit: float = TIME_LIMIT_S,
    replay: str | Sequence[str] = (),
) -> Callable[..., Any]:
    """Turn `async def test(world, ...)` into a test that runs in many simulated worlds.

    Other parameters, such as pytest's fixtures, are passed on; all runs share their values.

    Args:
        test: the function, if the decorator is used without arguments.
        members: the size of the cluster.
        seeds: the number of runs with faults. KVSTORE_SEEDS overrides it.
        faults: the kinds of faults to draw from.
        max_faults: the most faults in one run.
        time_limit: the virtual seconds after which a run fails.
        replay: plans from earlier failures, which run first. If KVSTORE_REPLAY is set, only its
            plan runs.

    Raises:
        SimulationFailed: from the test, if a run fails.
        NotSimulated: from the test, if it uses real I/O or its runs differ for another reason.
    """
    if not isinstance(faults, Fault):
        raise TypeError("faults is a set such as Fault.REQUESTS | Fault.PAUSE_WORKER")
    if seeds < 0 or max_faults < 1:
        raise ValueError("seeds must not be negative, and max_faults must be at least 1")
    pinned = [Plan.parse(text) for text in ([replay] if isinstance(replay, str) else replay)]

    def decorate(test: Test) -> Callable[..., None]:
        signature = inspect.signature(test)
        if "world" not in signature.parameters:
            raise TypeError(f"@simulated needs `def {test.__name__}(world, ...)` or `async def`")
        position = list(signature.parameters).index("world")
        outer = signature.replace(
            parameters=[each for each in signature.parameters.values() if each.name != "world"]
        )

        @functools.wraps(test)
        def run_test(*args: Any, **kwargs: Any) -> None:
            __tracebackhide__ = True

            def call(world: World) -> Awaitable[None] | None:
                # Not bound to the signature: a decorator such as mock.patch adds arguments.
                if len(args) > position:
                    return test(*args[:position], world, *args[position:], **kwargs)
                return test(*args, world=world, **kwargs)

            run = functools.partial(simulate, call, members=members, time_limit=time_limit)
            if replayed := os.environ.get(REPLAY_VARIABLE):
                _replay(Plan.parse(replayed), run, detect_real_clocks=True)
                return
            for plan in pinned:
                _replay(plan, run, detect_real_clocks=False)
            calm = _run_calmly(run, needs_requests=bool(faults))
            name = f"{test.__module__}.{test.__qualname__}"
            strategy = plans(calm, faults, max_faults, time_limit)
            _raise_if_failed(_search(run, strategy, _seeds(seeds), name), run)

        run_test.__signature__ = outer  # type: ignore[attr-defined]
        return run_test

    return decorate if test is None else decorate(test)


def _seeds(default: int) -> int:
    text = os.environ.get(SEEDS_VARIABLE) or str(default)
    if not text.isdecimal():
        raise ValueError(f"{SEEDS_VARIABLE} is a number of runs, not {text!r}")
    return int(text)


def _replay(plan: Plan, run: Callable[..., Run], *, detect_real_clocks: bool) -> None:
    __tracebackhide__ = True
    result = run(plan, detect_real_clocks=detect_real_clocks)
    _raise_if_failed(result, run)
    if missed := [str(fault) for fault in plan.faults if fault not in result.plan.faults]:
        warnings.warn(
            f"the plan '{plan}' passed, but {' and '.join(missed)} did not occur: the worker sent"
            " fewer requests, or the run ended first. Update the plan or remove it",
            stacklevel=1,
        )


def _run_calmly(run: Callable[..., Run], *, needs_requests: bool) -> Run:
    """Run without faults, and check that the test can be simulated at all."""
    __tracebackhide__ = True
    calm = run(0, detect_real_clocks=True)
    _raise_if_failed(calm, run)
    _check_replay(calm, run(0))
    if needs_requests and not calm.triggers:
        raise SimulationFailed(
            "no worker sent a request, so no fault could be injected. Pass the code under test to"
            " world.run() or world.start(); the test's own requests suffer no faults",
            calm.plan,
        )
    if needs_requests:
        _check_progress(calm)
    return calm


def _check_progress(calm: Run) -> None:
    """Refuse a test that holds only because its workers achieve nothing."""
    __tracebackhide__ = True
    writes = [trigger for trigger in calm.triggers if trigger.is_write]
    if all(trigger.is_refused for trigger in calm.triggers):
        raise SimulationFailed(
            "every request of the workers was refused, even without faults, so the test checks"
            f" nothing. The first one:\n{calm.triggers[0].entry}",
            calm.plan,
        )
    if writes and all(trigger.is_refused for trigger in writes):
        warnings.warn(
            "every write of the workers was refused, even without faults, so the test may check"
            f" nothing. The first one:\n{writes[0].entry}",
            stacklevel=1,
        )


def _search(
    run: Callable[..., Run], strategy: "SearchStrategy[Plan]", seeds: int, name: str
) -> Run | None:
    """Return a failed run, shrunk, or None if all runs pass."""
    import hypothesis  # noqa: PLC0415  # an optional dependency

    failures: dict[Plan, Run] = {}

    def is_failing(plan: Plan) -> bool:
        if plan not in failures and (result := run(plan)).error is not None:
            failures[plan] = result
        return plan in failures

    if not seeds:
        return None
    phases = (hypothesis.Phase.reuse, hypothesis.Phase.generate)
    settings = hypothesis.settings(max_examples=seeds, deadline=None, phases=phases)
    try:
        found = hypothesis.find(strategy, is_failing, settings=settings, database_key=name.encode())
    except hypothesis.errors.NoSuchExample:
        return None
    return shrink(failures[found], run)


def _check_replay(first: Run, second: Run) -> None:
    __tracebackhide__ = True
    if isinstance(second.error, NotSimulated):
        raise second.error
    if first.digest == second.digest and type(first.error) is type(second.error):
        return
    pairs = zip_longest(first.timeline, second.timeline, fillvalue="(nothing more)")
    ends = (f"ends with {first.error!r}", f"ends with {second.error!r}")
    one, two = next(((one, two) for one, two in pairs if one != two), ends)
    raise NotSimulated(
        f"two runs of the plan '{first.plan}' differ:\n  first:  {one}\n  second: {two}\n"
        "Look for state that outlives a run, such as a global or a fixture that the test changes,"
        " and for the order of a set of objects, id() or an RNG of a C library"
    ) from first.error or second.error


def _raise_if_failed(result: Run | None, run: Callable[..., Run]) -> None:
    __tracebackhide__ = True
    if result is None or result.error is None:
        return
    error = result.error
    # Skipping a test and pytest.xfail() raise these, and pytest need not be installed.
    if isinstance(error, NotSimulated) or type(error).__name__ in {
        "Skipped",
        "SkipTest",
        "XFailed",
    }:
        raise error
    _check_replay(result, run(result.plan, detect_real_clocks=True))
    raise SimulationFailed(_report(result), result.plan) from error


def _report(result: Run) -> str:
    faults = [entry for entry in result.timeline if entry.is_fault]
    test = os.environ.get("PYTEST_CURRENT_TEST", "").rpartition(" ")[0]
    command = f"pytest {shlex.quote(test)}" if test else "<your command>"
    count = {0: "no fault", 1: "1 fault"}.get(len(faults), f"{len(faults)} faults")
    summary = "".join(traceback.format_exception_only(result.error)).rstrip()
    return explained(
        result.timeline,
        [
            summary,
            "",
            f"It fails with {count}{':' if faults else '.'}",
            *map(str, faults),
            "",
            "Replay it with:",
            f"  {REPLAY_VARIABLE}='{result.plan}' {command}",
            f"or keep it as a regression test with @simulated(replay='{result.plan}').",
        ],
    )
