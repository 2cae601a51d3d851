"""The namespace controller: deletes a terminating namespace's contents, then finalizes it."""

from dataclasses import dataclass, field

from kvstore_kube.informer.api import ApiError, Ignoring, is_not_found, update_status
from kvstore_kube.informer.conditions import with_transition_time
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.discovery import Discover, IncompleteDiscovery
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import NAMESPACES
from kvstore_kube.kube_api.accessors import conditions_of, finalizers_of, is_deleting
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.resource import Resource

FINALIZER = "kubernetes"
_LATE_CREATIONS_S = 1.0
"""The grace period for objects that were admitted just before the namespace was deleted."""
_REQUEUE_S = 1.0


@dataclass(slots=True)
class _Content:
    """The resources and finalizers that remain in a namespace, and any deletion errors."""

    remaining: dict[str, int] = field(default_factory=dict)
    finalizers: dict[str, int] = field(default_factory=dict)
    discovery_error: str = ""
    delete_errors: list[str] = field(default_factory=list)

    @property
    def is_empty(self) -> bool:
        """Whether the namespace can be finalized."""
        return not (self.remaining or self.discovery_error or self.delete_errors)


class NamespaceController(Controller):
    """Empties namespaces that have a deletionTimestamp, and finalizes them."""

    name = "namespace"
    workers = 5

    def __init__(self, environment: Environment, discover: Discover) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._discover = discover
        self._namespaces = environment.informers.store(NAMESPACES)
        self._seen: dict[str, float] = {}
        self.follow(environment.informers, NAMESPACES)

    async def reconcile(self, key: str) -> None:
        """Delete the content of a namespace; when nothing is left, finalize it."""
        namespace = self._namespaces.get(key)
        if namespace is None:
            self._seen.pop(key, None)
            return
        if not is_deleting(namespace) or FINALIZER not in list_at(namespace, "spec", "finalizers"):
            return
        now = self.clock.monotonic()
        due = self._seen.setdefault(key, now) + _LATE_CREATIONS_S
        if due > now:
            self.queue.add_at(key, due)
            return
        content = await self._delete_content(key)
        if content.is_empty:
            await self._finalize(namespace)
            return
        await self._write_conditions(namespace, content)
        self.enqueue_after(key, _REQUEUE_S)

    async def _delete_content(self, name: str) -> _Content:
        content = _Content()
        try:
            resources = await self._discover()
        except IncompleteDiscovery as error:
            resources, content.discovery_error = error.found, str(error)
        deletable = [
            resource
            for resource in resources
            if resource.is_namespaced and {"delete", "list"} <= {*resource.verbs}
        ]
        pods_first = sorted(
            deletable, key=lambda resource: (resource.plural != "pods", resource.plural)
        )
        for resource in pods_first:
            try:
                await self._delete_all(resource, name, content)
            except ApiError as error:
                if not is_not_found(error):
                    content.delete_errors.append(f"{resource.plural}: {error.message}")
            if resource.plural == "pods" and content.remaining:
                break  # pods may still need the other objects
        return content

    async def _delete_all(self, resource: Resource, name: str, content: _Content) -> None:
        await self._api.delete_collection(resource, name)
        left = (await self._api.list(resource, namespace=name)).items
        if not left:
            return
        group = f".{resource.group}" if resource.group else ""
        content.remaining[f"{resource.plural}{group}"] = len(left)
        for obj in left:
            for finalizer in finalizers_of(obj):
                content.finalizers[finalizer] = content.finalizers.get(finalizer, 0) + 1

    async def _finalize(self, namespace: JsonObject) -> None:
        finalizers = list_at(namespace, "spec", "finalizers")
        kept = [finalizer for finalizer in finalizers if finalizer != FINALIZER]
        spec = {**object_at(namespace, "spec"), "finalizers": kept}
        with Ignoring(is_not_found):
            await self._api.update(NAMESPACES, {**namespace, "spec": spec}, subresource="finalize")

    async def _write_conditions(self, namespace: JsonObject, content: _Content) -> None:
        wanted = _conditions(namespace, content, self.clock.unix())
        status = {**object_at(namespace, "status"), "phase": "Terminating", "conditions": wanted}
        await update_status(self._api, NAMESPACES, namespace, status)


def _conditions(namespace: JsonObject, content: _Content, now: float) -> list[JsonObject]:
    kinds = ", ".join(
        f"{kind} has {count} resource instances"
        for kind, count in sorted(content.remaining.items())
    )
    waits = ", ".join(
        f"{name} in {count} resource instances"
        for name, count in sorted(content.finalizers.items())
    )
    conditions = [
        (
            "NamespaceDeletionDiscoveryFailure",
            content.discovery_error,
            "ResourcesDiscovered",
            "DiscoveryFailed",
            "All resources successfully discovered",
        ),
        (
            "NamespaceDeletionGroupVersionParsingFailure",
            "",
            "ParsedGroupVersions",
            "",
            "All legacy kube types successfully parsed",
        ),
        (
            "NamespaceDeletionContentFailure",
            "; ".join(content.delete_errors),
            "ContentDeleted",
            "ContentDeletionFailed",
            "All content successfully deleted, may be waiting on finalization",
        ),
        (
            "NamespaceContentRemaining",
            kinds and f"Some resources are remaining: {kinds}",
            "ContentRemoved",
            "SomeResourcesRemain",
            "All content successfully removed",
        ),
        (
            "NamespaceFinalizersRemaining",
            waits and f"Some content in the namespace has finalizers remaining: {waits}",
            "ContentHasNoFinalizers",
            "SomeFinalizersRemain",
            "All content-preserving finalizers finished",
        ),
    ]
    before = {string_at(condition, "type"): condition for condition in conditions_of(namespace)}
    updated = []
    for kind, problem, good, bad, text in conditions:
        state = "True" if problem else "False"
        new: JsonObject = {
            "type": kind,
            "status": state,
            "reason": bad if problem else good,
            "message": problem or text,
        }
        updated.append(with_transition_time(new, before.get(kind), now))
    return updated
