"""The garbage collector: background, foreground and orphan cascading deletion."""

import asyncio
import logging
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from kvstore_kube.controllers.garbage_collection.ownership_graph import (
    FOREGROUND,
    ORPHAN,
    Node,
    OwnershipGraph,
)
from kvstore_kube.informer.api import (
    ApiError,
    DeleteOptions,
    Ignoring,
    PatchKind,
    Ref,
    Unreachable,
    delete_if_there,
    get_if_there,
    is_not_found,
    ref_to,
)
from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.discovery import Discover, IncompleteDiscovery
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.reflector import Reflector
from kvstore_kube.informer.store import Change, Store
from kvstore_kube.kube_api.accessors import (
    finalizers_of,
    is_deleting,
    namespace_of,
    owners_of,
    uid_of,
)
from kvstore_kube.kube_api.objects import JsonObject, string_at
from kvstore_kube.kube_api.resource import Resource

logger = logging.getLogger(__name__)

_DISCOVER_EVERY_S = 30.0
_DISCOVER_NEW_S = 0.05
"""The first pause before looking for a new CRD's resource; it doubles while that is not served."""
_DEFINITIONS = ("apiextensions.k8s.io", "customresourcedefinitions")
_VERIFY_EVERY_S = 10.0
_IGNORED = {("", "events"), ("events.k8s.io", "events")}


@dataclass(slots=True)
class _Owners:
    """The owners of an object: existing, gone, or waiting for their dependents to go."""

    solid: list[str] = field(default_factory=list)
    dangling: list[str] = field(default_factory=list)
    waiting: list[str] = field(default_factory=list)


