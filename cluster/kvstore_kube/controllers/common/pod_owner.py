"""The base class of controllers that create pods: adoption, expectations and slow start."""

import asyncio
from abc import abstractmethod
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass

from kvstore_kube.controllers.common.expectations import Expectations
from kvstore_kube.controllers.common.ownership import (
    candidates,
    claim,
    claims,
    controller_of,
    controller_ref,
    controller_uids,
    owner_key,
)
from kvstore_kube.controllers.common.pod_state import is_active
from kvstore_kube.informer.api import ApiError, DeleteOptions, Unreachable, is_not_found, ref_to
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import PODS
from kvstore_kube.informer.store import Change, key_of
from kvstore_kube.kube_api.accessors import is_deleting, labels_of, name_of, namespace_of, uid_of
from kvstore_kube.kube_api.objects import JsonObject, member, string_at
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.selectors import LabelSelector, label_selector


@dataclass(frozen=True, slots=True)
class Failure:
    """A failure to create or delete pods. `reason` is the event reason."""

    reason: str
    error: ApiError | Unreachable


class PodOwnerController(Controller):
    """A controller whose objects own pods."""

    workers = 5
    pod_finalizer = ""
    """A finalizer that this controller's pods carry until the controller removes it."""

    def __init__(self, environment: Environment, resource: Resource) -> None:
        super().__init__(environment.clock)
        self.name = resource.kind.lower()
        self._api = environment.api
        self._recorder = environment.recorder
        self._resource = resource
        self._owners = environment.informers.store(resource)
        self._pods = environment.informers.store(PODS)
        self._pods.add_index("controller", controller_uids)
        self._expectations = Expectations()
        self.follow(environment.informers, resource)
        environment.informers.subscribe(PODS, self._pod_changed)

    def selector(self, owner: JsonObject) -> LabelSelector:
        """Return an owner's pod selector; by default, `spec.selector` as a LabelSelector."""
        return label_selector(member(owner, "spec", "selector"))

    @abstractmethod
    async def reconcile(self, key: str) -> None:
        """Sync one owner."""

    def expectations_met(self, key: str) -> bool:
        """Whether the cache reflects all earlier writes.

        If not, requeue the key for the time when they are overdue.
        """
        if self._expectations.are_met(key, self.clock.monotonic()):
            return True
        self.queue.add_at(key, self._expectations.check_at(key))
        return False

    async def claimed(self, owner: JsonObject) -> list[JsonObject]:
        """Adopt and release pods, and return those that the owner controls."""
        await self._check_overdue(owner)
        pods = [
            pod
            for pod in candidates(self._pods, owner)
            if controller_of(pod) is not None or is_active(pod)
        ]
        sorted_out = claims(owner, self.selector(owner), pods)
        return await claim(
            self._api, self._resource, owner, PODS, sorted_out, finalizer=self.pod_finalizer
        )

    async def _check_overdue(self, owner: JsonObject) -> None:
        """Stop waiting for writes if the cache has all the pods that the API server has."""
        key, uid = key_of(owner), uid_of(owner)
        if not self._expectations.are_overdue(key, self.clock.monotonic()):
            return
        selector = self.selector(owner)
        live = await self._api.list(PODS, namespace=namespace_of(owner), labels=str(selector))

        def states(pods: Iterable[JsonObject]) -> dict[str, bool]:
            return {
                uid_of(pod): is_deleting(pod)
                for pod in pods
                if controller_uids(pod) == [uid] and selector.matches(labels_of(pod))
            }

        if states(live.items) == states(self._pods.by_index("controller", uid)):
            self._expectations.forget(key)
        else:
            self._expectations.postpone(key, self.clock.monotonic())

    async def create_pods(
        self, key: str, owner: JsonObject, pods: Sequence[JsonObject]
    ) -> Failure | None:
        """Create pods with slow start. Call at most once per `reconcile`."""
        self._expectations.expect(key, self.clock.monotonic(), creations=len(pods))
        left: Iterator[JsonObject] = iter(pods)

        async def create() -> None:
            await self._create_one(key, owner, next(left))

        skipped, error = await slow_start(len(pods), create)
        for _ in range(skipped):
            self._expectations.creation_seen(key)
        return None if error is None else Failure("FailedCreate", error)

    async def _create_one(self, key: str, owner: JsonObject, pod: JsonObject) -> None:
        metadata = {**pod["metadata"], "ownerReferences": [controller_ref(owner)]}
        try:
            created = await self._api.create(PODS, {**pod, "metadata": metadata})
        except ApiError as error:
            self._expectations.creation_seen(key)
            if is_namespace_terminating(error):
                return
            self._recorder.warning(owner, "FailedCreate", f"Error creating: {error.message}")
            raise
        name = name_of(created)
        self._recorder.normal(owner, "SuccessfulCreate", f"Created pod: {name}")

    async def delete_pods(
        self, key: str, owner: JsonObject, pods: Iterable[JsonObject]
    ) -> Failure | None:
        """Delete pods concurrently. Call at most once per `reconcile`."""
        wanted = list(pods)
        now = self.clock.monotonic()
        self._expectations.expect(key, now, deletions=map(uid_of, wanted))
        results = await asyncio.gather(
            *(self._delete_one(key, owner, pod) for pod in wanted), return_exceptions=True
        )
        for result in results:
            if isinstance(result, ApiError | Unreachable):
                return Failure("FailedDelete", result)
            if isinstance(result, BaseException):
                raise result
        return None

    async def _delete_one(self, key: str, owner: JsonObject, pod: JsonObject) -> None:
        name = name_of(pod)
        try:
            await self._api.delete(ref_to(PODS, pod), DeleteOptions(uid=uid_of(pod)))
        except ApiError as error:
            self._expectations.deletion_seen(key, uid_of(pod))
            if is_not_found(error):
                return
            self._recorder.warning(owner, "FailedDelete", f"Error deleting: {error.message}")
            raise
        self._recorder.normal(owner, "SuccessfulDelete", f"Deleted pod: {name}")

    def _pod_changed(self, change: Change) -> None:
        pod = change.object
        key = owner_key(pod, self._resource.kind)
        if key is not None:
            if change.old is None:
                self._expectations.creation_seen(key)
            if change.new is None or is_deleting(pod):
                self._expectations.deletion_seen(key, uid_of(pod))
            self.enqueue(key)
        if change.old is not None:
            former = owner_key(change.old, self._resource.kind)
            if former is not None and former != key:
                self.enqueue(former)
        if controller_of(pod) is None and change.new is not None:
            self._offer(pod)

    def _offer(self, pod: JsonObject) -> None:
        """Reconcile all owners that may adopt an orphan."""
        labels = labels_of(pod)
        for owner in self._owners.in_namespace(namespace_of(pod)):
            if self.selector(owner).matches(labels):
                self.enqueue(key_of(owner))


def is_namespace_terminating(error: ApiError) -> bool:
    """Whether a create failed because its namespace is terminating, which callers ignore."""
    causes = (error.details or {}).get("causes", [])
    return any(string_at(cause, "reason") == "NamespaceTerminating" for cause in causes)


async def slow_start(
    count: int, create: Callable[[], Awaitable[None]]
) -> tuple[int, ApiError | Unreachable | None]:
    """Call `create` up to `count` times, in batches of 1, 2, 4, 8 and so on.

    Stops after the first batch with a failure, so an exhausted quota or a denying webhook sees one
    request instead of five hundred. Returns the number of skipped calls and the first error.
    """
    remaining, size = count, 1
    while remaining:
        batch = min(size, remaining)
        results = await asyncio.gather(*(create() for _ in range(batch)), return_exceptions=True)
        remaining -= batch
        failure: ApiError | Unreachable | None = None
        for result in results:
            if isinstance(result, ApiError | Unreachable):
                failure = failure or result
            elif isinstance(result, BaseException):
                raise result
        if failure is not None:
            return remaining, failure
        size *= 2
    return 0, None
