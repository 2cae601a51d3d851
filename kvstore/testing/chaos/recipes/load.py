"""Runs the worker processes while faults are injected, disturbs them, and checks the history."""

import contextlib
import dataclasses
import functools
import random
import threading
from collections.abc import Callable, Mapping
from pathlib import Path

from kvstore.base.errors import RpcError
from kvstore.check import Operation
from kvstore.check.json_value import Fields
from kvstore.client import EVERYTHING
from kvstore.client.sync_runtime import Background
from kvstore.testing.chaos.injection import cut_directions
from kvstore.testing.chaos.load import HEAL_S, ChaosResult, LeaderTracker, check_and_save
from kvstore.testing.chaos.recipes import plan
from kvstore.testing.chaos.recipes.checks import check_recipes, stuck_workers
from kvstore.testing.chaos.recipes.plan import Action, Control
from kvstore.testing.chaos.recipes.process import TIMING, WorkerProcess
from kvstore.testing.chaos.recipes.sync_worker import Worker
from kvstore.testing.chaos.schedule import FaultKind
from kvstore.testing.cluster import Cluster
from kvstore.testing.errors import MemberDidNotStart
from kvstore.testing.peer_network import ClientNetwork
from kvstore.testing.recorded_watch import RecordedWatch
from kvstore.testing.recording import SharedRecorder
from kvstore.testing.waiting import wait_until

_PROCESSES = range(1, plan.PARTIES + 2)
"""One more than a barrier needs, so that the groups vary."""
_STALL_S = plan.TTL_S + 2.0
_BETWEEN_STALLS_S = (1.0, 8.0)
_CUT_S = (0.5, 5.0)
_CUTS = (FaultKind.ISOLATE, FaultKind.DEAF, FaultKind.MUTE)
_BETWEEN_CUTS_S = (2.0, 6.0)
_BETWEEN_REVOCATIONS_S = (0.2, 2.0)
_BETWEEN_COMPACTIONS_S = (0.1, 2.0)
_POLL_S = 0.2


