"""The world that a simulated test gets, and one run of a test in it."""

import asyncio
import inspect
import itertools
import math
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from random import Random
from types import FrameType
from typing import TYPE_CHECKING, Any, TypeVar

from kvstore.base.key_range import KeyRange
from kvstore.client import AsyncClient, Client, Event, Text, decoding, request_ids
from kvstore.client.keys import encoded
from kvstore.simulation import log_records, lost_traffic, timeline
from kvstore.simulation.blocking_methods import for_caller
from kvstore.simulation.errors import TimeLimitExceeded
from kvstore.simulation.fakes import patches
from kvstore.simulation.fakes.asyncio_library import close_inner_tasks
from kvstore.simulation.fakes.clock import clock_detector
from kvstore.simulation.fakes.loop import Process
from kvstore.simulation.fakes.simulator import START, Simulator
from kvstore.simulation.fakes.socket_loop import SocketLoop
from kvstore.simulation.fakes.sockets import NetworkLoop
from kvstore.simulation.fakes.threads import MAIN_THREAD, wait_for
from kvstore.simulation.faults import OF_A_WORKER, SIMULATED, Fault, Plan, PlannedFault
from kvstore.simulation.forking_clients import ForkingAsyncClient, ForkingClient
from kvstore.simulation.injector import Injector
from kvstore.simulation.isolation import isolated
from kvstore.simulation.shared_state import SharedState
from kvstore.simulation.task_failures import TaskFailures
from kvstore.simulation.triggers import Trigger
from kvstore.simulation.watchdog import thread_stacks
from kvstore.simulation.workers import Job, Restart, Worker
from kvstore.wire.pb import kv_pb2

Result = TypeVar("Result")

TIME_LIMIT_S = 600.0
LATENCIES_S = ((0.0001, 0.002), (0.0005, 0.01), (0.001, 0.04))
_ASYNC_METHODS = frozenset({"run", "heal", "use_request_ids"})
_EVENTS_PER_SWITCH = 4
"""What it costs to resume a thread."""
_LANDING_S = 0.2
"""Long enough for a request that was delayed until the end of the faults to be applied."""


