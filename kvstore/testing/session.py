"""One run of a consistency test: prepares the store for each example, and checks its history."""

import copy
import tempfile
import uuid
from collections.abc import Mapping, Sequence, Set
from contextlib import AbstractContextManager, closing, nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any

from kvstore.base.clock import SystemClock
from kvstore.base.errors import KvstoreError, RequestRefused, RpcError, Unavailable
from kvstore.check import (
    CHECKS,
    Budget,
    History,
    Model,
    Operation,
    Outcome,
    Report,
    Verdict,
    check,
    timeline,
    write_history,
)
from kvstore.client import EVERYTHING, Client, Timing, prefix
from kvstore.testing.cluster import Cluster
from kvstore.testing.completion import completed
from kvstore.testing.recording import SharedRecorder
from kvstore.testing.simulated_target import SimulatedTarget, Simulation
from kvstore.testing.taps import REQUEST_KINDS
from kvstore.testing.waiting import wait_until
from kvstore.testing.witness import NotWitnessed, Witness

Target = Cluster | SimulatedTarget | str | Sequence[str]
"""A real or simulated cluster for exclusive use, or the endpoints of any etcd, shared or not."""

_WRITES = frozenset({"put", "delete", "txn", "revoke", "grant"})
_SEARCH_S = 60.0
_SECOND_SEARCH_S = 5.0
_CONTROL_WRITES = 60
"""Enough to meet a fault of one write in twenty with a probability of 95%."""
_CONTROL_TTL_S = 600
_CONNECT_TIMEOUTS = 3
"""The initial connection to endpoints may take this multiple of a worker's timeout."""


class NotConsistent(AssertionError):
    """No correct store could have produced the history; the message is the checker's report."""


class NotDecided(KvstoreError):
    """The checker could not decide whether the history is valid; the message is its report."""


class NothingJudged(NotDecided):
    """No call of the test succeeded, so there was nothing to check."""


