"""Turns runs into a test's outcome: a failure with its report, a refusal, or a warning."""

import os
import shlex
import sys
import traceback
import warnings
from collections.abc import Callable
from itertools import zip_longest

from kvstore.simulation import hypothesis_hooks, log_records, shared_state
from kvstore.simulation.divergence import likely_cause
from kvstore.simulation.errors import NotSimulated, SimulationFailed
from kvstore.simulation.explanation import explained
from kvstore.simulation.faults import Fault, Plan
from kvstore.simulation.world import Run

REPLAY_VARIABLE = "KVSTORE_REPLAY"
_REPLAY_HINT = (
    "If it failed with the same code, the likely cause is the order of a set of strings, which"
    " differs between processes: set PYTHONHASHSEED=1 for both the search and the replay."
)
_HASH_HINT = (
    "If the code or a library iterates over a set of strings, another process needs the same hash"
    " seed: search again with PYTHONHASHSEED=1."
)
_CLOCK_HINT = "If it is the test that compares the workers' times, let it use world.now."


def replay_plan(
    plan: Plan, run: Callable[..., Run], *, detect_real_clocks: bool, warns: bool
) -> None:
    """Run a recorded plan. With `warns`, say if it no longer fits the test."""
    __tracebackhide__ = True
    result = run(plan, detect_real_clocks=detect_real_clocks)
    raise_if_failed(result, run)
    missed = [str(fault) for fault in plan.faults if fault not in result.plan.faults]
    if missed and warns:
        warnings.warn(
            f"the plan '{plan}' passed, but {' and '.join(missed)} did not occur: the worker sent"
            " fewer requests, or the run ended first. Update the plan or remove it",
            stacklevel=1,
        )
    if os.environ.get(REPLAY_VARIABLE):
        sys.stderr.write(f"simulated: the plan '{plan}' passed. {_REPLAY_HINT}\n")


def run_calmly(run: Callable[..., Run], *, needs_requests: bool) -> Run:
    """Run without faults, and check that the test can be simulated at all."""
    __tracebackhide__ = True
    calm = run(0, detect_real_clocks=True)
    raise_if_failed(calm, run)
    check_replay(calm, run(0), run)
    is_calm = not any(entry.is_fault for entry in calm.timeline)
    if crashes := [cause for cause in calm.restarts if cause != "status 0" and is_calm]:
        warnings.warn(
            f"a worker was restarted after {crashes[0]}, even without faults, so the test"
            " may check nothing. To see the cause, start it without restart=",
            stacklevel=1,
        )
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


def check_replay(first: Run, second: Run, run: Callable[..., Run]) -> None:
    __tracebackhide__ = True
    if isinstance(second.error, NotSimulated):
        raise second.error
    if first.digest == second.digest and type(first.error) is type(second.error):
        return
    pairs = zip_longest(first.timeline, second.timeline, fillvalue="(nothing more)")
    ends = (f"ends with {first.error!r}", f"ends with {second.error!r}")
    line, replayed = next((pair for pair in pairs if pair[0] != pair[1]), ends)
    raise NotSimulated(
        f"two runs of the plan '{first.plan}' differ:\n  first:  {line}\n  second: {replayed}\n"
        + likely_cause(first, second, str(line), lambda: run(first.plan))
    ) from first.error or second.error


def raise_if_failed(result: Run, run: Callable[..., Run]) -> None:
    """Report a failure, after checking that it replays."""
    __tracebackhide__ = True
    if result.error is None:
        return
    raise_if_no_verdict(result)
    again = run(result.plan, detect_real_clocks=True)
    check_replay(result, again, run)
    test = os.environ.get("PYTEST_CURRENT_TEST", "").rpartition(" ")[0]
    command = f"pytest {shlex.quote(test)}" if test else "<your command>"
    if (hash_seed := os.environ.get("PYTHONHASHSEED", "")).isdecimal():
        command = f"PYTHONHASHSEED={hash_seed} {command}"
    replay = [
        "Replay it with:",
        f"  {REPLAY_VARIABLE}='{result.plan}' {command}",
        f"or keep it as a regression test with @simulated(replay='{result.plan}').",
    ]
    if hypothesis_hooks.is_in_example():
        replay.append("The plan fits the example that Hypothesis prints: add that with @example.")
    if not hash_seed.isdecimal():
        replay.append(_HASH_HINT)
    replay += (f"\nState {line}" for line in shared_state.described(again.shared_state))
    raise SimulationFailed(_report(result, replay), result.plan) from result.error


def raise_if_no_verdict(result: Run) -> None:
    """Pass on an error that says nothing about the code under test."""
    __tracebackhide__ = True
    # Skipping a test and pytest.xfail() raise these, and pytest need not be installed.
    is_skip = type(result.error).__name__ in {"Skipped", "SkipTest", "XFailed"}
    if result.error is not None and (
        is_skip
        or isinstance(result.error, NotSimulated)
        or hypothesis_hooks.is_control_flow(result.error)
    ):
        raise result.error


def report_steps(result: Run) -> str:
    """Return the report of a state machine's failure."""
    return _report(result, ["The steps that Hypothesis prints replay it, as the body of a test."])


def _report(result: Run, replay: list[str]) -> str:
    faults = [entry for entry in result.timeline if entry.is_fault]
    count = {0: "no fault", 1: "1 fault"}.get(len(faults), f"{len(faults)} faults")
    steps_clocks = any(fault.kind in Fault.CLOCKS for fault in result.plan.faults)
    return explained(
        log_records.merged(result.timeline, result.logs),
        [
            "".join(traceback.format_exception_only(result.error)).rstrip(),
            "",
            f"It fails with {count}{':' if faults else '.'}",
            *map(str, faults),
            *([_CLOCK_HINT] if steps_clocks else []),
            "",
            *replay,
        ],
    )
