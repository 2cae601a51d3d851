"""`@simulated`: searches for a plan that makes a test fail, shrinks it, and reports it.

The first run has no faults. It shows which requests the workers send and which lease TTLs they use,
and Hypothesis draws the triggers and durations of faults from those.
"""

import functools
import inspect
import os
import shlex
import tempfile
import time
import traceback
from collections.abc import Awaitable, Callable, Sequence
from itertools import zip_longest
from typing import TYPE_CHECKING, Any, overload

from kvstore.simulation import timeline
from kvstore.simulation.errors import NotSimulated, SimulationFailed
from kvstore.simulation.faults import Fault, Plan, PlannedFault
from kvstore.simulation.injector import Trigger
from kvstore.simulation.world import TIME_LIMIT_S, Run, simulate

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

Test = Callable[..., Awaitable[None]]

REPLAY_VARIABLE = "KVSTORE_REPLAY"
SEEDS_VARIABLE = "KVSTORE_SEEDS"
_SEED_MAX = 2**20 - 1
_DELAYS_S = (0.0, 0.0, 0.0, 0.02, 0.3, 2.0)
_DURATIONS_S = (0.0, 0.1, 1.0, 4.0, 12.0)
"""The longest exceeds the client's default timeout."""
_SHRINK_S = 20.0
_POLISH_S = 2.0
"""The real time for shrinking, and for simplifying a plan that has only one fault left."""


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
        if not inspect.iscoroutinefunction(test) or "world" not in signature.parameters:
            raise TypeError(f"@simulated needs `async def {test.__name__}(world, ...)`")
        outer = signature.replace(
            parameters=[each for each in signature.parameters.values() if each.name != "world"]
        )

        @functools.wraps(test)
        def run_test(*args: Any, **kwargs: Any) -> None:
            __tracebackhide__ = True
            arguments = outer.bind(*args, **kwargs).arguments
            run = functools.partial(
                simulate,
                lambda world: test(world=world, **arguments),
                members=members,
                time_limit=time_limit,
            )
            if replayed := os.environ.get(REPLAY_VARIABLE):
                _raise_if_failed(run(replayed, detect_real_clocks=True), run)
                return
            for plan in pinned:
                _raise_if_failed(run(plan), run)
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


def _run_calmly(run: Callable[..., Run], *, needs_requests: bool) -> Run:
    """Run without faults, and check that the test can be simulated at all."""
    __tracebackhide__ = True
    calm = run(0, detect_real_clocks=True)
    _raise_if_failed(calm, run)
    _check_replay(calm, run(0))
    if needs_requests and not calm.triggers:
        raise SimulationFailed(
            "no worker sent a request, so no fault could be injected. Pass the code under test to"
            " world.run() or world.start(); the test's own requests suffer no faults"
        )
    return calm


def plans(
    calm: Run, faults: Fault = Fault.ALL, max_faults: int = 5, time_limit: float = TIME_LIMIT_S
) -> "SearchStrategy[Plan]":
    """Return a Hypothesis strategy for the plans of a test, given its run without faults."""
    try:
        from hypothesis import strategies as st  # noqa: PLC0415  # an optional dependency
    except ImportError as missing:
        missing.add_note("@simulated needs Hypothesis: pip install 'kvstore-raft[test]'")
        raise
    seeds = st.integers(0, _SEED_MAX)
    faults &= calm.kinds
    if not faults:
        return st.builds(Plan, seeds)
    # Long enough for each lease to expire, unless such faults alone would use up the time limit.
    expiries = {1.5 * ttl_s + 2 for ttl_s in calm.lease_ttls_s}
    affordable = {each for each in expiries if each * max_faults <= time_limit / 2}
    durations = sorted({*_DURATIONS_S, *affordable})
    writes = [trigger for trigger in calm.triggers if trigger.is_write]
    triggers = sorted(calm.triggers + writes, key=lambda each: (each.request, each.worker))
    # Faults of members are mostly hidden by the client, so those that the user sees get more runs.
    kinds = [kind for kind in faults for _ in range(1 if kind in Fault.MEMBERS else 2)]
    fault = st.builds(
        _planned,
        st.sampled_from(kinds),
        st.sampled_from(triggers),
        st.sampled_from(_DELAYS_S),
        st.sampled_from([*durations, durations[-1]]),
        st.booleans(),
    )
    return st.builds(Plan, seeds, st.lists(fault, min_size=1, max_size=max_faults).map(tuple))


