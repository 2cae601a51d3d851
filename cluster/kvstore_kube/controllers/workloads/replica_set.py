"""The ReplicaSet controller, which also serves ReplicationControllers."""

from collections.abc import Sequence

from kvstore_kube.controllers.common.ownership import controller_of, controller_uids
from kvstore_kube.controllers.common.pod_owner import Failure, PodOwnerController
from kvstore_kube.controllers.common.pod_state import from_template
from kvstore_kube.controllers.workloads import replica_plan
from kvstore_kube.informer.api import update_status
from kvstore_kube.informer.conditions import with_transition_time
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.store import key_of
from kvstore_kube.kube_api.accessors import condition, is_deleting, uid_of
from kvstore_kube.kube_api.objects import JsonObject, member, object_at, string_at
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.selectors import LabelSelector, equality_selector, label_selector


def selector_of(owner: JsonObject) -> LabelSelector:
    """Return the pod selector of a ReplicaSet or ReplicationController.

    A ReplicationController's selector is a label map, and defaults to its template's labels.
    """
    spec = object_at(owner, "spec")
    if owner.get("kind") == "ReplicationController":
        labels = spec.get("selector") or member(spec, "template", "metadata", "labels")
        return equality_selector(labels)
    return label_selector(spec.get("selector"))


class ReplicaSetController(PodOwnerController):
    """Maintains the desired number of pods for each ReplicaSet or ReplicationController."""

    def __init__(self, environment: Environment, resource: Resource) -> None:
        super().__init__(environment, resource)
        self._owners.add_index("controller", controller_uids)

    def selector(self, owner: JsonObject) -> LabelSelector:
        """Return the pod selector of a ReplicaSet or ReplicationController."""
        return selector_of(owner)

    async def reconcile(self, key: str) -> None:
        """Create or delete pods, and update the status."""
        owner = self._owners.get(key)
        if owner is None:
            self._expectations.forget(key)
            return
        pods = await self.claimed(owner)
        failure: Failure | None = None
        if self.expectations_met(key) and not is_deleting(owner):
            failure = await self._scale(key, owner, pods)
        await self._write_status(owner, pods, failure)
        now = self.clock.unix()
        due = replica_plan.next_available_at(owner, pods, now=now)
        if due is not None:
            self.enqueue_after(key, due - now)
        if failure is not None:
            raise failure.error

    async def _scale(
        self, key: str, owner: JsonObject, pods: Sequence[JsonObject]
    ) -> Failure | None:
        plan = replica_plan.plan(owner, pods, self._siblings(owner), now=self.clock.unix())
        if plan.create:
            pod = from_template(owner, object_at(owner, "spec", "template"))
            return await self.create_pods(key, owner, [pod] * plan.create)
        if plan.delete:
            return await self.delete_pods(key, owner, plan.delete)
        return None

    def _siblings(self, owner: JsonObject) -> list[JsonObject]:
        """Return the pods of all ReplicaSets that have the same controller as `owner`."""
        family = controller_of(owner)
        owners = (
            self._owners.by_index("controller", string_at(family, "uid")) if family else [owner]
        )
        return [
            pod for sibling in owners for pod in self._pods.by_index("controller", uid_of(sibling))
        ]

    async def _write_status(
        self, owner: JsonObject, pods: Sequence[JsonObject], failure: Failure | None
    ) -> None:
        now = self.clock.unix()
        wanted = replica_plan.status(
            owner,
            pods,
            self._condition(owner, failure),
            is_acted_on=self._expectations.are_met(key_of(owner), self.clock.monotonic()),
            now=now,
        )
        await update_status(self._api, self._resource, owner, wanted)

    def _condition(self, owner: JsonObject, failure: Failure | None) -> JsonObject | None:
        """Return the ReplicaFailure condition, which persists until the next scaling attempt."""
        before = condition(owner, "ReplicaFailure")
        key = key_of(owner)
        if failure is None:
            waits = not self._expectations.are_met(key, self.clock.monotonic())
            return before if before and waits else None
        if string_at(before, "reason") == failure.reason:
            return before
        new_condition: JsonObject = {
            "type": "ReplicaFailure",
            "status": "True",
            "reason": failure.reason,
            "message": str(failure.error),
        }
        return with_transition_time(new_condition, None, self.clock.unix())
