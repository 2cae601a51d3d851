"""Property tests of a whole store: Hypothesis generates client actions, the checker verifies them.

    class Registers(ConsistencyTest):
        @rule(worker=st.sampled_from(["ann", "bob"]), value=st.integers())
        def write(self, worker, value):
            self.begin(worker, lambda client: client.put("x", str(value)))

    def test_registers(session_cluster_of_3):
        run_consistency_test(Registers, session_cluster_of_3)

Each worker is a thread with its own client, so the operations of different workers overlap. The
history is checked at the end of each example. A violation fails the test with the checker's report
and the paths of the history and its timeline. A test in which no call succeeds also fails.

Real processes are not deterministic, so Hypothesis cannot shrink an example. Instead, the report
shows a minimal failing part of the history.
"""

import tempfile
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from functools import partial
from itertools import count
from pathlib import Path
from typing import ClassVar, TypeVar

from hypothesis import HealthCheck, Phase, settings
from hypothesis.stateful import RuleBasedStateMachine, run_state_machine_as_test

from kvstore.base.clock import SystemClock
from kvstore.base.errors import KvstoreError, RequestRefused, RpcError, Unavailable
from kvstore.check import (
    Budget,
    History,
    Operation,
    Outcome,
    Report,
    Verdict,
    check,
    timeline,
    write_history,
)
from kvstore.client import EVERYTHING, Client, Timing, Tls
from kvstore.testing.cluster import Cluster
from kvstore.testing.recording import RecordingClient, SharedRecorder
from kvstore.testing.waiting import wait_until

Result = TypeVar("Result")
Target = Cluster | str | Sequence[str]
"""A cluster for exclusive use, or the endpoints of any etcd, which may be shared."""

SETTINGS = settings(
    max_examples=20,
    stateful_step_count=30,
    deadline=None,
    phases=(Phase.explicit, Phase.reuse, Phase.generate),
    suppress_health_check=(HealthCheck.too_slow, HealthCheck.data_too_large),
)
"""The default settings of `run_consistency_test`."""
_WRITES = frozenset({"put", "delete", "txn", "revoke", "grant"})
_SEARCH_S = 60.0
_CONNECT_TIMEOUTS = 3
"""The initial connection to endpoints may take this multiple of a worker's timeout."""


class NotConsistent(AssertionError):
    """No correct store could have produced the history; the message is the checker's report."""


class ConsistencyTest(RuleBasedStateMachine):
    """The base class; subclasses add rules for the workers' actions and for cluster faults.

    On a `Cluster`, the store is emptied before each example and revisions are recorded, so
    `kvstore.check` verifies strict serializability, watches, leases and locks. On endpoints
    (`cluster` is None), other clients may be writing too. Keys should then start with
    `self.prefix`, which is unique to each example, and each key is verified by its values alone.
    """

    timeout_s: ClassVar[float] = 3.0
    """The request timeout, after which an operation's outcome is unknown."""
    models: ClassVar[Sequence[str]] = ()
    """The names of the checks to run, from `kvstore.check.CHECKS`; by default, all that apply."""

    def __init__(self, session: "Session") -> None:
        """Begin an example; `run_consistency_test` provides the session."""
        super().__init__()
        self._session = session
        self.cluster = session.cluster
        """The cluster, for injecting faults; None if the test runs against endpoints."""
        self.recorder = session.new_recorder()
        self.prefix = f"{session.name}/{session.examples}/"
        self._workers: dict[str, _Worker] = {}

    # --- for rules

    def begin(self, worker: str, action: Callable[[RecordingClient], Result]) -> Future[Result]:
        """Queue an action for a worker, without waiting for it.

        RPC errors are recorded as outcomes in the history; any other exception fails the test.
        """
        return self._worker(worker).begin(action)

    def do(self, worker: str, action: Callable[[RecordingClient], Result]) -> Result | None:
        """Like `begin`, but wait for the result; return None if a call failed."""
        future = self.begin(worker, action)
        return None if isinstance(future.exception(), RpcError) else future.result()

    def settle(self) -> None:
        """Wait until all workers have finished their queued actions."""
        for worker in self._workers.values():
            worker.settle()

    # --- the end of an example

    def teardown(self) -> None:
        """Check the example's history. A subclass that overrides this method must call it.

        Raises:
            NotConsistent: the history violates a guarantee.
        """
        try:
            self.settle()
        finally:
            for worker in self._workers.values():
                worker.close()
        self._session.check_example(self.recorder.history(), self.models)

    def _worker(self, name: str) -> "_Worker":
        if name not in self._workers:
            client = self._session.new_client(timing=Timing(timeout_s=self.timeout_s))
            recording = RecordingClient(
                client, self.recorder, name, has_revisions=self.cluster is not None
            )
            self._workers[name] = _Worker(recording)
        return self._workers[name]


class _Worker:
    """A thread with its own client."""

    def __init__(self, client: RecordingClient) -> None:
        self._client = client
        self._thread = ThreadPoolExecutor(max_workers=1, thread_name_prefix=client.name)
        self._begun: list[Future[object]] = []

    def begin(self, action: Callable[[RecordingClient], Result]) -> Future[Result]:
        future = self._thread.submit(action, self._client)
        self._begun.append(future)  # type: ignore[arg-type]  # Future is invariant
        return future

    def settle(self) -> None:
        begun, self._begun = self._begun, []
        wait(begun)
        for future in begun:
            error = future.exception()
            if error is not None and not isinstance(error, RpcError):
                raise error

    def close(self) -> None:
        self._thread.shutdown()
        self._client.client.close()