class GarbageCollector(Controller):
    """Deletes objects whose owners are gone.

    It monitors every resource that supports list, watch and delete. Queue keys are UIDs.
    """

    name = "garbagecollector"
    workers = 5

    def __init__(self, environment: Environment, discover: Discover) -> None:
        super().__init__(environment.clock)
        self._api = environment.api
        self._entropy = environment.entropy
        self._recorder = environment.recorder
        self._discover = discover
        self._graph = OwnershipGraph()
        self._resources: dict[tuple[str, str], Resource] = {}
        self._followed: dict[tuple[str, str], asyncio.Task[None]] = {}
        self._awaited: set[tuple[str, str]] = set()
        """The resources of CRDs that discovery has not listed yet."""
        self._has_new_definition = asyncio.Event()

    async def run(self) -> None:
        """Run the resource monitors and the workers until canceled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._follow_all(tasks))
            tasks.create_task(super().run())

    async def _follow_all(self, tasks: asyncio.TaskGroup) -> None:
        pause_s = _DISCOVER_NEW_S
        while True:
            try:
                resources = await self._discover()
            except IncompleteDiscovery as error:
                resources = error.found
            except (ApiError, Unreachable) as error:
                logger.warning("resources unknown", extra={"error": str(error)})
                await asyncio.sleep(1.0)
                continue
            wanted = {
                (resource.group, resource.plural): resource
                for resource in resources
                if {"delete", "list", "watch"} <= {*resource.verbs}
                and (resource.group, resource.plural) not in _IGNORED
            }
            for key in sorted(self._followed.keys() - wanted.keys()):
                self._followed.pop(key).cancel()
            if wanted.keys() - self._resources.keys():
                for node in self._graph.virtual():  # its kind may be among the new ones
                    self.enqueue(node.uid)
            self._resources = wanted
            self._awaited -= wanted.keys()
            for key, resource in wanted.items():
                if key not in self._followed:
                    reflector = self._reflector(resource)
                    self._followed[key] = tasks.create_task(reflector.run())
            pause_s = min(2 * pause_s, _DISCOVER_EVERY_S) if self._awaited else _DISCOVER_EVERY_S
            with suppress(TimeoutError):
                async with asyncio.timeout(pause_s):
                    await self._has_new_definition.wait()
                pause_s = _DISCOVER_NEW_S
                await asyncio.sleep(pause_s)
            self._has_new_definition.clear()

    def _definition_changed(self, change: Change) -> None:
        """Look for a new CRD's resource now: a test is over long before the periodic discovery."""
        key = (
            string_at(change.object, "spec", "group"),
            string_at(change.object, "status", "acceptedNames", "plural"),
        )
        if change.new is None:
            self._awaited.discard(key)
        elif key[1] and key not in self._resources:
            self._awaited.add(key)
            self._has_new_definition.set()

    def _reflector(self, resource: Resource) -> Reflector:
        def notify(changes: Sequence[Change]) -> None:
            for change in changes:
                self.observe(resource, change)
                if (resource.group, resource.plural) == _DEFINITIONS:
                    self._definition_changed(change)

        return Reflector(self._api, resource, Store(), notify, self._entropy)

    def observe(self, resource: Resource, change: Change) -> None:
        """Apply a watch event to the dependency graph, and enqueue the affected objects."""
        if change.new is None or (
            change.old is not None and uid_of(change.old) != uid_of(change.new)
        ):
            assert change.old is not None, "a change of nothing"
            for uid in sorted(self._graph.remove_deleted(uid_of(change.old))):
                self.enqueue(uid)
        if change.new is not None:
            for uid in sorted(self._graph.put(resource, change.new)):
                self.enqueue(uid)

    async def reconcile(self, key: str) -> None:
        """Process the object whose UID is `key`."""
        node = self._graph.node(key)
        if node is None:
            return
        if node.ref is None:
            await self._verify(node)
            return
        live = await self._live(node.ref, node.uid)
        if live is None:
            for uid in sorted(self._graph.remove(node.uid)):
                self.enqueue(uid)
            return
        if is_deleting(live):
            await self._finish_deletion(node, live)
            return
        if node.owners:
            await self._attempt_to_delete(node, live)

    async def _verify(self, node: Node) -> None:
        """Look up a virtual owner in the API server, and enqueue its dependents if it is gone."""
        if self._graph.is_deleted(node.uid):
            return  # its dependents were enqueued then
        ref = self._ref_of(*node.claimed)
        if ref is None or await self._owner(ref, node.uid) is not None:
            self._verify_later(node.uid)
            return
        for dependent in sorted(node.dependents):
            self.enqueue(dependent)

    def _verify_later(self, uid: str) -> None:
        """Poll an owner until a monitor has seen it: if it goes before that, there is no event."""
        node = self._graph.node(uid)
        if node is not None and node.ref is None and any(node.claimed):
            self.enqueue_after(uid, _VERIFY_EVERY_S)

    def _ref_of(self, api_version: str, kind: str, namespace: str, name: str) -> Ref | None:
        """Return the object that an ownerReference names, if its kind is served in any version."""
        group, _, version = api_version.rpartition("/")
        for resource in self._resources.values():
            if (resource.group, resource.kind) == (group, kind):
                if resource.version != version:
                    resource = replace(resource, version=version)  # noqa: PLW2901  # returned immediately
                return Ref(resource, namespace if resource.is_namespaced else "", name)
        return None

    async def _owner(self, ref: Ref, uid: str) -> JsonObject | None:
        """Fetch an owner from the API server; None if it no longer exists.

        Raises:
            ApiError: its existence is unknown, for example because its version is no longer served.
        """
        try:
            live = await self._api.get(ref)
        except ApiError as error:
            if is_not_found(error) and string_at(error.details, "name"):
                return None
            raise
        return live if uid_of(live) == uid else None

    async def _live(self, ref: Ref, uid: str) -> JsonObject | None:
        live = await get_if_there(self._api, ref)
        return live if live is not None and uid_of(live) == uid else None

    # --- objects that are being deleted

    async def _finish_deletion(self, node: Node, live: JsonObject) -> None:
        finalizers = finalizers_of(live)
        if ORPHAN in finalizers:
            for dependent in self._graph.dependents(node.uid):
                await self._drop_owners(dependent, [node.uid])
            await self._drop_finalizer(node, live, ORPHAN)
        elif FOREGROUND in finalizers:
            dependents = self._graph.dependents(node.uid)
            blocking = [dependent for dependent in dependents if dependent.blocks(node.uid)]
            for dependent in self._graph.dependents(node.uid):
                self.enqueue(dependent.uid)
            if not blocking:
                await self._drop_finalizer(node, live, FOREGROUND)

    async def _drop_finalizer(self, node: Node, live: JsonObject, name: str) -> None:
        assert node.ref is not None, "a virtual object has no finalizers"
        kept = [finalizer for finalizer in finalizers_of(live) if finalizer != name]
        await self._patch(
            node.ref,
            {"finalizers": kept, "resourceVersion": string_at(live, "metadata", "resourceVersion")},
        )

    # --- objects with owners

    async def _attempt_to_delete(self, node: Node, live: JsonObject) -> None:
        assert node.ref is not None, "a virtual object has no owners"
        owners = owners_of(live)
        if not owners:
            return
        classified = await self._classify(live, owners)
        if classified.solid:
            if classified.dangling or classified.waiting:
                await self._drop_owners(node, classified.dangling + classified.waiting)
            return
        dependents = self._graph.dependents(node.uid)
        has_blockers = any(not dependent.is_terminating for dependent in dependents)
        finalizers = finalizers_of(live)
        if classified.waiting and has_blockers:
            policy = "Foreground"
        elif ORPHAN in finalizers:
            policy = "Orphan"
        else:
            policy = "Foreground" if FOREGROUND in finalizers else "Background"
        options = DeleteOptions(
            uid=node.uid,
            resource_version=string_at(live, "metadata", "resourceVersion"),
            propagation=policy,
        )
        await delete_if_there(self._api, node.ref, options)

    async def _classify(self, dependent: JsonObject, owners: Sequence[JsonObject]) -> _Owners:
        namespace = namespace_of(dependent)
        classified = _Owners()
        for owner in owners:
            uid = string_at(owner, "uid")
            ref = self._ref_of(
                string_at(owner, "apiVersion"),
                string_at(owner, "kind"),
                namespace,
                string_at(owner, "name"),
            )
            if ref is not None and ref.resource.is_namespaced and not namespace:
                self._warn_invalid_namespace(dependent, owner)
                classified.solid.append(uid)  # it cannot be looked up, so it may exist
                continue
            if self._graph.is_deleted(uid):
                classified.dangling.append(uid)
                continue
            if ref is None:
                classified.solid.append(uid)  # its kind is not served now, but it may exist
                self._verify_later(uid)
                continue
            live = await self._owner(ref, uid)
            if live is None:
                node = self._graph.node(uid)
                if node is not None and node.ref is not None and node.ref.namespace != namespace:
                    self._warn_invalid_namespace(dependent, owner)
                classified.dangling.append(uid)
            elif self._waits(live):
                classified.waiting.append(uid)
            else:
                classified.solid.append(uid)
                self._verify_later(uid)
        return classified

    def _warn_invalid_namespace(self, dependent: JsonObject, owner: JsonObject) -> None:
        """Emit a warning event for an ownerReference that crosses namespaces."""
        namespace = namespace_of(dependent)
        version, kind, name, uid = (
            string_at(owner, part) for part in ("apiVersion", "kind", "name", "uid")
        )
        shown = f"[{version}/{kind}, namespace: {namespace}, name: {name}, uid: {uid}]"
        why = f'ownerRef {shown} does not exist in namespace "{namespace}"'
        self._recorder.warning(dependent, "OwnerRefInvalidNamespace", why)

    def _waits(self, live: JsonObject) -> bool:
        return is_deleting(live) and FOREGROUND in finalizers_of(live)

    async def _drop_owners(self, node: Node, uids: Sequence[str]) -> None:
        """Remove ownerReferences from an object, unless it has been deleted or recreated."""
        if node.ref is None:
            return
        live = await self._live(node.ref, node.uid)
        if live is None:
            return
        kept = [owner for owner in owners_of(live) if string_at(owner, "uid") not in uids]
        ref = ref_to(node.ref.resource, live)
        version = string_at(live, "metadata", "resourceVersion")
        await self._patch(ref, {"ownerReferences": kept, "resourceVersion": version})

    async def _patch(self, ref: Ref, metadata: JsonObject) -> None:
        with Ignoring(is_not_found):
            await self._api.patch(ref, {"metadata": metadata}, kind=PatchKind.MERGE)
