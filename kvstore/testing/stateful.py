"""Property tests of a whole store: Hypothesis generates client actions, the checker verifies them.

    class Registers(ConsistencyTest):
        @rule(worker=st.sampled_from(["ann", "bob"]), value=st.integers())
        def write(self, worker, value):
            self.begin(worker, lambda client: client.put("x", str(value)))

    def test_registers(session_cluster_of_3):
        run_consistency_test(Registers, session_cluster_of_3)

Each worker is a thread with its own client, so the operations of different workers overlap. The
history is checked at the end of each example. A violation fails the test with the checker's report
and the paths of the history and its timeline; so does an assertion of the test's own. A test in
which no call succeeds also fails.

Real processes are not deterministic, so Hypothesis cannot shrink an example. Instead, the report
shows a minimal failing part of the history. With `kvstore.simulation.SimulatedMembers` as the
target, the same test shrinks and replays.
"""

import asyncio
import inspect
import math
import sys
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from concurrent.futures import Future
from contextlib import closing
from functools import wraps
from typing import Any, ClassVar, TypeVar

from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st
from hypothesis.control import current_build_context
from hypothesis.errors import HypothesisException
from hypothesis.stateful import RuleBasedStateMachine, run_state_machine_as_test

from kvstore.base.errors import RpcError
from kvstore.check import CHECKS, Model, Report, Verdict
from kvstore.client import ClaimLost, LockLost, Timing, Tls, WaitTimeout
from kvstore.testing.cluster import Cluster
from kvstore.testing.recording import AsyncRecordingClient, RecordingClient
from kvstore.testing.session import NotConsistent, NotDecided, NothingJudged, Session, Target, keep
from kvstore.testing.simulated_target import SimulatedTarget
from kvstore.testing.workers import Workers

__all__ = [
    "SETTINGS",
    "ConsistencyTest",
    "NotConsistent",
    "NotDecided",
    "NothingJudged",
    "Session",
    "Target",
    "run_consistency_test",
]

Result = TypeVar("Result")

SETTINGS = settings(
    max_examples=20,
    stateful_step_count=30,
    deadline=None,
    phases=(Phase.explicit, Phase.reuse, Phase.generate),
    suppress_health_check=(HealthCheck.too_slow, HealthCheck.data_too_large),
)
"""The default settings of `run_consistency_test`."""
_SEEDS = st.integers(0, 999_999)


