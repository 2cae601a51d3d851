"""The disruption controller: computes how many evictions each PodDisruptionBudget allows.

The API server decrements that number on each eviction.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from kvstore_kube.controllers.common.ownership import controller_of
from kvstore_kube.controllers.common.pod_state import is_ready
from kvstore_kube.controllers.workloads.replica_plan import wanted_replicas
from kvstore_kube.controllers.workloads.rollout import share
from kvstore_kube.informer.api import ApiError, Ref, is_not_found, update_status
from kvstore_kube.informer.conditions import with_conditions
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.discovery import Discover, Kinds, UnknownKind, kind_of
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import (
    DEPLOYMENTS,
    POD_DISRUPTION_BUDGETS,
    PODS,
    REPLICA_SETS,
    REPLICATION_CONTROLLERS,
    STATEFUL_SETS,
)
from kvstore_kube.informer.store import Change, key_of
from kvstore_kube.kube_api.accessors import (
    conditions_of,
    is_deleting,
    labels_of,
    name_of,
    namespace_of,
    uid_of,
)
from kvstore_kube.kube_api.objects import JsonObject, integer_at, member, object_at, string_at
from kvstore_kube.kube_api.pod_resources import is_finished
from kvstore_kube.kube_api.selectors import label_selector
from kvstore_kube.kube_api.times import unix_of

_DELETION_TIMEOUT_S = 120.0
"""An eviction whose deletion is not observed within this time is assumed to have failed."""
_SCALED = (REPLICATION_CONTROLLERS, REPLICA_SETS, DEPLOYMENTS, STATEFUL_SETS)


class UnknownScale(Exception):
    """The expected number of pods cannot be determined."""


@dataclass(frozen=True, slots=True)
class Need:
    """A budget's `expectedPods` and `desiredHealthy`."""

    expected: int
    healthy: int


def need(budget: JsonObject, pods: int, scale: int) -> Need:
    """Evaluate a budget for `pods` existing pods, whose controllers specify `scale` replicas."""
    least = member(budget, "spec", "minAvailable")
    if isinstance(least, int):
        return Need(pods, least)
    if least is not None:
        return Need(scale, share(least, scale, rounds_up=True))
    most = member(budget, "spec", "maxUnavailable")
    if most is None:
        return Need(pods, 1)
    return Need(scale, max(scale - share(most, scale, rounds_up=True), 0))


def still_disrupted(
    budget: JsonObject, pods: Sequence[JsonObject], *, now: float
) -> dict[str, str]:
    """Return the entries of `disruptedPods` that have neither been observed nor expired."""
    not_deleted = {name_of(pod) for pod in pods if not is_deleting(pod)}
    return {
        name: stamp
        for name, stamp in object_at(budget, "status", "disruptedPods").items()
        if name in not_deleted and unix_of(stamp) + _DELETION_TIMEOUT_S > now
    }


def blocked_status(budget: JsonObject, why: str, *, now: float) -> JsonObject:
    """Return the fail-safe status, which allows no evictions, for a budget that failed to sync."""
    generation = integer_at(budget, "metadata", "generation")
    new_condition: JsonObject = {
        "type": "DisruptionAllowed",
        "status": "False",
        "reason": "SyncFailed",
        "message": why,
        "observedGeneration": generation,
    }
    before = conditions_of(budget)
    return {
        "currentHealthy": 0,
        "desiredHealthy": 0,
        "expectedPods": 0,
        **object_at(budget, "status"),
        "disruptionsAllowed": 0,
        "observedGeneration": generation,
        "conditions": with_conditions(before, [new_condition], now),
    }


def status(
    budget: JsonObject, pods: Sequence[JsonObject], needed: Need, *, now: float
) -> JsonObject:
    """Compute the budget's new status."""
    disrupted = still_disrupted(budget, pods, now=now)
    settled = [pod for pod in pods if not is_deleting(pod)]
    names = [name_of(pod) for pod in settled if is_ready(pod)]
    healthy = sum(name not in disrupted for name in names)
    allowed = max(healthy - needed.healthy, 0) if needed.expected > 0 else 0
    generation = integer_at(budget, "metadata", "generation")
    new_condition: JsonObject = {
        "type": "DisruptionAllowed",
        "status": "True" if allowed else "False",
        "reason": "SufficientPods" if allowed else "InsufficientPods",
        "message": "",
        "observedGeneration": generation,
    }
    result: JsonObject = {
        "disruptionsAllowed": allowed,
        "currentHealthy": healthy,
        "desiredHealthy": needed.healthy,
        "expectedPods": needed.expected,
        "observedGeneration": generation,
        "conditions": with_conditions(conditions_of(budget), [new_condition], now),
    }
    return result | ({"disruptedPods": disrupted} if disrupted else {})