class Session:
    """The state shared by a test's examples: the store, and the last example's pending writes."""

    _numbers = count(1)

    def __init__(
        self, target: Target, name: str, new_client: Callable[..., Client] | None = None
    ) -> None:
        self.cluster = target if isinstance(target, Cluster) else None
        self.endpoints = target.endpoints if isinstance(target, Cluster) else target
        self.new_client = new_client or (
            target.client if isinstance(target, Cluster) else partial(Client, target)
        )
        """Creates a worker's client; takes `timing`."""
        self.name = f"{name}-{SystemClock().unix():.0f}-{next(self._numbers)}"
        self.examples = 0
        self._open: tuple[Operation, ...] = ()
        self._violation: NotConsistent | None = None
        self._has_evidence = False
        self._last_error = ""

    def require_connection(self, timeout_s: float) -> None:
        """Fail early if no endpoint responds, since every call of every example would time out.

        Raises:
            NothingJudged: no endpoint responded.
        """
        with self.new_client(timing=Timing(timeout_s=timeout_s)) as client:
            try:
                client.get(self.name, serializable=True)
            except Unavailable as error:
                raise NothingJudged(
                    f"nothing was checked: no response from {self.endpoints}: {error}. "
                    "Check that the store runs there, and pass `tls=` if it uses TLS."
                ) from error
            except RequestRefused:
                return  # it responded, and the workers may have permissions for other keys

    def require_evidence(self) -> None:
        """Fail if no example had a successful call, since such histories hold on any store.

        Raises:
            NothingJudged: no call succeeded.
        """
        if self._has_evidence:
            return
        if not self._last_error:
            raise NothingJudged(
                "nothing was checked: no call was recorded. "
                "Rules make their calls with `self.begin` or `self.do`."
            )
        raise NothingJudged(
            f"nothing was checked: no call succeeded; the last error was: {self._last_error}. "
            "If authentication is on, pass `user=` and `password=` with access to these keys."
        )

    def new_recorder(self) -> SharedRecorder:
        """Return the recorder for the next example; also empties a cluster in exclusive use."""
        self.examples += 1
        if self.cluster is None:
            return SharedRecorder()
        recorder = SharedRecorder(start_revision=self._emptied(self.cluster))
        # Writes that timed out in the last example may still take effect in this one.
        for operation in self._open:
            recorder.invoke(operation.client, operation.kind, operation.arguments)
        return recorder

    def check_example(self, history: History, models: Sequence[str]) -> None:
        """Check an example's history.

        Raises:
            NotConsistent: it violates a guarantee. Later examples raise this too, because
                Hypothesis reruns a failed example.
        """
        self._has_evidence |= any(watch.responses for watch in history.watches)
        for operation in history.operations:
            self._has_evidence |= operation.outcome is Outcome.OK
            self._last_error = operation.error or self._last_error
        if self._violation is None:
            self._open = tuple(
                operation
                for operation in history.operations
                if operation.outcome is Outcome.UNKNOWN and operation.kind in _WRITES
            )
            budget = Budget(steps=1 << 62, seconds=_SEARCH_S, clock=SystemClock())
            report = check(history, models=models, budget=budget)
            if report.verdict is Verdict.VIOLATED:
                self._violation = NotConsistent(f"{report.text}{_kept(report, self.name)}")
            elif report.verdict is Verdict.UNKNOWN and history.has_evidence:
                raise NotDecided(report.text)
        if self._violation is not None:
            raise NotConsistent(str(self._violation))

    def _emptied(self, cluster: Cluster) -> int:
        """Heal the cluster, delete all keys and leases, and return the revision after that."""
        if cluster.is_faulty:
            cluster.heal()
        with cluster.client() as client:
            revisions: list[int] = []

            def is_empty() -> bool:
                try:
                    for lease in client.leases():
                        client.revoke(lease)
                    client.delete(EVERYTHING)
                    found = client.range(EVERYTHING, count_only=True)
                except RpcError:
                    return False
                revisions[:] = [found.header.revision]
                return found.count == 0

            wait_until(is_empty, what="an empty store")
        return revisions[0]


class NotDecided(KvstoreError):
    """The checker could not decide whether the history is valid; the message is its report."""


class NothingJudged(NotDecided):
    """No call of the test succeeded, so there was nothing to check."""


def run_consistency_test(  # noqa: PLR0913  # keyword options
    test: type[ConsistencyTest],
    target: Target,
    *,
    settings: settings = SETTINGS,
    tls: Tls | None = None,
    user: str | None = None,
    password: str = "",
    token: str | None = None,
) -> None:
    """Run a test on a cluster in exclusive use, or on the endpoints of any etcd.

    Workers connect with `tls`, `user`, `password` and `token` as a `Client` does. Without these,
    they authenticate as the `Cluster`'s user, if it has one.

    Raises:
        NotConsistent: an example's history violates a guarantee.
        NotDecided: the checker could not decide.
        NothingJudged: no call of any example succeeded.
    """
    new_client = None
    if tls or user or token:
        endpoints = target.endpoints if isinstance(target, Cluster) else target
        new_client = partial(Client, endpoints, tls=tls, user=user, password=password, token=token)
    session = Session(target, test.__name__, new_client)
    if session.cluster is None:
        session.require_connection(_CONNECT_TIMEOUTS * test.timeout_s)
    run_state_machine_as_test(
        lambda: test(session),  # type: ignore[arg-type]  # Hypothesis accepts any factory
        settings=settings,
    )
    session.require_evidence()


def _kept(report: Report, name: str) -> str:
    """Write the history and the timeline; return lines with their paths."""
    directory = Path(tempfile.mkdtemp(prefix=f"kvstore-{name}-"))
    history, page = directory / "history.jsonl", directory / "timeline.html"
    history.write_text("".join(write_history(report.history)), encoding="utf-8")
    page.write_text(timeline(report), encoding="utf-8")
    return f"history: {history}\ntimeline: {page}\n"
