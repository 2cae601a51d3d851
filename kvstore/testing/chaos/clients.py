"""The clients of a chaos run, each with its own seeded random number generator.

A client draws actions of the `workload`, and sends one request at a time to a random member.
Together the clients cover keys, leases and locks; `RecordedWatch` covers watches.
"""

import contextlib
import random
import threading
from abc import ABC, abstractmethod
from collections.abc import Mapping

from kvstore.base.errors import RpcError
from kvstore.check import Recorder
from kvstore.client import Client
from kvstore.testing.recording import RecordingClient
from kvstore.testing.workload import KEY_COUNT, KEY_WEIGHTS, VARIANTS, Action, Actor, Kind

_TTLS_S = (2, 3, 5)


class ChaosClient(ABC):
    """A thread that sends requests until it is stopped."""

    def __init__(
        self,
        name: str,
        seed: int,
        members: Mapping[str, Client],
        recorder: Recorder,
        *,
        pause_s: float,
    ) -> None:
        """`members` has a client per endpoint; `pause_s` is the mean pause between requests."""
        self.name = name
        self.rng = random.Random(f"client {name} {seed}")
        self._pause_s = pause_s
        self._by_member = [
            RecordingClient(client, recorder, name, endpoint=endpoint)
            for endpoint, client in members.items()
        ]
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self.actor = Actor(name, lambda: self.client)
        self.failure: BaseException | None = None
        """The exception that terminated the thread, if any."""

    @property
    def client(self) -> RecordingClient:
        """The client of a random member."""
        return self.rng.choice(self._by_member)

    def start(self) -> None:
        """Start the thread."""
        self._thread.start()

    def stop(self) -> None:
        """Signal the thread to stop after its current request."""
        self._stopping.set()

    def join(self) -> None:
        """Wait until the thread has stopped."""
        self._thread.join()

    def rest(self, seconds: float | None = None) -> None:
        """Sleep, by default for a random time, but wake up when stopped."""
        self._stopping.wait(self.rng.expovariate(1 / self._pause_s) if seconds is None else seconds)

    def chance(self, probability: float) -> bool:
        """Return True with this probability."""
        return self.rng.random() < probability

    @property
    def is_stopping(self) -> bool:
        """Whether `stop` was called."""
        return self._stopping.is_set()

    def _run(self) -> None:
        try:
            while not self.is_stopping:
                with contextlib.suppress(RpcError):  # already recorded
                    self.act()
                self.rest()
        except BaseException as failure:
            self.failure = failure

    @abstractmethod
    def act(self) -> None:
        """Send one request, or a few related ones."""


class KeyClient(ChaosClient):
    """Sends puts, gets, deletes, transactions and compactions for a few keys."""

    def act(self) -> None:
        """Send one random request."""
        rng = self.rng
        if self.chance(0.01):
            self.client.compact(max(1, self.actor.revision - rng.choice((20, 100, 300))))
            return
        (kind,) = rng.choices(list(KEY_WEIGHTS), list(KEY_WEIGHTS.values()))
        self.actor.perform(Action(kind, rng.randrange(KEY_COUNT), rng.randrange(VARIANTS)))


class LeaseClient(ChaosClient):
    """Attaches a key to a lease, renews it for a while, then revokes it or lets it expire."""

    def act(self) -> None:
        """Use one lease from grant to expiry or revocation."""
        ttl_s = self.actor.grant(self.rng.choice(_TTLS_S))
        self.actor.attach()
        for _ in range(self.rng.choice((0, 1, 4, 10))):
            self.rest(ttl_s * self.rng.choice((0.1, 0.4, 0.9, 1.3)))
            if self.is_stopping or not self.actor.renew():
                return
        if self.chance(0.3):
            self.actor.perform(Action(Kind.REVOKE))
            return
        self.rest(ttl_s * self.rng.choice((0.5, 1.0, 1.5)))
        self.actor.perform(Action(Kind.TIME_TO_LIVE))


class LockClient(ChaosClient):
    """Competes for a lock."""

    def act(self) -> None:
        """Try to acquire a lock, hold it for a while, and release it."""
        ttl_s = self.actor.grant(self.rng.choice(_TTLS_S))
        if self.actor.lock(self.rng.randrange(KEY_COUNT)):
            for _ in range(self.rng.choice((0, 1, 3))):
                self.rest(ttl_s * self.rng.choice((0.2, 0.5)))
                if not self.actor.renew():
                    return
            if self.chance(0.7):
                self.actor.perform(Action(Kind.UNLOCK))
        if self.chance(0.7):
            self.actor.perform(Action(Kind.REVOKE))