class RecipeLoad:
    """The workers of one cluster, and the history that they record. It is used like `Load`."""

    def __init__(self, cluster: Cluster, *, seed: int) -> None:
        """Prepare the workload for a running cluster."""
        self.recorder = SharedRecorder(is_complete=False)
        self.problems: list[str] = []
        """Problems outside the history."""
        self._cluster = cluster
        self._seed = seed
        self._began = self.recorder.now()
        self._client = cluster.client(timing=TIMING)
        self._processes: list[WorkerProcess] = []
        self._operations: list[Operation] = []
        """Those of the workers; the recorder has the others."""
        endpoints = cluster.endpoints
        # If one watch is stuck on a faulty member, the other lets compactions continue.
        self._watches = [
            RecordedWatch(order, self.recorder, f"watch{number}", start_revision=1)
            for number, order in enumerate((endpoints, endpoints[::-1]), start=1)
        ]
        self._members = [member.name for member in cluster.members]
        self._networks: dict[str, ClientNetwork] = {}
        """The network between each process and the members."""
        self._leader_tracker = LeaderTracker(cluster, self.recorder)
        self._calm = threading.Event()
        self._counts = {"stalls": 0, "client cuts": 0, "revocations": 0, "compactions": 0}

    @property
    def elapsed_s(self) -> float:
        """Seconds since the workers were started."""
        return self.recorder.now() - self._began

    def run(self, happens: Callable[[], None]) -> None:
        """Run the workers during `happens`; then heal, let them recover, and stop them."""
        with contextlib.ExitStack() as stack:
            stack.enter_context(self._client)
            self._leader_tracker.start()
            stack.callback(self._leader_tracker.stop)
            for watch in self._watches:
                watch.start()
                stack.callback(watch.close)
            try:
                self._start_processes(stack)
                self._disturb_during(happens)
                self._finish()
            except (MemberDidNotStart, TimeoutError, RpcError) as problem:
                self.problems.append(f"the run did not finish: {problem}")
            self.problems += [
                problem for process in self._processes for problem in process.problems
            ]

    def judged(self, directory: Path, *, counts: Mapping[str, int]) -> ChaosResult:
        """Check the history, and write it and its timeline to `directory`."""
        history = self.recorder.history()
        operations = sorted(self._all_operations(), key=lambda operation: operation.invoked)
        numbered = (dataclasses.replace(call, index=index) for index, call in enumerate(operations))
        return check_and_save(
            dataclasses.replace(history, operations=tuple(numbered)),
            check_recipes,
            directory,
            problems=self.problems,
            counts={**counts, **self._counts, "terms": self._leader_tracker.terms},
        )

    def _all_operations(self) -> list[Operation]:
        return [*self.recorder.history().operations, *self._operations]

    def _start_processes(self, stack: contextlib.ExitStack) -> None:
        ports = {node.name: int(node.endpoint.rpartition(":")[2]) for node in self._cluster.members}
        for number in _PROCESSES:
            name = plan.process_name(number)
            network = self._networks[name] = ClientNetwork(name, self._members)
            stack.callback(network.close)
            network.start(ports)
            endpoints = [f"127.0.0.1:{network.ports[member]}" for member in self._members]
            first = number % len(endpoints)
            process = WorkerProcess(
                number,
                self._seed,
                [*endpoints[first:], *endpoints[:first]],
                self._cluster.directory / f"{name}.log",
                self._operations.append,
            )
            stack.callback(process.close)
            self._processes.append(process)
        first_workers = {plan.worker_name(number, Action.CHANGE) for number in _PROCESSES}
        wait_until(
            lambda: first_workers <= {call.client for call in self._operations if not call.error},
            timeout_s=HEAL_S,
            what="the workers to start",
        )
        self._began = self.recorder.now()

    # --- faults of the clients

    def _disturb_during(self, happens: Callable[[], None]) -> None:
        with contextlib.ExitStack() as stack:
            for disturb, pauses_s in (
                (self._stall, _BETWEEN_STALLS_S),
                (self._cut_off, _BETWEEN_CUTS_S),
                (self._revoke, _BETWEEN_REVOCATIONS_S),
                (self._compact, _BETWEEN_COMPACTIONS_S),
            ):
                thread = Background(functools.partial(self._repeat, disturb, pauses_s))
                thread.start()
                stack.callback(thread.stop)
            stack.callback(self._calm.set)
            happens()

    def _repeat(
        self, disturb: Callable[[random.Random], None], pauses_s: tuple[float, float]
    ) -> None:
        rng = random.Random(f"{disturb.__name__} {self._seed}")
        pause_s = min(pauses_s)  # so that even a short run has one of each
        while not self._calm.wait(pause_s):
            with contextlib.suppress(RpcError):  # a fault is in the way, or the lease has ended
                disturb(rng)
            pause_s = rng.uniform(*pauses_s)

    def _stall(self, rng: random.Random) -> None:
        """Pause a process for longer than the TTL of whatever it holds or waits for."""
        process = rng.choice(self._processes)
        band = self.recorder.begin("fault", "stall", process.name)
        process.pause()
        self._calm.wait(_STALL_S)
        process.resume()
        self.recorder.end(band)
        self._counts["stalls"] += 1

    def _cut_off(self, rng: random.Random) -> None:
        """Hold back a process's requests, its responses or both, and deliver them late."""
        name, kind = rng.choice(self._processes).name, rng.choice(_CUTS)
        band = self.recorder.begin("fault", kind.value, name)
        self._networks[name].cut(cut_directions(kind, name, [name, *self._members]))
        self._calm.wait(rng.uniform(*_CUT_S))
        self._networks[name].heal()
        self.recorder.end(band)
        self._counts["client cuts"] += 1

    def _revoke(self, rng: random.Random) -> None:
        if leases := self._client.leases():
            lease = rng.choice(leases)
            call = self.recorder.invoke("control", Control.REVOKE, {"lease": lease})
            try:
                self._client.revoke(lease)
            except RpcError as error:
                call.unknown(str(error))
            else:
                call.ok()
                self._counts["revocations"] += 1

    def _compact(self, _rng: random.Random) -> None:
        self._client.compact(self._watched_revision())
        self._counts["compactions"] += 1

    def _watched_revision(self) -> int:
        return max(watch.next_revision for watch in self._watches) - 1

    # --- the end

    def _finish(self) -> None:
        workers = [plan.worker_name(number, action) for number in _PROCESSES for action in Action]
        heal = self.recorder.invoke("control", Control.HEAL, {"workers": workers})
        self._cluster.heal(HEAL_S)
        heal.ok()
        with contextlib.suppress(TimeoutError):  # the checks report who is stuck
            self._wait(lambda: not stuck_workers(self._all_operations()), "the workers to recover")
        for process in self._processes:
            process.stop_workers()
        self._wait(
            lambda: all(child.has_stopped for child in self._processes), "the workers to stop"
        )
        self._inspect()

    def _wait(self, condition: Callable[[], bool], what: str) -> None:
        wait_until(condition, timeout_s=HEAL_S, what=what, poll_s=_POLL_S)

    def _inspect(self) -> None:
        """Drain the queue, give abandoned leases the time to expire, and record what is left."""
        client = self._client.within(HEAL_S)
        consumer = Worker(
            client, Action.CONSUME, process=0, seed=self._seed, record=self._operations.append
        )
        consumer.stopping.set()
        deadline = self.recorder.now() + HEAL_S
        while client.queue("queue").size() and self.recorder.now() < deadline:
            consumer.attempt()
        call = self.recorder.invoke("control", Control.INSPECT)
        with contextlib.suppress(TimeoutError):  # the checks report what is left
            self._wait(lambda: not any(self._leftovers().values()), "the leases to end")
        revision = client.range("revision").header.revision
        call.ok({**self._leftovers(), "queued": client.queue("queue").size(), "revision": revision})
        self._wait(lambda: self._watched_revision() >= revision, f"revision {revision}")

    def _leftovers(self) -> Fields:
        client = self._client.within(HEAL_S)
        # The longer leases are those of the markers of `transact`, which are meant to outlive it.
        leases = [
            lease
            for lease in client.leases()
            if 0 < client.time_to_live(lease).granted_ttl_s <= plan.TTL_S
        ]
        keys = [kv.key.decode() for kv in client.range(EVERYTHING, keys_only=True).kvs]
        transient = [key for key in keys if key.startswith(plan.TRANSIENT_PREFIXES)]
        return {"leases": leases, "keys": transient}