class ConsistencyTest(RuleBasedStateMachine):
    """The base class; subclasses add rules for the workers' actions and for cluster faults.

    Rules, invariants and `teardown` may be `async def`. A `Cluster` is emptied before each example.
    On endpoints (`cluster` is None), other clients may be writing too, so keys should start with
    `self.prefix`, which is unique to each example.
    """

    timeout_s: ClassVar[float] = 3.0
    """The request timeout, after which an operation's outcome is unknown."""
    settle_timeout_s: ClassVar[float] = 300.0
    """How long `settle` waits before it reports the workers as stuck."""
    expected_errors: ClassVar[tuple[type[Exception], ...]] = (
        RpcError,
        LockLost,
        ClaimLost,
        WaitTimeout,
    )
    """What faults and other workers may cause. These end an action without failing the test."""
    models: ClassVar[Sequence[str]] = ()
    """The names of the checks to run, from `kvstore.check.CHECKS`; by default, all that apply."""
    has_outside_writer: ClassVar[bool | None] = None
    """Whether other clients than the workers' write under `prefix`. Then any change is excused.

    With None, a cluster has none. Endpoints may have one, unless they also change a secret key.
    """

    def __init__(self, session: Session) -> None:
        """Begin an example; `run_consistency_test` provides the session."""
        super().__init__()
        self._session = session
        self.cluster = session.cluster
        """The cluster, for injecting faults; None if the test runs against endpoints."""
        self.recorder = session.new_recorder()
        self.prefix = session.prefix
        options = {**session.client_options, "timing": Timing(timeout_s=self.timeout_s)}
        self.__workers = Workers(self.recorder, options)
        self.__loops: list[asyncio.AbstractEventLoop] = []
        self.__runner = asyncio.Runner(loop_factory=self.__new_loop)
        self.__to_await: list[Coroutine[Any, Any, object]] = []
        steps: list[Any] = [*self.rules, *self.invariants, *self._initialize_rules_to_run]
        for step in steps:
            if not hasattr(step.function, "is_step"):  # all examples share these objects
                object.__setattr__(step, "function", self.__step(step.function))
                conditions = tuple(map(self.__step, step.preconditions))
                object.__setattr__(step, "preconditions", conditions)

    # --- for rules

    def begin(self, worker: str, action: Callable[[RecordingClient], Result]) -> Future[Result]:
        """Queue an action for a worker, without waiting for it.

        The action may end with one of `expected_errors`; any other exception fails the test.
        """
        if inspect.iscoroutinefunction(action):
            raise TypeError("the action is an `async def`: use begin_async or do_async")
        return self.__workers.begin(_name_of(worker, action), action)

    def do(self, worker: str, action: Callable[[RecordingClient], Result]) -> Result | None:
        """Like `begin`, but wait for the result; return None after an expected error."""
        future = self.begin(worker, action)
        return None if isinstance(future.exception(), self.expected_errors) else future.result()

    def begin_async(
        self, worker: str, action: Callable[[AsyncRecordingClient], Awaitable[Result]]
    ) -> Future[Result]:
        """Like `begin`, for an action that takes an asyncio client. Any rule can call this.

        The asyncio actions of all workers run on one event loop, which is not that of the rules.
        """
        return self.__workers.begin_async(_name_of(worker, action), action)

    def do_async(
        self, worker: str, action: Callable[[AsyncRecordingClient], Awaitable[Result]]
    ) -> Coroutine[Any, Any, Result | None]:
        """Like `begin_async`, but await the result; return None after an expected error.

        A call that is never awaited fails the test.
        """

        async def do() -> Result | None:
            try:
                return await asyncio.wrap_future(self.begin_async(worker, action))
            except self.expected_errors:
                return None

        coroutine = do()
        self.__to_await.append(coroutine)
        return coroutine

    def settle(self) -> None:
        """Wait until all workers have finished their queued actions, and raise what one raised."""
        busy = self.__workers.wait(self.settle_timeout_s)
        for error in self.__workers.take_errors():
            if not isinstance(error, self.expected_errors):
                raise error
            self._session.last_error = str(error)
        if busy:
            raise AssertionError(
                f"stuck: {', '.join(busy)} did not finish within {self.settle_timeout_s} s. "
                "Give waits for locks, queues and watches a timeout, or raise `settle_timeout_s`."
            )

    # --- the end of an example

    def teardown(self) -> None:
        """Heal the cluster and `settle`. Override it, and call it first, to assert an end state.

        Workers can still be used afterwards. The history is checked when `teardown` has returned.
        """
        # Requests in flight meet the faults first, but a wait for a lock may need the healing.
        self.__workers.wait(2 * self.timeout_s)
        self.__heal()
        self.settle()

    def _abandon(self) -> None:
        """End the example without waiting for the workers, and without checking it."""
        with self._session.inside(), closing(self.__runner):
            self.__workers.close()

    def _close_loop(self) -> None:
        """Close the rules' loop, in case a failed simulation has left it open."""
        for loop in self.__loops:
            loop.close()

    def _end_example(self, failure: BaseException | None) -> tuple[BaseException | None, Report]:
        """Tear down and check the example; return the error that it fails with, and the report."""
        with closing(self.__workers), closing(self.__runner):
            try:
                teardown: Callable[[Any], object] = type(self).teardown
                ended = teardown(self)
                if inspect.iscoroutine(ended):
                    self.__runner.run(ended)
                ConsistencyTest.teardown(self)
            except _failures() as error:  # the caller raises it
                failure = failure or error
            self.__heal()
        forgotten = [c for c in self.__to_await if inspect.getcoroutinestate(c) == "CORO_CREATED"]
        for coroutine in forgotten:
            coroutine.close()
        if forgotten and failure is None:
            failure = RuntimeError(
                "do_async() was never awaited, so its action did not run. "
                "Add `await` in an `async def` rule, or use begin_async"
            )
        report, has_failed = self._session.check_example(self.recorder.history(), self.models)
        if report.verdict is Verdict.VIOLATED:
            violation = NotConsistent(report.text)
            violation.__context__ = failure
            return violation, report
        return failure or (NotDecided(report.text) if has_failed else None), report

    def __new_loop(self) -> asyncio.AbstractEventLoop:
        self.__loops.append(asyncio.new_event_loop())
        return self.__loops[-1]

    def __heal(self) -> None:
        if self.cluster is not None and self.cluster.is_faulty:
            self.cluster.heal()

    @staticmethod
    def __step(function: Callable[..., Any]) -> Callable[..., Any]:
        """Await what Hypothesis would not, and enter the simulation if there is one."""

        @wraps(function)
        def run(test: Any, /, **arguments: Any) -> Any:
            if not isinstance(test, ConsistencyTest):  # a mixin's rule may serve other machines
                return function(test, **arguments)
            with test._session.inside():  # noqa: SLF001  # the same class
                result = function(test, **arguments)
                is_async = inspect.iscoroutinefunction(function)
                return test.__runner.run(result) if is_async else result  # noqa: SLF001

        vars(run)["is_step"] = True
        return run


