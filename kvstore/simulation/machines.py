"""Runs a Hypothesis state machine in a simulated world.

Faults are one more rule of the machine. So Hypothesis shrinks data, operations and faults together,
and the program that it prints replays all three.
"""

import copy
import functools
import inspect
import sys
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from hypothesis import reject, stateful
from hypothesis import strategies as st

from kvstore.simulation import coverage, hypothesis_hooks
from kvstore.simulation.campaign import Campaign
from kvstore.simulation.dozing import DOZING_SEED_MIN
from kvstore.simulation.errors import SimulationFailed
from kvstore.simulation.fakes.threads import entered, here
from kvstore.simulation.faults import Fault, Plan, PlannedFault
from kvstore.simulation.stepping import Ended, SteppedWorld
from kvstore.simulation.verdicts import raise_if_no_verdict, report_steps
from kvstore.simulation.world import LATENCIES_S

_DURATIONS_S = (0.0, 0.02, 0.3, 2.0, 6.0, 12.0, 20.0, 40.0, 75.0, 150.0)
_DELAYS_S = (0.0, 0.0, 0.0, 0.02, 0.3, 3.0)
_REQUESTS = (1, 1, 1, 2, 2, 3, 4, 6, 10, 20)
_WORKERS = (0, 0, 0, 1, 2, 3)
_OFTEN = Fault.REQUESTS | Fault.WORKERS
_MARKS = stateful.Rule, stateful.Invariant


def simulated_machine(machine: type, campaign: Campaign, members: int, time_limit: float) -> type:
    """Return a subclass of a state machine, each instance of which has a world."""
    if not issubclass(machine, stateful.RuleBasedStateMachine):
        raise TypeError(
            f"@simulated takes a function or a RuleBasedStateMachine, not {machine.__name__}"
        )
    if taken := [name for name in ("schedule", "suffer") if hasattr(machine, name)]:
        raise TypeError(
            f"@simulated adds the rule {taken[0]}() to {machine.__name__}: rename yours"
        )
    name = f"{machine.__module__}.{machine.__qualname__}"

    def __init__(self: Any, *args: Any, **kwargs: Any) -> None:  # noqa: N807
        __tracebackhide__ = True
        self._driver = _Driver(name, campaign, members, time_limit)
        self.world = self._driver.stepped.world
        self._driver.inspect(functools.partial(machine.__init__, self, *args, **kwargs))

    def teardown(self: Any) -> None:
        __tracebackhide__ = True
        self._driver.finish(functools.partial(machine.teardown, self))

    @stateful.initialize(seed=st.integers(0, 999))
    def schedule(self: Any, seed: int) -> None:
        self._driver.reseed(seed)

    namespace = {
        **{
            key: _in_world(method)
            for key, method in inspect.getmembers(machine)
            if _marks_of(method)
        },
        **{each.__name__: each for each in (__init__, teardown, schedule)},
        **({"suffer": _fault_rule(campaign)} if campaign.faults else {}),
        **{key: getattr(machine, key) for key in ("__module__", "__qualname__", "__doc__")},
    }
    subclass: Any = type(machine)(machine.__name__, (machine,), namespace)  # type: ignore[misc]
    subclass.TestCase.settings = hypothesis_hooks.patient(machine.TestCase.settings)
    return subclass  # type: ignore[no-any-return]


def _fault_rule(campaign: Campaign) -> Callable[..., None]:
    kinds = [kind for kind in campaign.faults for _ in range(3 if kind in _OFTEN else 1)]
    longest_s = campaign.max_duration or _DURATIONS_S[-1]

    @stateful.precondition(lambda self: self._driver.can_suffer)
    @stateful.rule(
        fault=st.sampled_from(kinds),
        worker=st.sampled_from(_WORKERS),
        request=st.sampled_from(_REQUESTS),
        delay=st.sampled_from(_DELAYS_S),
        duration=st.sampled_from([s for s in _DURATIONS_S if s < longest_s] + [longest_s]),
    )
    def suffer(  # noqa: PLR0913
        self: Any, *, fault: Fault, worker: int, request: int, delay: float, duration: float
    ) -> None:
        self._driver.pending.append(PlannedFault(fault, worker, request, delay, duration))

    return suffer


def _marks_of(method: object) -> dict[str, Any]:
    """Return the attributes that make a function a rule or an invariant."""
    attributes = vars(method) if inspect.isfunction(method) else {}
    return {key: mark for key, mark in attributes.items() if isinstance(mark, _MARKS)}