class DisruptionController(Controller):
    """Maintains the status of every PodDisruptionBudget."""

    name = "disruption"

    def __init__(self, environment: Environment, discover: Discover) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._recorder = environment.recorder
        self._kinds = Kinds(discover)
        informers = environment.informers
        self._budgets = informers.store(POD_DISRUPTION_BUDGETS)
        self._pods = informers.store(PODS)
        self._owners = {
            (resource.group, resource.kind): informers.store(resource) for resource in _SCALED
        }
        self.follow(informers, POD_DISRUPTION_BUDGETS)
        informers.subscribe(PODS, self._pod_changed)
        for resource in _SCALED:
            informers.subscribe(resource, self._owner_changed)

    async def reconcile(self, key: str) -> None:
        """Recompute one budget's status."""
        budget = self._budgets.get(key)
        if budget is None:
            return
        namespace = namespace_of(budget)
        pods = [
            pod
            for pod in self._pods.in_namespace(namespace)
            if _selects(budget, pod) and not is_finished(pod)
        ]
        now = self.clock.unix()
        try:
            scale = await self._scale(pods) if _is_relative(budget) else 0
        except (UnknownScale, UnknownKind) as error:
            text = f"Failed to calculate the number of expected pods: {error}"
            self._recorder.warning(budget, "CalculateExpectedPodCountFailed", text)
            wanted = blocked_status(budget, str(error), now=now)
        else:
            wanted = status(budget, pods, need(budget, len(pods), scale), now=now)
        await update_status(self._api, POD_DISRUPTION_BUDGETS, budget, wanted)
        stamps = object_at(wanted, "disruptedPods").values()
        dues = [unix_of(stamp) + _DELETION_TIMEOUT_S for stamp in stamps]
        if dues:
            self.enqueue_after(key, max(min(dues) - now, 0.0))

    async def _scale(self, pods: Iterable[JsonObject]) -> int:
        """Return the total desired replicas of the pods' controllers, counting each once.

        Raises:
            UnknownScale: a controller has no readable scale subresource.
        """
        sizes: dict[str, int] = {}
        for pod in pods:
            reference = controller_of(pod)
            if reference is None or string_at(reference, "uid") in sizes:
                continue
            namespace = namespace_of(pod)
            if kind_of(reference) not in self._owners:
                size = await self._subresource_scale(reference, namespace)
                if size is not None:
                    sizes[string_at(reference, "uid")] = size
                continue
            owner = self._scaled_owner(pod)
            if owner is not None:
                sizes[uid_of(owner)] = wanted_replicas(owner)
        return sum(sizes.values())

    async def _subresource_scale(self, reference: JsonObject, namespace: str) -> int | None:
        """Read an owner's replicas from its scale subresource; None if it was recreated."""
        resource = await self._kinds.resource_of(reference)
        name = string_at(reference, "name")
        try:
            scale = await self._api.get(Ref(resource, namespace, name), "scale")
        except ApiError as error:
            if not is_not_found(error):
                raise
            kind = f"{resource.plural}.{resource.group}" if resource.group else resource.plural
            text = f'{kind} "{name}" is gone, or has no scale subresource'
            raise UnknownScale(text) from error
        is_same = uid_of(scale) == string_at(reference, "uid")
        return integer_at(scale, "spec", "replicas") if is_same else None

    def _scaled_owner(self, value: JsonObject) -> JsonObject | None:
        """Return the owner that sets the number of pods: for a ReplicaSet, its Deployment."""
        reference = controller_of(value)
        store = None if reference is None else self._owners.get(kind_of(reference))
        if reference is None or store is None:
            return None
        namespace = namespace_of(value)
        owner = store.get(f"{namespace}/{string_at(reference, 'name')}")
        if owner is None or uid_of(owner) != string_at(reference, "uid"):
            return None
        return self._scaled_owner(owner) or owner

    def _pod_changed(self, change: Change) -> None:
        for pod in (change.old, change.new):
            if pod is None:
                continue
            for budget in self._budgets.in_namespace(namespace_of(pod)):
                if _selects(budget, pod):
                    self.enqueue(key_of(budget))

    def _owner_changed(self, change: Change) -> None:
        old, new = change.old, change.new
        if old is not None and new is not None and wanted_replicas(old) == wanted_replicas(new):
            return
        for budget in self._budgets.in_namespace(namespace_of(change.object)):
            self.enqueue(key_of(budget))


def _is_relative(budget: JsonObject) -> bool:
    """Whether a budget depends on the desired replicas of the pods' controllers."""
    least = member(budget, "spec", "minAvailable")
    return isinstance(least, str) or member(budget, "spec", "maxUnavailable") is not None


def _selects(budget: JsonObject, pod: JsonObject) -> bool:
    """Whether a budget selects a pod; an empty selector selects all, a missing one none."""
    return label_selector(member(budget, "spec", "selector")).matches(labels_of(pod))