def _name_of(worker: object, action: object) -> str:
    if not callable(action):
        raise TypeError(f"pass a worker's name, then a function of its client, not {action!r}")
    return str(worker)


def _failures() -> tuple[type[BaseException], ...]:
    """Return the errors that fail a test. That of `pytest.fail` and `raises` is no `Exception`."""
    pytest = sys.modules.get("pytest")
    return (Exception,) if pytest is None else (Exception, pytest.fail.Exception)


def _validate(test: type[ConsistencyTest], target: object, model: object, tls: object) -> None:
    if not isinstance(target, Cluster | SimulatedTarget | str | Iterable):
        raise TypeError(
            f"the target is a Cluster or endpoints, not a {type(target).__name__}. "
            "For a simulation, pass SimulatedMembers(3)"
        )
    if isinstance(target, Cluster | SimulatedTarget) and tls is not None:
        raise ValueError("a Cluster has no TLS: pass the endpoints of members that have")
    if isinstance(model, type):
        raise TypeError(f"the model is an instance: pass {model.__name__}()")
    if not set(test.models) <= set(CHECKS):
        raise ValueError(f"models is a list of names from {sorted(CHECKS)}, not {test.models!r}")


class _Examples:
    """Creates the examples for Hypothesis, and remembers how they failed."""

    def __init__(self, test: type[ConsistencyTest], session: Session) -> None:
        self._test = test
        self._session = session
        self._first: tuple[BaseException, Report] | None = None
        self._latest: tuple[BaseException, Report] | None = None
        self._handled: BaseException | None = None
        """What the callers were handling when the example began."""

    def factory(self) -> Any:
        """Return `new` under the test's name, and with its `@seed` or `@reproduce_failure`."""

        def new() -> ConsistencyTest:
            return self.new()

        new.__name__ = self._test.__name__
        for name in ("_hypothesis_internal_use_seed", "_hypothesis_internal_use_reproduce_failure"):
            vars(new)[name] = getattr(self._test, name, None)
        return new

    def new(self) -> ConsistencyTest:
        self._handled = sys.exception()
        session = self._session
        if session.is_simulated:
            session.start_simulation(current_build_context().data.draw(_SEEDS))
        try:
            with session.inside():
                example = self._test(session)
        except BaseException:
            session.end_simulation()
            raise

        def teardown() -> None:
            try:
                self._end(example)
            finally:
                session.end_simulation()
                example._close_loop()  # noqa: SLF001

        vars(example)["teardown"] = teardown
        return example

    def _end(self, example: ConsistencyTest) -> None:
        if self._session.has_simulation_ended:
            return
        # Hypothesis calls `teardown` in a `finally`, so this is what a rule or an invariant raised.
        raised = sys.exception()
        if raised is self._handled or isinstance(raised, HypothesisException):
            raised = None
        if isinstance(raised, KeyboardInterrupt):
            example._abandon()  # noqa: SLF001
            return
        with self._session.inside():
            failure, report = example._end_example(  # noqa: SLF001
                raised if isinstance(raised, _failures()) else None
            )
        if failure is not None:
            self._latest = failure, report
            self._first = self._first or self._latest
        replays = self._session.is_simulated
        if not replays and self._first is not None and isinstance(self._first[0], NotConsistent):
            raise self._first[0]  # also in later examples, because Hypothesis reruns a failed one
        if failure is not None and failure is not raised:
            raise failure

    def explained(self, raised: BaseException) -> BaseException:
        """Return the error for the test to fail with, which names the history and the timeline."""
        if self._first is None or self._latest is None:
            return raised
        if self._session.is_simulated and self._latest[0] is not raised:
            return raised
        # A race rarely happens again, which Hypothesis reports as a flaky test.
        error, report = self._latest if self._latest[0] is raised else self._first
        paths = keep(report, self._session.name)
        if isinstance(error, NotConsistent | NotDecided):
            error.args = (f"{report.text}{paths}",)
        else:
            error.add_note(f"The checker's report on this example: {report.text}{paths}")
        return error


