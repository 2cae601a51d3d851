"""Establishes CRDs, serves their custom resources, and finalizes deleted CRDs."""

import logging
from collections.abc import Callable
from functools import cached_property

from kvstore_kube.apiserver.bootstrap import MANAGER
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.registry import deleting, rules, writing
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.request.options import DeleteOptions
from kvstore_kube.apiserver.request.user import LOOPBACK_USER
from kvstore_kube.apiserver.storage.entries import Entry
from kvstore_kube.apiserver.storage.store import RpcError
from kvstore_kube.kube_api.accessors import finalizers_of, name_of
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.crd import CustomResource, custom_resources, established
from kvstore_kube.kube_api.crd.status import CLEANUP_FINALIZER, is_established, with_condition
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.objects import JsonObject, member, object_at, string_at

logger = logging.getLogger(__name__)

DEFINITIONS = BY_PLURAL["apiextensions.k8s.io", "v1", "customresourcedefinitions"]
IDLE_S = 3600.0
RECHECK_S = 0.5
"""How often to retry a CRD that still has objects to delete, or whose update failed."""
_CHANGED_MEANWHILE = ("NotFound", "Conflict")
_DELETING = (
    "Terminating",
    "True",
    "InstanceDeletionInProgress",
    "CustomResource deletion is in progress",
)


class _Definition:
    """A parsed CRD, cached because decoding it and building its schemas is expensive."""

    def __init__(self, entry: Entry) -> None:
        self.entry = entry
        self.content = entry.decoded()

    @cached_property
    def served(self) -> list[CustomResource]:
        """The resources that the CRD defines; empty until it is established."""
        return custom_resources(self.content) if is_established(self.content) else []

    @property
    def identity(self) -> tuple[object, ...]:
        """What determines how the objects are served."""
        paths = (("metadata", "uid"), ("spec",), ("status", "acceptedNames"))
        return tuple(member(self.content, *path) for path in paths)


class CustomResources:
    """Reconciles the CRDs in the watch cache. Safe to run on several servers concurrently."""

    def __init__(self, context: ServerContext) -> None:
        self._context = context
        self._read: dict[str, _Definition] = {}
        self._served: dict[str, _Definition] = {}
        self._is_unfinished = False

    async def run(self) -> None:
        """Reconcile on every change until cancelled."""
        cache = self._context.cache
        while True:
            await cache.is_ready.wait()
            watcher = cache.watch(self._context.prefix(DEFINITIONS), after=None)
            assert watcher is not None
            await self.refresh()
            while not watcher.has_ended:
                pause_s = RECHECK_S if self._is_unfinished else IDLE_S
                is_due = await watcher.take(pause_s) or self._is_unfinished
                if is_due and not cache.is_obsolete:
                    await self.refresh()

    async def refresh(self) -> None:
        """Serve established CRDs, establish new ones, and finalize deleted ones."""
        self._is_unfinished = False
        definitions = [definition.content for definition in self._definitions()]
        if any(map(_is_terminating, definitions)):
            self._serve()  # first, so that no new objects are created
        for index, definition in enumerate(definitions):
            try:
                if _is_terminating(definition):
                    await self._clean_up(definition)
                else:  # the next ones must see which names this one got
                    definitions[index] = await self._establish(definition, definitions)
            except (ApiError, RpcError) as failure:
                self._is_unfinished = True
                if not (isinstance(failure, ApiError) and failure.reason in _CHANGED_MEANWHILE):
                    logger.warning("cannot update a CRD: %s", failure)
        self._serve()

    def _serve(self) -> None:
        context, before = self._context, self._served
        self._served = {
            definition.entry.key: definition
            for definition in self._definitions()
            if definition.served
        }
        context.resources.set_custom(
            [r for definition in self._served.values() for r in definition.served]
        )
        for key, old in before.items():
            new, resource = self._served.get(key), old.served[0]
            is_stale = new is None or (new is not old and new.identity != old.identity)
            if is_stale and not context.resources.overlaps_built_in(resource):
                # Their clients watch again, and get objects shaped by the new schema, or 404.
                context.cache.end_watchers(context.prefix(resource))

    def _definitions(self) -> list[_Definition]:
        """Return all CRDs, reusing the parsed form of those that have not changed."""
        before = self._read
        self._read = {}
        for entry in self._context.cache.range(self._context.prefix(DEFINITIONS)):
            known = before.get(entry.key)
            if known is None or known.entry is not entry:
                known = _Definition(entry)
            self._read[entry.key] = known
        return list(self._read.values())

    async def _establish(self, definition: JsonObject, others: list[JsonObject]) -> JsonObject:
        now = self._context.now()
        return await self._set_status(definition, lambda live: established(live, others, now))

    async def _set_status(
        self, definition: JsonObject, changed: Callable[[JsonObject], JsonObject]
    ) -> JsonObject:
        """Store the status that `changed` gives a CRD, unless it has it; return the CRD."""
        if changed(definition)["status"] == definition.get("status"):
            return definition
        call = self._call(definition)

        async def change(live: JsonObject) -> JsonObject:
            return rules.owned_by_update(call, changed(live), live)

        return (await writing.modify(call, change)).obj

    async def _delete_objects(self, resource: CustomResource) -> bool:
        """Delete all objects of a resource, and return whether they are gone."""
        if self._context.resources.overlaps_built_in(resource):
            return True  # the objects under its keys are not its own
        are_gone = True
        for entry in list(self._context.cache.range(self._context.prefix(resource))):
            metadata = object_at(entry.decoded(), "metadata")
            call = RegistryCall(
                context=self._context,
                resource=resource,
                user=LOOPBACK_USER,
                namespace=string_at(metadata, "namespace"),
                name=string_at(metadata, "name"),
            )
            _, is_gone = await deleting.delete(call, DeleteOptions())
            are_gone = are_gone and is_gone
        return are_gone

    async def _clean_up(self, definition: JsonObject) -> None:
        """Delete the custom objects of a terminating CRD, then remove its finalizer."""
        if CLEANUP_FINALIZER not in finalizers_of(definition):
            return
        # All versions share their objects, and the storage version needs no webhook.
        stored = next(
            (version for version in custom_resources(definition) if version.is_stored), None
        )
        if stored is not None and not await self._delete_objects(stored):
            self._is_unfinished = True  # some have finalizers: `run` retries until they are gone
            now = self._context.now()
            await self._set_status(definition, lambda live: with_condition(live, _DELETING, now))
            return

        async def change(live: JsonObject) -> JsonObject:
            kept = [
                finalizer for finalizer in finalizers_of(live) if finalizer != CLEANUP_FINALIZER
            ]
            live["metadata"]["finalizers"] = kept
            return live

        await writing.modify(self._call(definition), change)

    def _call(self, definition: JsonObject) -> RegistryCall:
        return RegistryCall(
            context=self._context,
            resource=DEFINITIONS,
            user=LOOPBACK_USER,
            name=name_of(definition),
            subresource="status",
            manager=MANAGER,
        )


def _is_terminating(definition: JsonObject) -> bool:
    return member(definition, "metadata", "deletionTimestamp") is not None
