"""Runs one program on a store, and records its history."""

import contextlib
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from kvstore.base.errors import Compacted, OutcomeUnknown, RpcError, Unavailable
from kvstore.check import History, Outcome
from kvstore.check.lease_model import lease_of, ttl_of
from kvstore.client import Watch, WatchCanceled, prefix
from kvstore.testing.chaos.injection import inject, target_of
from kvstore.testing.chaos.load import HEAL_S
from kvstore.testing.chaos.schedule import ScheduledFault
from kvstore.testing.errors import MemberDidNotStart
from kvstore.testing.recording import RecordingClient, SharedRecorder
from kvstore.testing.verify.judging import CANARY, Recording
from kvstore.testing.verify.scripts import CLIENTS, Script
from kvstore.testing.verify.store import FATAL, Store
from kvstore.testing.waiting import wait_until
from kvstore.testing.witness import NotWitnessed, Witness
from kvstore.testing.workload import SHORT_TTL_S, Actor

_BEFORE_FAULT_S = 0.5
_FAULT_S = 2.0
"""Longer than an election."""
_PACED_S = 3.0
"""With a fault, each client spreads its actions over this time."""
_TIMEOUT_IN_FAULT_S = 1.0
_FAILURES_MAX = 3
"""Without a fault, a client gives up after so many requests without a response."""
_POLL_S = 0.25
_UNRENEWED_ONE_IN = 6

_Step = tuple[float, Callable[[], object]]


def execute(script: Script, store: Store) -> Recording:
    """Run a program under a new prefix.

    Raises:
        RpcError: the store has refused for good, or is unavailable before the program begins.
    """
    store.revoke_leases()
    return _Execution(script, store).run()