def _planned(
    kind: Fault,
    trigger: Trigger,
    delay_s: float,
    duration_s: float,
    hits_leader: bool,  # noqa: FBT001  # called by Hypothesis
) -> PlannedFault:
    return PlannedFault(
        kind,
        trigger.worker,
        trigger.request,
        0.0 if kind in Fault.REQUESTS else delay_s,
        0.0 if kind is Fault.EXPIRE_LEASE else duration_s,
        hits_leader=hits_leader and kind in Fault.MEMBERS,
    )


def _search(
    run: Callable[..., Run], strategy: "SearchStrategy[Plan]", seeds: int, name: str
) -> Run | None:
    """Return the failed run with the fewest faults, or None if all runs pass."""
    import hypothesis  # noqa: PLC0415  # an optional dependency

    fails: dict[Plan, bool] = {}
    failures: list[Run] = []
    deadline = float("inf")

    def is_failing(plan: Plan) -> bool:
        nonlocal deadline
        if plan not in fails and time.monotonic() < deadline:
            result = run(plan)
            # Shrinking must not drift to another bug.
            fails[plan] = result.error is not None and (
                not failures or _origin(result.error) == _origin(failures[0].error)
            )
            if fails[plan]:
                failures.append(result)
                budget_s = _SHRINK_S if len(result.plan.faults) > 1 else _POLISH_S
                deadline = min(deadline, time.monotonic() + budget_s)
                _drop_faults(result.plan, is_failing)
        return fails.get(plan, False)

    if seeds:
        phases = (hypothesis.Phase.reuse, hypothesis.Phase.generate, hypothesis.Phase.shrink)
        settings = hypothesis.settings(max_examples=seeds, deadline=None, phases=phases)
        try:
            hypothesis.find(strategy, is_failing, settings=settings, database_key=name.encode())
        except hypothesis.errors.NoSuchExample:
            return None
    return min(reversed(failures), key=lambda each: len(each.plan.faults), default=None)


def _drop_faults(plan: Plan, is_failing: Callable[[Plan], bool]) -> None:
    """Try each plan with one fault less. Hypothesis would get there too, but after many runs."""
    for index in reversed(range(len(plan.faults))):
        if is_failing(Plan(plan.seed, plan.faults[:index] + plan.faults[index + 1 :])):
            return


def _origin(error: BaseException | None) -> object:
    assert error is not None
    frames = traceback.extract_tb(error.__traceback__)[-1:]
    return type(error), [(frame.filename, frame.lineno) for frame in frames]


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
    # pytest.skip() and pytest.xfail() raise these, and pytest need not be installed.
    if isinstance(error, NotSimulated) or type(error).__name__ in {"Skipped", "XFailed"}:
        raise error
    _check_replay(result, run(result.plan, detect_real_clocks=True))
    raise SimulationFailed(_report(result)) from error


def _report(result: Run) -> str:
    faults = [entry for entry in result.timeline if entry.is_fault]
    with tempfile.NamedTemporaryFile(
        "w", encoding="utf-8", prefix="kvstore-timeline-", suffix=".txt", delete=False
    ) as file:
        file.writelines(f"{entry}\n" for entry in result.timeline)
    test = os.environ.get("PYTEST_CURRENT_TEST", "").rpartition(" ")[0]
    command = f"pytest {shlex.quote(test)}" if test else "<your command>"
    count = {0: "no fault", 1: "1 fault"}.get(len(faults), f"{len(faults)} faults")
    summary = "".join(traceback.format_exception_only(result.error)).rstrip()
    return "\n".join(
        [
            summary,
            "",
            f"It fails with {count}{':' if faults else '.'}",
            *map(str, faults),
            "",
            "Replay it with:",
            f"  {REPLAY_VARIABLE}='{result.plan}' {command}",
            f"or keep it as a regression test with @simulated(replay='{result.plan}').",
            "",
            f"Timeline, in virtual seconds (in full: {file.name}):",
            timeline.excerpt(result.timeline),
        ]
    )