class World:
    """A cluster, the workers that use it, and virtual time."""

    def __init__(self, loop: NetworkLoop, injector: Injector, seed: int) -> None:
        self.random = Random(f"{seed}/test")
        """An RNG for the test's own choices."""
        self.loop = loop
        self.injector = injector
        self._seed = seed
        self._clients = itertools.count()

    if not TYPE_CHECKING:  # or else a type checker would accept any attribute

        def __getattribute__(self, name: str) -> Any:
            """Make the async methods block in a plain function."""
            attribute = super().__getattribute__(name)
            return for_caller(attribute) if name in _ASYNC_METHODS else attribute

    @property
    def now(self) -> float:
        """The virtual seconds since the run began, as in the timeline."""
        return self.loop.time() - START

    def log(self, text: str) -> None:
        """Add a line to the timeline."""
        self.injector.log(self.loop.current_process.name, text)

    # --- clients

    @property
    def endpoints(self) -> tuple[str, ...]:
        """The members' client addresses, for code that creates its own client."""
        return self.injector.cluster.endpoints

    def client(self, **options: Any) -> AsyncClient:
        """Return a client of all members; `options` are those of `AsyncClient`.

        Successive clients prefer different members. A client need not be closed. Each worker that
        uses it gets connections of its own, as after a fork.
        """
        return ForkingAsyncClient(self.loop, **{"endpoints": self._next_endpoints(), **options})

    def blocking_client(self, **options: Any) -> Client:
        """Like `client`, but return a `Client`, for plain functions."""
        return ForkingClient(self.loop, **{"endpoints": self._next_endpoints(), **options})

    async def use_request_ids(self) -> None:
        """Let kvstore's clients resend writes, which are applied once, as on a real kvstore.

        By default a lost response is an unknown outcome, as on etcd. Call it before workers start.
        """
        await self.injector.cluster.raise_version()
        patches.apply([(request_ids, "are_used", lambda: True)], self.injector.cleanup)

    def _next_endpoints(self) -> tuple[str, ...]:
        first = next(self._clients) % len(self.endpoints)
        return self.endpoints[first:] + self.endpoints[:first]

    # --- workers

    def start(
        self, job: Job[Result], *, name: str | None = None, restart: Restart = False
    ) -> Worker[Result]:
        """Start a worker in the background. An exception in it fails the test.

        Args:
            job: a coroutine, or an async or plain function without arguments. After
                `Fault.KILL_WORKER`, a function is called again.
            name: its name in the timeline; by default w1, w2, ...
            restart: call the function again a second after it exits or raises, as a supervisor
                would. A failed assertion still fails the test. Pass a function of an exception
                to restart only after some.
        """
        _check_job(job)
        _check_restart(job, restart)
        if inspect.iscoroutine(job) and any(job is each.job for each in self.injector.workers):
            raise ValueError(
                f"the coroutine {job.__qualname__}() is already a worker's job, and can run only"
                " once. Call the function for each worker, or pass the function itself"
            )
        number = len(self.injector.workers) + 1
        worker = Worker(
            self.loop,
            job,
            name=name or f"w{number}",
            rng=Random(f"{self._seed}/{number}"),
            log=self.injector.log,
            restart=restart,
        )
        self.injector.add_worker(worker)
        return worker

    async def run(self, *jobs: Job[Result]) -> list[Result | None]:
        """Start a worker for each job, wait for all of them, and `heal`.

        Returns:
            The jobs' results; None for a coroutine that was killed.
        """
        workers = [self.start(job) for job in jobs]
        results = [await worker for worker in workers]
        await self.heal()
        return results

    def wait(self, awaitable: Awaitable[Result]) -> Result:
        """In a plain function, do what `await` does, such as waiting for a `Worker`."""
        return wait_for("world.wait()", lambda: awaitable)

    # --- faults

    async def heal(self) -> None:
        """End all faults, and wait until the cluster has recovered.

        No more faults occur until another worker is started. Then all workers trigger them again.
        """
        self.injector.heal()
        await self.injector.cluster.settle()
        await asyncio.sleep(_LANDING_S)

    def inject(
        self,
        fault: Fault,
        *,
        duration: float = 0.0,
        worker: Worker[Any] | None = None,
        member: int | None = None,
    ) -> None:
        """Begin a fault now, in addition to the planned ones.

        Args:
            fault: any one that is not among `Fault.REQUESTS`.
            duration: the virtual seconds until it ends, or by which a clock is stepped.
            worker: the worker that one of `Fault.WORKERS` or `Fault.WATCHES` hits.
            member: the member that one of `Fault.MEMBERS` hits, from 1; by default the leader.
        """
        machines = self.injector.cluster.machines
        if len(fault) != 1 or fault not in SIMULATED & ~Fault.REQUESTS:
            raise ValueError(f"inject one of Fault.WORKERS or Fault.CLUSTER, not {fault}")
        if fault not in self.injector.kinds:
            raise ValueError(f"{fault} needs an API server: see kvstore_kube.simulation")
        if fault in OF_A_WORKER | Fault.WATCHES and worker is None:
            raise ValueError(f"{fault} needs worker=, a result of world.start()")
        if member is not None and not 1 <= member <= len(machines):
            raise ValueError(f"member is a number from 1 to {len(machines)}, not {member}")
        self.injector.begin(fault, duration, worker, machines[member - 1] if member else None)

    # --- the ground truth

    @property
    def revision(self) -> int:
        """The latest revision that any member has applied."""
        return self.injector.cluster.oracle.last_revision

    def history(self, prefix: Text = "", *, after: int = 0) -> Iterator[Event]:
        """Yield every change under `prefix` after a revision, in order, compacted or not."""
        if isinstance(prefix, KeyRange):
            raise TypeError("pass the prefix itself, such as 'jobs/', not a range of keys")
        start = encoded(prefix)
        for revision in range(max(after, 1) + 1, self.revision + 1):
            for event in self.injector.cluster.oracle.history[revision].events:
                if event.key.startswith(start):
                    kv = decoding.key_value(kv_pb2.KeyValue.FromString(event.key_value))
                    before = event.previous and kv_pb2.KeyValue.FromString(event.previous)
                    yield Event(event.is_delete, kv, decoding.key_value(before) if before else None)

    def contents(self, prefix: Text = "", *, revision: int | None = None) -> dict[bytes, bytes]:
        """Return the keys under `prefix` with their values, now or at `revision`."""
        values: dict[bytes, bytes] = {}
        for event in self.history(prefix):
            if revision is not None and event.kv.mod_revision > revision:
                break
            if event.is_delete:
                del values[event.kv.key]
            else:
                values[event.kv.key] = event.kv.value
        return _Contents(sorted(values.items()))


class _Contents(dict[bytes, bytes]):
    """Takes a `str` as a key, as the client does. Or else `"k" not in contents` would be true."""

    def __contains__(self, key: object) -> bool:
        return super().__contains__(_as_key(key))

    def __getitem__(self, key: Text) -> bytes:
        return super().__getitem__(_as_key(key))

    def get(self, key: Text, default: Any = None) -> Any:
        return super().get(_as_key(key), default)