class _Execution:
    def __init__(self, script: Script, store: Store) -> None:
        self._script = script
        self._store = store
        self._root = store.new_root()
        self._start = store.revision()
        self._recorder = SharedRecorder(start_revision=self._start)
        self._client = RecordingClient(store.client, self._recorder, "main")
        self._actors = [self._actor(number) for number in range(CLIENTS)]
        self._stopping = threading.Event()
        self._healed = threading.Event()
        self._troubles: list[str] = []
        self._has_timed_out = False

    def _actor(self, number: int) -> Actor:
        # A client keeps to one member, or else all would soon be waiting for a faulty one.
        store, name = self._store, f"c{number}"
        member = number % len(store.members)
        # Another endpoint may be a load balancer, whose serializable reads can go back.
        endpoint = "" if store.cluster is None else store.cluster.endpoints[member]
        client = RecordingClient(store.members[member], self._recorder, name, endpoint=endpoint)
        if self._script.fault is not None:
            client = client.within(_TIMEOUT_IN_FAULT_S)
        return Actor(name, lambda: client, root=self._root, revision=self._start)

    def run(self) -> Recording:
        store, witnessed, is_compacted = self._store, None, False
        with contextlib.closing(Witness(store.client, prefix(self._root), self._start)) as witness:
            try:
                with self._noting_trouble():
                    store.persist(lambda: self._client.put(self._root + CANARY, ""))
                    self._run_clients()
                    self._await_expiries()
                    self._finish()
            finally:
                for watch in self._watches():
                    watch.close()
                history = self._recorder.history()
                store.leases |= _leases_left(history)
            with self._noting_trouble():
                is_compacted = self._is_compacted()
                witnessed = witness.watches(history, even_if_claimed=True)
        return Recording(
            history=history,
            root=self._root,
            witnessed=witnessed,
            is_compacted=is_compacted,
            trouble=next(iter(self._troubles), ""),
            has_timed_out=self._has_timed_out,
        )

    @contextlib.contextmanager
    def _noting_trouble(self) -> Iterator[None]:
        """Keep the program from passing, but go on: its history may show a violation."""
        try:
            yield
        except (Unavailable, OutcomeUnknown) as error:
            self._troubles.append(f"the store has stopped responding: {error}")
            self._has_timed_out = True
        except (TimeoutError, MemberDidNotStart) as error:
            self._troubles.append(str(error))
            self._has_timed_out = True
        except WatchCanceled as error:
            self._troubles.append(f"the store has canceled a watch: {error}")
        except (NotWitnessed, Compacted) as error:
            self._troubles.append(str(error))

    def _watches(self) -> list[Watch]:
        return [watch for actor in self._actors for watch in actor.watches]

    def _run_clients(self) -> None:
        with ThreadPoolExecutor(CLIENTS) as threads:
            try:
                running = [threads.submit(self._run_client, number) for number in range(CLIENTS)]
                if self._script.fault is not None:
                    self._suffer(self._script.fault)
                self._healed.set()
                for client in running:
                    client.result()
            finally:
                self._stopping.set()
                self._healed.set()

    def _steps(self, number: int) -> Iterator[_Step]:
        """Yield what a client does, and when: its actions, and renewals of most short leases.

        A renewal goes before the remaining actions, or a slow store's leases would run out first.
        It waits for the end of a fault, unless its action has another variant than 0.
        """
        actor, began = self._actors[number], time.monotonic()
        actions = [line.action for line in self._script.lines if line.client == number]
        renewals: deque[_Step] = deque()
        after_fault: list[_Step] = []
        for place, action in enumerate(actions):
            while renewals and renewals[0][0] <= time.monotonic():
                yield renewals.popleft()
            due = began + (_PACED_S * place / len(actions) if self._script.fault else 0.0)
            granted = len(actor.short_leases)
            yield due, partial(actor.perform, action)
            if len(actor.short_leases) > granted and (granted + 1) % _UNRENEWED_ONE_IN:
                renew = partial(actor.renew, actor.short_leases[-1])
                queue = after_fault if self._script.fault and not action.variant else renewals
                queue.append((time.monotonic() + SHORT_TTL_S / 2, renew))
        yield from renewals
        self._healed.wait()
        yield from after_fault

    def _run_client(self, number: int) -> None:
        is_calm, failures = self._script.fault is None, 0
        for due, step in self._steps(number):
            if self._stopping.wait(max(due - time.monotonic(), 0)):
                return
            try:
                step()
            except FATAL:
                raise
            except RpcError as error:  # it is in the history
                failures += isinstance(error, Unavailable | OutcomeUnknown)
                if is_calm and failures >= _FAILURES_MAX:
                    raise

    def _suffer(self, fault: ScheduledFault) -> None:
        cluster = self._store.cluster
        assert cluster is not None, "only a cluster gets faults"
        member = target_of(cluster, fault)
        time.sleep(_BEFORE_FAULT_S)
        band = self._recorder.begin("fault", fault.kind.value, member.name)
        inject(cluster, fault, member)
        try:
            time.sleep(_FAULT_S)
        finally:
            cluster.heal(HEAL_S)
        self._recorder.end(band)

    def _await_expiries(self) -> None:
        """Wait until the keys of all short leases are gone."""
        leases = [lease for actor in self._actors for lease in actor.short_leases]
        if not leases:
            return
        store, keys = self._store, prefix(f"{self._root}short/")
        operations = self._recorder.history().operations
        grants = [o for o in operations if o.kind == "grant" and lease_of(o) in leases]
        ttl_s = max(ttl_of(grant) or 0 for grant in grants)  # a store may raise it
        wait_until(
            lambda: not store.persist(lambda: self._client.range(keys, count_only=True)).count,
            timeout_s=ttl_s + store.retry_timeout_s,
            what=f"the keys of leases with a TTL of {ttl_s:g} s to expire",
            poll_s=_POLL_S,
        )

    def _finish(self) -> None:
        """Read all keys from each member. Then give every watch a last event, and read up to it."""
        store, keys = self._store, prefix(self._root)
        for member in store.members:
            store.persist(partial(RecordingClient(member, self._recorder, "main").range, keys))
        last = store.persist(Actor("main", lambda: self._client, root=self._root).put_all)
        store.persist(lambda: self._client.delete(keys))
        for watch in self._watches():
            deadline = time.monotonic() + store.retry_timeout_s
            while (batch := watch.next_batch(_POLL_S)) is None or batch.revision < last:
                if time.monotonic() > deadline:
                    raise TimeoutError(
                        f"waited {store.retry_timeout_s:g} s for a watch to reach revision {last}"
                    )
                if batch is None:
                    watch.request_progress()

    def _is_compacted(self) -> bool:
        try:
            self._store.persist(lambda: self._store.client.get(self._root, revision=self._start))
        except Compacted:
            return True
        return False


def _leases_left(history: History) -> set[int]:
    possible = [o for o in history.operations if o.outcome is not Outcome.REFUSED]
    revoked = {lease_of(o) for o in possible if o.kind == "revoke" and o.outcome is Outcome.OK}
    return {lease_of(o) for o in possible if o.kind == "grant"} - revoked
