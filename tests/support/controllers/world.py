"""A deterministic simulation of controllers, in which the test chooses the order of all steps.

Watch events reach the stores late and one at a time. Writes fail, with or without effect.
Controllers crash and restart from a fresh list. A correct controller must converge regardless.
"""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Self

from kvstore_kube.informer.api import ApiError, Ref, Unreachable, WatchEventType, delete_if_there
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.informers import Handler
from kvstore_kube.informer.resources import PODS
from kvstore_kube.informer.store import Change, Store, key_of, split_key
from kvstore_kube.kube_api.objects import JsonObject, object_at, string_at
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.times import timestamp
from tests.support.controllers.fake_api import FakeApi, SettableClock

PASSES_MAX = 400


class CountingEntropy:
    """A deterministic RNG: a constant fraction, and bits that count upwards."""

    def __init__(self) -> None:
        self._count = 0

    def fraction(self) -> float:
        return 0.5

    def bits(self, count: int) -> int:
        self._count += 1
        return self._count % (1 << count)


class SilentRecorder:
    """Collects the events that controllers record."""

    def __init__(self) -> None:
        self.events: list[tuple[str, str, str]] = []

    def normal(self, involved: JsonObject, reason: str, message: str) -> None:
        self.events.append((string_at(involved, "metadata", "name"), reason, message))

    warning = normal


@dataclass(slots=True)
class _Followed:
    resource: Resource
    store: Store = field(default_factory=Store)
    handlers: list[Handler] = field(default_factory=list)
    seen: int = 0


class LateInformers:
    """Informers whose stores advance only when the test delivers an event."""

    def __init__(self, api: FakeApi) -> None:
        self._api = api
        self._followed: dict[tuple[str, str], _Followed] = {}

    def store(self, resource: Resource) -> Store:
        return self._of(resource).store

    def subscribe(self, resource: Resource, handler: Handler) -> None:
        self._of(resource).handlers.append(handler)

    def _of(self, resource: Resource) -> _Followed:
        key = (resource.group, resource.plural)
        return self._followed.setdefault(key, _Followed(resource))

    def relist(self) -> None:
        """Fill every store with the current objects, as at startup."""
        for followed in self._followed.values():
            changes = followed.store.replace(self._api.objects(followed.resource))
            followed.seen = len(self._api.collection(followed.resource).log)
            self._notify(followed, changes)

    def behind(self) -> list[_Followed]:
        """Return the resources that have undelivered events."""
        return [
            followed
            for followed in self._followed.values()
            if followed.seen < len(self._api.collection(followed.resource).log)
        ]

    def deliver(self, followed: _Followed) -> None:
        """Deliver one event to a store."""
        _, event = self._api.collection(followed.resource).log[followed.seen]
        followed.seen += 1
        if event.type is WatchEventType.DELETED:
            change = followed.store.remove(key_of(event.object))
        else:
            change = followed.store.put(event.object)
        if change is not None:
            self._notify(followed, [change])

    def _notify(self, followed: _Followed, changes: Sequence[Change]) -> None:
        for change in changes:
            for handler in followed.handlers:
                handler(change)


class World:
    """A fake API server and the controllers under test, stepped by the test."""

    def __init__(self, make: Callable[[Environment], Sequence[Controller]]) -> None:
        self.clock = SettableClock()
        self.api = FakeApi(self.clock)
        self.recorder = SilentRecorder()
        self._make = make
        self._runner = asyncio.Runner()
        self.check: Callable[[], None] = lambda: None
        self.restart()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._runner.close()

    def restart(self) -> None:
        """Replace all controllers with new ones, which start from a fresh list."""
        self.informers = LateInformers(self.api)
        environment = Environment(
            self.api, self.informers, self.recorder, self.clock, CountingEntropy()
        )
        self.controllers = list(self._make(environment))
        self.informers.relist()

    def deliver(self, choice: int) -> bool:
        """Deliver one event to the store that `choice` selects."""
        behind = self.informers.behind()
        if behind:
            self.informers.deliver(behind[choice % len(behind)])
        return bool(behind)

    def work(self, choice: int) -> bool:
        """Reconcile one key in the controller that `choice` selects."""
        for offset in range(len(self.controllers)):
            controller = self.controllers[(choice + offset) % len(self.controllers)]
            key = controller.queue.take(self.clock.monotonic())
            if key is not None:
                self._reconcile(controller, key)
                self.check()
                return True
        return False

    def _reconcile(self, controller: Controller, key: str) -> None:
        try:
            self._runner.run(controller.reconcile(key))
        except (ApiError, Unreachable) as error:
            controller.reconciled(key, error)
        else:
            controller.reconciled(key, None)

    def delete(self, resource: Resource, key: str) -> None:
        """Delete an object as a user would, without injected faults."""
        fault, self.api.fault = self.api.fault, lambda _verb, _resource: ""
        self._runner.run(delete_if_there(self.api, Ref(resource, *split_key(key))))
        self.api.fault = fault

    def elapse(self, seconds: float) -> None:
        self.clock.now += seconds

    def settle(
        self, *, between: Callable[[], bool] = lambda: False, within_s: float = 600.0
    ) -> None:
        """Turn off faults, and run until no work is ready or due within `within_s`."""
        self.api.fault = lambda _verb, _resource: ""
        for _ in range(PASSES_MAX):
            while self.deliver(0) or self.work(0):
                pass
            if between():
                continue
            due = [
                at
                for controller in self.controllers
                if (at := controller.queue.next_due()) is not None
            ]
            if not due or min(due) > self.clock.now + within_s:
                return
            self.clock.now = max(min(due), self.clock.now)
        raise AssertionError("the controllers do not converge")


def set_pod_status(world: World, pod: JsonObject, phase: str, *, ready: bool) -> None:
    """Set a pod's phase and readiness, as a kubelet does."""
    stamp = timestamp(world.clock.unix())
    conditions = [
        {"type": "Ready", "status": "True" if ready else "False", "lastTransitionTime": stamp}
    ]
    status = {**object_at(pod, "status"), "phase": phase, "conditions": conditions}
    world.api.put(PODS, {**pod, "status": status})