def _as_key(key: Any) -> Any:
    return encoded(key) if isinstance(key, str) else key


def _check_job(job: object) -> None:
    if inspect.iscoroutine(job) or callable(job):
        return
    advice = (
        "Pass each job as an argument: world.run(*jobs)"
        if isinstance(job, list | tuple | Iterator)
        else "Pass the function, not its result: functools.partial(function, argument)"
    )
    raise TypeError(f"a job is a coroutine or a function, not {type(job).__name__}. {advice}")


def _check_restart(job: object, restart: object) -> None:
    if isinstance(restart, type) or not (isinstance(restart, bool) or callable(restart)):
        raise TypeError(
            "restart is True, False or a function such as `lambda error: isinstance(error,"
            f" OSError)`, not {restart!r}"
        )
    if restart and inspect.iscoroutine(job):
        job.close()
        raise TypeError("a coroutine cannot be restarted, so pass a function: partial(main, ...)")


@dataclass(frozen=True, slots=True)
class Run:
    """What happened in one run of a test."""

    plan: Plan
    """The seed, and those of the planned faults that occurred."""
    error: BaseException | None
    """Why the test failed; None if it passed."""
    timeline: list[timeline.Entry]
    virtual_s: float
    triggers: list[Trigger]
    lease_ttls_s: set[int]
    kinds: Fault
    """The kinds of faults that could have occurred."""
    renewals: list[Trigger] = field(default_factory=list)
    timeouts_s: set[int] = field(default_factory=set)
    """The delays of the workers' timers."""
    events: int = 0
    """How many events were simulated: a measure of CPU time that is the same in each replay."""
    expiries: int = 0
    """How many leases expired."""
    reads_wall_clock: bool = True
    """Whether a worker did, other than for a log."""
    healed_at_s: float = math.inf
    """When the test last ended all faults, if it has started no worker since."""
    logs: list[log_records.Placed] = field(default_factory=list)
    restarts: list[str] = field(default_factory=list)
    """The `Worker.restarts` of all workers."""
    shared_state: list[str] = field(default_factory=list)
    """The globals that workers share, unlike processes. It needs `detect_real_clocks`."""

    @property
    def digest(self) -> str:
        """A hash of the timeline. A replay has the same one."""
        return timeline.digest(self.timeline)


def simulate(
    test: Callable[[World], object],
    plan: Plan | str | int = 0,
    *,
    members: int = 3,
    time_limit: float = TIME_LIMIT_S,
    detect_real_clocks: bool = False,
) -> Run:
    """Run `test` once in a new world, and return what happened. A failure is in `Run.error`.

    Args:
        test: an async or plain function that takes the world.
        plan: a plan, its text, or a seed for a run without faults.
        members: the size of the cluster.
        time_limit: the virtual seconds after which the test fails, not counting planned faults.
        detect_real_clocks: report calls such as `time.process_time()`, which makes the run slower.
    """
    if members < 1:
        raise ValueError(f"a cluster has at least one member, not {members}")
    if asyncio.events._get_running_loop() is not None:  # noqa: SLF001  # exported for other loops
        raise RuntimeError("a simulation has its own event loop: start it from a plain function")
    plan = plan if isinstance(plan, Plan) else Plan.parse(str(plan))
    errors: list[BaseException] = []
    sim = Simulator(plan.seed)
    latency_s = LATENCIES_S[plan.seed % len(LATENCIES_S)]
    loop = SocketLoop(sim, errors.append, latency_s)  # type: ignore[abstract]  # see `_refusal`
    shared = SharedState(loop)
    if detect_real_clocks:
        loop.profiler = _profiler(loop, shared)
    main = Process("test", Random(f"{plan.seed}/0"), is_user_code=True)
    injector = Injector(loop, members, plan)
    failures = TaskFailures(loop, main, injector.log, is_worker=False)

    async def run_test() -> None:
        await injector.cluster.settle()
        await loop.call(partial(test, World(loop, injector, plan.seed)))
        _report_tasks(failures, injector, is_interrupted=False)

    def time_is_up() -> None:
        # The test may be waiting for a task that has failed.
        _report_tasks(failures, injector, is_interrupted=True)
        errors.append(_time_limit_exceeded(loop, time_limit, processes()))

    def processes() -> list[Process]:
        return [main, *(worker.process for worker in injector.workers)]

    with isolated(loop, plan.seed), injector.cleanup:
        injector.call_sites.install(injector.cleanup)
        logs = log_records.collect(lambda: len(injector.timeline), injector.cleanup)
        lost_traffic.report(loop, injector.call_sites, lambda: len(injector.timeline), logs)
        task = loop.create_task(run_test(), name="test", context=main.context.copy())
        sim.after(time_limit, injector.after_excused_time, time_is_up)
        try:
            loop.run_until(lambda: bool(errors) or task.done())
            if not errors:
                task.result()
        except (KeyboardInterrupt, SystemExit):
            raise
        except BaseException as error:  # the result of the run; pytest.fail raises no Exception
            errors.append(error)
        finally:
            run = replace(
                _result(plan, errors, injector, loop), logs=list(logs), shared_state=shared.names
            )
            _tear_down(loop, injector, [*processes(), loop.kernel])
    _raise_runner_timeout(errors)
    # The last workers were unwound only after the result was taken.
    causes = (run.error, *(worker.failures.cut_short for worker in injector.workers))
    return replace(run, error=next((error for error in causes if error is not None), None))


