"""`@simulated`: searches for a plan that makes a test fail, shrinks it, and reports it.

The first run has no faults. It shows which requests the workers send and which lease TTLs they use,
and the triggers and durations of faults are drawn from those.
"""

import functools
import inspect
import os
import sys
import zlib
from collections.abc import Awaitable, Callable, Sequence
from random import Random
from typing import Any, overload

from kvstore.simulation.campaign import Campaign
from kvstore.simulation.faults import Fault, Plan
from kvstore.simulation.shrinking import shrink
from kvstore.simulation.verdicts import REPLAY_VARIABLE, raise_if_failed, replay_plan, run_calmly
from kvstore.simulation.world import TIME_LIMIT_S, Run, World, simulate

Test = Callable[..., Awaitable[None] | None]

SEEDS_VARIABLE = "KVSTORE_SEEDS"
SEARCH_VARIABLE = "KVSTORE_SEARCH"
_SHRINKING_CPU_S = 10.0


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
    max_duration: float | None = None,
) -> Callable[..., Any]:
    """Turn `async def test(world, ...)` into a test that runs in many simulated worlds.

    Other parameters, such as pytest's fixtures, are passed on; all runs share their values.

    Args:
        test: the function, if the decorator is used without arguments.
        members: the size of the cluster.
        seeds: the least number of runs. If they are cheap, there are up to four times as many.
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
    _check_options(seeds, faults, max_faults, max_duration)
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
                replay_plan(Plan.parse(replayed), run, detect_real_clocks=True)
                return
            for plan in pinned:
                replay_plan(plan, run, detect_real_clocks=False)
            calm = run_calmly(run, needs_requests=bool(faults))
            name = f"{test.__module__}.{test.__qualname__}"
            campaign = Campaign(faults, max_faults, max_duration)
            raise_if_failed(_search(campaign, run, calm, _seeds(seeds), name), run)

        run_test.__signature__ = outer  # type: ignore[attr-defined]
        return run_test

    return decorate if test is None else decorate(test)


def _check_options(seeds: int, faults: Fault, max_faults: int, max_duration: float | None) -> None:
    if not isinstance(faults, Fault):
        raise TypeError("faults is a set such as Fault.REQUESTS | Fault.PAUSE_WORKER")
    if seeds < 0 or max_faults < 1:
        raise ValueError("seeds must not be negative, and max_faults must be at least 1")
    if max_duration is not None and not max_duration > 0:
        raise ValueError(f"max_duration is a positive number of seconds, not {max_duration}")


def _seeds(default: int) -> int:
    text = os.environ.get(SEEDS_VARIABLE) or str(default)
    if not text.isdecimal():
        raise ValueError(f"{SEEDS_VARIABLE} is a number of runs, not {text!r}")
    return int(text)


def _search(
    campaign: Campaign, run: Callable[..., Run], calm: Run, seeds: int, name: str
) -> Run | None:
    """Return a failed run, shrunk, or None if all runs pass."""
    if not seeds:
        return None
    try:
        import hypothesis  # noqa: PLC0415  # an optional dependency
    except ImportError as missing:
        missing.add_note("@simulated needs Hypothesis: pip install 'kvstore-raft[test]'")
        raise
    database, key = hypothesis.settings().database, f"{name}/plans".encode()
    for saved in sorted(database.fetch(key)) if database else ():
        plan = Plan.parse(saved.decode())
        if campaign.allows(plan) and (result := campaign.judged(run, plan)).error is not None:
            return result
        database.delete(key, saved)  # type: ignore[union-attr]
    number = _search_number()
    if (failed := campaign.search(run, calm, seeds, Random(number))) is None:
        summary = f"{name} passed with {SEARCH_VARIABLE}={number}: {campaign.coverage}"
        sys.stderr.write(f"simulated: {summary}\n")
        return None
    failed = shrink(failed, run, _SHRINKING_CPU_S)
    if database:
        database.save(key, str(failed.plan).encode())
    return failed


def _search_number() -> int:
    """Return the seed of a whole search. It follows Hypothesis' seed and `derandomize`."""
    import hypothesis  # noqa: PLC0415  # an optional dependency

    if text := os.environ.get(SEARCH_VARIABLE):
        if not text.isdecimal():
            raise ValueError(f"{SEARCH_VARIABLE} is the number that a search printed, not {text!r}")
        return int(text)
    phases = [hypothesis.Phase.generate]
    settings = hypothesis.settings(max_examples=100, database=None, deadline=None, phases=phases)
    drawn = hypothesis.find(
        hypothesis.strategies.binary(min_size=8, max_size=8), all, settings=settings
    )
    return zlib.crc32(drawn)
