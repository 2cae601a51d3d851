"""A consistency test whose workers use the whole client: every request, watches and all recipes."""

import itertools
import random
from collections import Counter
from typing import ClassVar

from hypothesis import strategies as st
from hypothesis.stateful import initialize, rule

from kvstore.check import Operation
from kvstore.client import (
    AsyncClient,
    Client,
    Delete,
    Get,
    ModRevision,
    Put,
    Txn,
    Value,
    Version,
    prefix,
)
from kvstore.testing import Cluster
from kvstore.testing.chaos.recipes import plan
from kvstore.testing.chaos.recipes.async_worker import AsyncWorker
from kvstore.testing.chaos.recipes.plan import Action
from kvstore.testing.chaos.recipes.sync_worker import Worker
from kvstore.testing.stateful import ConsistencyTest

WORKERS = ("ann", "bob", "cyd", "dan")
ACTIONS = [action for action in Action if action is not Action.OBSERVE]
"""An observer would wait forever if nobody campaigns."""
KEYS = prefix("k/")
FAULTS = ("kill", "pause", "partition")
_ATTEMPTS_MAX = 20


def every_request(client: Client) -> None:
    """Send the requests that the recipes do not, as an application would."""
    first = client.put("k/b", "1", previous=True).header.revision
    with client.watch(KEYS, start_revision=first, previous=True) as watch, client.lease(5) as lease:
        client.put("k/a", "2", lease=lease)
        client.put("k/c", b"\xff", ttl=2)
        client.time_to_live(lease, keys=True)
        client.range(KEYS, sort_by="mod", descending=True)
        client.range(KEYS, sort_by="value", limit=1)
        client.range(KEYS, min_mod_revision=first + 1, limit=1)
        client.range(KEYS, keys_only=True, limit=2)
        client.range(KEYS, count_only=True, limit=1)
        client.within(5).get("k/a", serializable=True)
        list(client.scan(KEYS, page_size=2))
        watch.request_progress()
        watch.next_batch(1)
    client.txn([ModRevision("k/b") == first], [Put("k/b", "3")], [Get("k/b")], idempotent=True)
    # etcd compares an empty range as an absent key, and before the transaction's first write.
    client.txn([Version(prefix("none/")) > 0], [Put("k/never", "")])
    client.txn([Value(prefix("none/")) != "x"], [Put("k/never", "")])
    client.txn([], [Put("k/n", "4"), Txn([Version("k/n") == 0], [Get("k/n")], [Delete("k/x")])])
    client.delete("k/n", previous=True)
    client.revoke(client.grant(30).lease_id)
    list(client.history(KEYS))


class BusyWorkers(ConsistencyTest):
    """Each example begins with every action once, through both clients."""

    outcomes: ClassVar[Counter[tuple[str, str]]] = Counter()
    """The recipes' attempts in all examples, by action and outcome."""

    @initialize(seed=st.integers(0, 1000))
    def everything(self, seed: int) -> None:
        self.requests("eve")
        for number, action in enumerate(ACTIONS):
            self.blocking(f"{action} 1", action, seed + number)
            self.with_asyncio(f"{action} 2", action, seed + number)

    @rule(worker=st.sampled_from(WORKERS))
    def requests(self, worker: str) -> None:
        self.begin(worker, lambda client: every_request(client.namespace(self.prefix)))

    @rule(worker=st.sampled_from(WORKERS), action=st.sampled_from(ACTIONS), seed=st.integers())
    def blocking(self, worker: str, action: Action, seed: int) -> None:
        def act(client: Client) -> None:
            inside = client.namespace(self.prefix)
            worker = Worker(inside, action, process=1, seed=seed, record=self._count)
            worker.stopping.set()  # no pauses
            worker.attempt()

        self.begin(worker, act)

    @rule(worker=st.sampled_from(WORKERS), action=st.sampled_from(ACTIONS), seed=st.integers())
    def with_asyncio(self, worker: str, action: Action, seed: int) -> None:
        async def act(client: AsyncClient) -> None:
            inside = client.namespace(self.prefix)
            worker = AsyncWorker(inside, action, process=2, seed=seed, record=self._count)
            worker.stopping.set()
            await worker.attempt()

        self.begin_async(worker, act)

    def _count(self, attempt: Operation) -> None:
        assert not attempt.error.startswith(plan.UNEXPECTED), attempt
        self.outcomes[attempt.kind, attempt.outcome] += 1


class BusyWorkersUnderFaults(BusyWorkers):
    """Takes the leader away while the workers are busy, and compacts."""

    faulty: ClassVar[Cluster]
    """The cluster under the test, also if that is given only its endpoints."""

    @initialize(seed=st.integers(0, 1000))
    def everything(self, seed: int) -> None:
        """Repeat each action until it has succeeded, which under faults it might never do.

        Few run at a time, because the members' proxies share this process with the workers.
        """
        for action, attempt in itertools.product(ACTIONS, range(_ATTEMPTS_MAX)):
            if not self.outcomes[action, "ok"]:
                for party, worker in enumerate(WORKERS[: plan.PARTIES]):
                    self.blocking(worker, action, seed + attempt + party)
                self.settle()
        # Hypothesis turns rules off at random, but every example should have a fault.
        self.lose_the_leader(FAULTS[seed % len(FAULTS)], random.Random(seed).sample(ACTIONS, 8))

    @rule(fault=st.sampled_from(FAULTS), actions=st.permutations(ACTIONS))
    def lose_the_leader(self, fault: str, actions: list[Action]) -> None:
        leader = self.faulty.leader()
        for number, worker in enumerate(WORKERS):
            self.with_asyncio(worker, actions[number], number)
            self.blocking(worker, actions[-1 - number], number)
        self.requests("eve")
        getattr(self.faulty, fault)(leader)
        self.faulty.leader(other_than=leader)
        self.do("fay", lambda client: client.put(self.prefix + "after", fault))
        self.faulty.heal()

    @rule()
    def compact(self) -> None:
        def act(client: Client) -> None:
            client.compact(max(client.range(self.prefix).header.revision - 20, 1))

        self.begin("fay", act)