def _replaying(given: settings) -> settings:
    """Add shrinking, unless the test has chosen its phases, and the line that replays a failure."""
    phases = (*given.phases, Phase.shrink) if given.phases == SETTINGS.phases else given.phases
    return settings(given, phases=phases, print_blob=True, report_multiple_bugs=False)


def run_consistency_test(  # noqa: PLR0913  # keyword options
    test: type[ConsistencyTest],
    target: Target,
    *,
    settings: settings = SETTINGS,
    model: Model[Any] | None = None,
    tls: Tls | None = None,
    user: str | None = None,
    password: str = "",
    token: str | None = None,
) -> None:
    """Run a test on a cluster in exclusive use, on simulated members, or on any etcd's endpoints.

    `model` checks the operations that workers record with `client.call`. Workers connect with
    `tls`, `user`, `password` and `token` as a `Client` does. Without these, they authenticate as
    the `Cluster`'s user, if it has one.

    Raises:
        NotConsistent: an example's history violates a guarantee, or `model`.
        NotDecided: the checker could not decide.
        NothingJudged: no call of any example succeeded.
    """
    _validate(test, target, model, tls)
    given = {"tls": tls, "user": user, "password": password, "token": token}
    credentials = given if tls or user or token else None
    session = Session(
        target,
        test.__name__,
        credentials=credentials,
        model=model,
        has_outside_writer=test.has_outside_writer,
    )
    with closing(session):
        if session.is_simulated:
            settings = _replaying(settings)
        elif session.cluster is None:
            session.require_connection(test.timeout_s)
        examples = _Examples(test, session)
        try:
            # Hypothesis disables random rules in each example, so a few examples may all consist of
            # faults alone. That must not fail a correct test.
            for _ in range(math.ceil(SETTINGS.max_examples / settings.max_examples)):
                run_state_machine_as_test(examples.factory(), settings=settings)
                if session.has_evidence or session.has_only_errors:
                    break
        except _failures() as raised:
            failure = examples.explained(raised)
        else:
            session.require_evidence()
            return
    raise failure