def _in_world(method: Callable[..., Any]) -> Callable[..., Any]:
    [(key, mark)] = _marks_of(method).items()
    function = mark.function

    @functools.wraps(function)
    def step(self: Any, *args: Any, **kwargs: Any) -> Any:
        __tracebackhide__ = True
        if here.loop is not None:  # called by another rule
            return function(self, *args, **kwargs)
        kwargs = {name: _outside(value) for name, value in kwargs.items()}
        call = functools.partial(function, self, *args, **kwargs)
        if isinstance(mark, stateful.Invariant):
            return self._driver.inspect(call)
        return self._driver.act(call, function.__name__)

    own = copy.copy(mark)
    object.__setattr__(own, "function", step)
    setattr(step, key, own)
    return step


def _outside(value: object) -> object:
    return _Data(value) if isinstance(value, st.DataObject) else value


class _Data:
    """Draws for `st.data()` outside of the simulation, because Hypothesis times and caches."""

    def __init__(self, data: st.DataObject) -> None:
        self._data = data

    def draw(self, *args: Any, **kwargs: Any) -> Any:
        with entered(None):
            return self._data.draw(*args, **kwargs)


class _Driver:
    """The world of one example, and the faults that wait for its next rule."""

    def __init__(self, name: str, campaign: Campaign, members: int, time_limit: float) -> None:
        self.stepped = SteppedWorld(Plan(DOZING_SEED_MIN), members=members, time_limit=time_limit)
        self.pending: list[PlannedFault] = []
        """Their workers and requests are relative to the next rule."""
        self._planned = 0
        self._name = name
        self._campaign = campaign
        self._injector = self.stepped.world.injector

    @property
    def can_suffer(self) -> bool:
        return self._planned + len(self.pending) < self._campaign.max_faults

    def reseed(self, seed: int) -> None:
        """Draw other latencies from now on."""
        loop = self.stepped.world.loop
        loop.latency_s = LATENCIES_S[seed % len(LATENCIES_S)]
        loop.sim.rng.seed(seed)
        self.stepped.worker.process.rng.seed(f"{seed}/1")

    def inspect(self, function: Callable[[], Any]) -> Any:
        """Call a function as the test, whose requests trigger no faults."""
        __tracebackhide__ = True
        return self._step(function, in_worker=False)

    def act(self, rule: Callable[[], Any], name: str) -> Any:
        """Call a rule as the first worker, with the pending faults."""
        __tracebackhide__ = True
        for fault in filter(None, map(self._placed, self.pending)):
            self._injector.plan(fault)
            self._planned += 1
        self.pending.clear()
        self._injector.arm()
        self._injector.log(self.stepped.worker.name, f"{name}()")
        return self._step(rule, in_worker=True)

    def finish(self, teardown: Callable[[], Any]) -> None:
        """Heal, call the machine's own `teardown`, and end the run."""
        __tracebackhide__ = True
        if sys.exception() is not None or not self.stepped.is_running:
            self.stepped.close()
            return
        self.inspect(self.stepped.world.heal)
        self.inspect(teardown)
        self.stepped.close()
        self._raise_if_failed()
        assert self.stepped.run is not None
        if hypothesis_hooks.is_in_example():
            if all(trigger.is_refused for trigger in self.stepped.run.triggers):
                reject()  # it has checked nothing
            self._campaign.coverage.add(self.stepped.run)
            coverage.announce(f"{self._name} passed", self._campaign.coverage)

    def _placed(self, fault: PlannedFault) -> PlannedFault | None:
        workers = self._injector.workers
        numbers = [number for number, each in enumerate(workers, 1) if not each.is_done]
        if len(workers) > 1:  # then the next rule may start more
            numbers += [len(workers) + 1, len(workers) + 2]
        number = numbers[fault.worker % len(numbers)]
        if number == 1 and fault.kind is Fault.KILL_WORKER:
            return None  # the machine's state would die with it
        request = self._injector.requests_of(number) + fault.request
        delay_s = 0.0 if fault.kind in Fault.REQUESTS else fault.delay_s
        return replace(fault, worker=number, request=request, delay_s=delay_s)

    def _step(self, function: Callable[[], Any], *, in_worker: bool) -> Any:
        __tracebackhide__ = True
        try:
            return self.stepped.step(
                hypothesis_hooks.in_this_example(function), in_worker=in_worker
            )
        except Ended:
            pass  # raised below, without this as its context
        self._raise_if_failed()
        raise RuntimeError("the machine's world has ended: create another machine")

    def _raise_if_failed(self) -> None:
        __tracebackhide__ = True
        if (run := self.stepped.run) is None or run.error is None:
            return
        raise_if_no_verdict(run)
        self._campaign.coverage.has_failed = True
        text = report_steps(run) if hypothesis_hooks.is_final() else repr(run.error)
        raise SimulationFailed(text, run.plan) from run.error