def _profiler(loop: NetworkLoop, shared: SharedState) -> Callable[[FrameType, str, Any], None]:
    detect_clocks = clock_detector(loop.failed)

    def profile(frame: FrameType, event: str, argument: Any) -> None:
        if event in {"call", "return"}:
            shared.note(frame)
        else:
            detect_clocks(frame, event, argument)

    return profile


def _report_tasks(own: TaskFailures, injector: Injector, *, is_interrupted: bool) -> None:
    own.report(is_interrupted=is_interrupted)
    for worker in injector.workers:
        worker.failures.report(is_interrupted=is_interrupted or worker.process.is_paused)


def _raise_runner_timeout(errors: list[BaseException]) -> None:
    """Pass on the error of pytest-timeout, which says nothing about the plan."""
    for error in errors:
        if type(error).__name__ == "Failed" and str(error).startswith("Timeout"):
            raise error


def _result(plan: Plan, errors: list[BaseException], injector: Injector, loop: NetworkLoop) -> Run:
    fired: list[PlannedFault] = [fault for fault in plan.faults if fault in injector.fired]
    fired += [fault for fault in injector.fired if fault not in plan.faults]
    processes = [process for worker in injector.workers for process in worker.incarnations]
    entries, injector.timeline = injector.timeline, []
    return Run(
        Plan(plan.seed, tuple(fired)),
        errors[0] if errors else None,
        entries,
        loop.time() - START,
        list(injector.triggers),
        injector.lease_ttls_s,
        injector.kinds,
        list(injector.renewals),
        {timeout_s for process in processes for timeout_s in process.timeouts_s},
        loop.sim.events_run + _EVENTS_PER_SWITCH * loop.switches,
        sum(entry.kind is timeline.Kind.EXPIRY for entry in entries),
        any(process.reads_wall_clock for process in processes),
        injector.healed_at_s,
        restarts=[cause for worker in injector.workers for cause in worker.restarts],
    )


def _tear_down(loop: NetworkLoop, injector: Injector, processes: list[Process]) -> None:
    """Unwind all tasks now, so that no `finally` block runs during a later test."""
    loop.sim.clear()
    loop.profiler = None
    processes += [service.process for service in injector.services]
    for worker in (*injector.workers, *injector.services):
        worker.stop()
    for process in processes:
        loop.kill(process)
    loop.run_until(lambda: not any(process.tasks for process in processes))
    loop.close()
    for worker in injector.workers:
        for process in worker.incarnations:
            close_inner_tasks(process)


def _time_limit_exceeded(
    loop: NetworkLoop, limit_s: float, processes: list[Process]
) -> TimeLimitExceeded:
    lines = [
        f"  {process.name} waits at {_where(process.tasks[0].get_coro())}"
        for process in processes
        if process.tasks and all(each.name != MAIN_THREAD for each in loop.threads_of(process))
    ]
    return TimeLimitExceeded(
        f"the test did not finish in {limit_s:g} virtual seconds. It is stuck, or needs a greater"
        " time_limit.\n" + "\n".join(lines) + thread_stacks(loop)
    )


def _where(coroutine: Any) -> str:
    """Return the innermost line at which a coroutine waits, outside of asyncio and this package."""
    where = "its start"
    while (frame := getattr(coroutine, "cr_frame", None)) is not None:
        if not frame.f_globals.get("__name__", "").startswith(("asyncio.", "kvstore.")):
            where = f"{frame.f_code.co_filename}:{frame.f_lineno}, in {frame.f_code.co_name}"
        coroutine = coroutine.cr_await
    return where