class Session:
    """The state shared by a test's examples: the store, and what has been checked so far."""

    def __init__(
        self,
        target: Target,
        name: str,
        *,
        credentials: Mapping[str, Any] | None = None,
        model: Model[Any] | None = None,
        has_outside_writer: bool | None = None,
    ) -> None:
        """`credentials` are arguments of `Client`; by default, those of the cluster's user."""
        self.is_simulated = isinstance(target, SimulatedTarget)
        self.name = name if self.is_simulated else f"{name}-{uuid.uuid4().hex[:12]}"
        self.examples = 0
        self.last_error = ""
        """Why the latest call failed."""
        self._target = target
        self._credentials = credentials
        self._model = model
        self._has_outside_writer = has_outside_writer
        self._simulation: Simulation | None = None
        self._witness: Witness | None = None
        self._open: tuple[Operation, ...] = ()
        self._has_checked = False
        self._has_used_model = False
        self._not_witnessed = ""
        if not isinstance(target, SimulatedTarget):
            self._connect(target)

    def _connect(self, target: Cluster | str | Sequence[str]) -> None:
        self.cluster = target if isinstance(target, Cluster) else None
        self.endpoints = target.endpoints if isinstance(target, Cluster) else target
        user, password = ("", "") if self.cluster is None else self.cluster.user
        own = {"user": user or None, "password": password}
        self.client_options = {"endpoints": self.endpoints, **(self._credentials or own)}
        # The test's own calls are not recorded, and on a cluster they need access to all keys.
        is_own = self.cluster is not None and (user or not self._credentials)
        options = {"endpoints": self.endpoints, **own} if is_own else self.client_options
        self._client = Client(**options, timing=Timing())

    @property
    def prefix(self) -> str:
        """The prefix of the current example's keys."""
        return f"{self.name}/{self.examples}/"

    def close(self) -> None:
        """Close the session's connections."""
        if not self.is_simulated:
            self._dismiss_witness()
            self._client.close()

    # --- simulated members

    def start_simulation(self, seed: int) -> None:
        """Give the next example a world of its own, which no earlier example has affected."""
        assert isinstance(self._target, SimulatedTarget)
        self.examples, self._open, self._witness = 0, (), None
        self._simulation = self._target.start(seed)
        with self.inside():
            self._connect(self._simulation.cluster)

    def end_simulation(self) -> None:
        """End the example's world, if it has one."""
        if self._simulation is not None and not self._simulation.has_ended:
            with closing(self._simulation), self.inside():
                self._dismiss_witness()
                self._client.close()

    @property
    def has_simulation_ended(self) -> bool:
        """Whether the example's world is gone, as after an exception in one of its threads."""
        return self._simulation is not None and self._simulation.has_ended

    def inside(self) -> AbstractContextManager[None]:
        """Return the context for all code of an example that may use the cluster."""
        return nullcontext() if self._simulation is None else self._simulation.inside()

    # --- before and after all examples

    def require_connection(self, timeout_s: float) -> None:
        """Fail early if no endpoint responds, since every call of every example would time out.

        Raises:
            NothingJudged: no endpoint responded.
        """
        try:
            self._client.within(_CONNECT_TIMEOUTS * timeout_s).get(self.name, serializable=True)
        except Unavailable as error:
            raise NothingJudged(
                f"nothing was checked: no response from {self.endpoints}: {error}. "
                "Check that the store runs there, and pass `tls=` if it uses TLS."
            ) from error
        except RequestRefused:
            return  # it responded, and the workers may have permissions for other keys

    @property
    def has_evidence(self) -> bool:
        """Whether an example was checked, also by the model if there is one."""
        return self._has_checked and (self._model is None or self._has_used_model)

    @property
    def has_only_errors(self) -> bool:
        """Whether calls have failed, and no example was checked."""
        return bool(self.last_error) and not self._has_checked

    def require_evidence(self) -> None:
        """Fail if no example was checked; a history without a response holds on any store.

        Raises:
            NothingJudged: no call succeeded, or none that the checker or the model could use.
        """
        if self.has_evidence:
            return
        if self._has_checked:
            raise NothingJudged(
                f"{type(self._model).__name__} checked nothing: none of its operations succeeded. "
                "Record them with `client.call`, and name their kinds in the model's `kinds`."
            )
        if self._not_witnessed:
            raise NothingJudged(
                f"no example could be checked, because {self._not_witnessed}. On endpoints, keep "
                "the keys under `self.prefix`, and use a user who may read them."
            )
        if not self.last_error:
            raise NothingJudged(
                "nothing was checked: no call was recorded. "
                "Rules make their calls with `self.begin` or `self.do`."
            )
        raise NothingJudged(
            f"nothing was checked: no call succeeded; the last error was: {self.last_error}. "
            "If authentication is on, pass `user=` and `password=` with access to these keys."
        )

    # --- one example

    def new_recorder(self) -> SharedRecorder:
        """Begin the next example, and return its recorder. Empties a cluster in exclusive use."""
        self._dismiss_witness()
        self.examples += 1
        if self.cluster is not None:
            own, revision = EVERYTHING, self._emptied(self.cluster)
        else:
            own = prefix(self.prefix)
            revision = self._revision()
        self._witness = Witness(self._client, own, revision)
        recorder = SharedRecorder(start_revision=revision)
        # Writes that timed out in the last example may still take effect in this one.
        for operation in self._open:
            recorder.invoke(operation.client, operation.kind, operation.arguments)
        return recorder

    def check_example(self, history: History, models: Sequence[str]) -> tuple[Report, bool]:
        """Check an example's history; also return whether its verdict fails the test."""
        if self.cluster is not None:
            self._open = tuple(
                operation
                for operation in history.operations
                if operation.outcome is Outcome.UNKNOWN and operation.kind in _WRITES
            )
        for operation in history.operations:
            self.last_error = operation.error or self.last_error
        model = self._model_for(history)
        own = set() if model is None else set(model.kinds or ())
        if models and "etcd" not in models:
            history = _without_unchecked_requests(history, models, own)
        if not history.has_evidence:
            return self._check(history, models, None), False
        self._has_used_model |= any(
            o.kind in own and o.outcome is Outcome.OK for o in history.operations
        )
        is_store_checked = "etcd" in models if models else not own & REQUEST_KINDS
        if is_store_checked:
            report = self._check_store(history, models, model)
        else:
            report = self._check(history, models, model)
        if not report.history.is_complete and report.verdict is Verdict.UNKNOWN:
            return report, False
        self._has_checked = True
        return report, report.verdict is not Verdict.HOLDS

    def _check_store(
        self, history: History, models: Sequence[str], model: Model[Any] | None
    ) -> Report:
        assert self._witness is not None, "an example has begun"
        try:
            history = replace(history, start_keys=self._witness.start_keys(history))
            witnessed = self._witness.watches(history)
        except NotWitnessed as error:
            self._not_witnessed = str(error)
            return self._check(
                replace(history, is_complete=self.cluster is not None), models, model
            )
        whole = completed(history, witnessed)
        report = self._check(whole, models, model)
        if self._has_outside_writer or report.verdict is not Verdict.HOLDS:
            return report
        # Nobody else uses a cluster, or knows the prefix: the workers must explain their changes.
        if self.cluster is None:
            unexcused = completed(history, witnessed, exclusive=prefix(self.prefix))
        else:
            unexcused = replace(history, watches=whole.watches)
        if len(unexcused.operations) == len(whole.operations):
            return report
        strict = self._check(unexcused, models, model, _SECOND_SEARCH_S)
        if strict.verdict is not Verdict.VIOLATED:
            return report
        if self._has_outside_writer is None and self.cluster is None:
            self._has_outside_writer = not self._store_changes_a_secret_key()
            if self._has_outside_writer:
                return report
        why = (
            "the store changed without a worker's request. Either it is faulty, or the test wrote "
            "through another client: use `self.do`, or set `has_outside_writer = True`"
        )
        findings = (
            replace(finding, verdict=Verdict.UNKNOWN, steps=(*finding.steps, why))
            if finding.verdict is Verdict.VIOLATED
            else finding
            for finding in strict.findings
        )
        return replace(strict, findings=tuple(findings))

    def _store_changes_a_secret_key(self) -> bool:
        """Tell a faulty store from another writer, with a key that the test's code cannot know."""
        key = f"{self.name}/control/{uuid.uuid4().hex}"
        for number in range(_CONTROL_WRITES):
            value = str(number).encode()
            lease = self._client.grant(_CONTROL_TTL_S).lease_id
            revision = self._client.put(key, value, lease=lease).header.revision
            stored = self._client.get(key)
            found = stored and (stored.value, stored.version, stored.mod_revision)
            if found != (value, 1, revision):
                return True
            self._client.revoke(lease)
        return False

    def _check(
        self,
        history: History,
        models: Sequence[str],
        model: Model[Any] | None,
        seconds: float = _SEARCH_S,
    ) -> Report:
        with nullcontext() if self._simulation is None else self._simulation.outside():
            budget = Budget(steps=1 << 62, seconds=seconds, clock=SystemClock())
            return check(history, models=models, model=model, budget=budget)

    def _model_for(self, history: History) -> Model[Any] | None:
        """Return the model; if it names no kinds, a copy that covers all of `client.call`."""
        if self._model is None or self._model.kinds is not None:
            return self._model
        model = copy.copy(self._model)
        kinds = {o.kind for o in history.operations} - REQUEST_KINDS - {"lock", "unlock"}
        vars(model)["kinds"] = kinds
        return model

    def _dismiss_witness(self) -> None:
        witness, self._witness = self._witness, None
        if witness is not None:
            witness.close()

    def _revision(self) -> int:
        try:
            return self._client.range(self.prefix, count_only=True).header.revision
        except RpcError as error:
            self.last_error = str(error)
        try:
            return self._client.status().header.revision  # the user may have access to other keys
        except RpcError:
            return 1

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
                    result = client.range(EVERYTHING, count_only=True)
                except RpcError:
                    return False
                revisions[:] = [result.header.revision]
                return result.count == 0

            wait_until(is_empty, what="an empty store")
        return revisions[0]


def _without_unchecked_requests(history: History, models: Sequence[str], own: Set[str]) -> History:
    """Drop the requests that none of the chosen checks covers, since clients record them all."""
    dropped = REQUEST_KINDS.difference(own, *(CHECKS[name].kinds for name in models))
    kept = (operation for operation in history.operations if operation.kind not in dropped)
    operations = tuple(replace(operation, index=index) for index, operation in enumerate(kept))
    return replace(history, operations=operations, watches=())


def keep(report: Report, name: str) -> str:
    """Write the history and the timeline; return lines with their paths."""
    directory = Path(tempfile.mkdtemp(prefix=f"kvstore-{name}-"))
    history, page = directory / "history.jsonl", directory / "timeline.html"
    history.write_text("".join(write_history(report.history)), encoding="utf-8")
    page.write_text(timeline(report), encoding="utf-8")
    return f"history: {history}\ntimeline: {page}\n"
