"""Establishes CRDs, serves their custom resources, and finalizes deleted CRDs."""

import logging
from functools import cached_property

from kvstore_kube.apiserver.bootstrap import MANAGER
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.registry import deleting, rules, writing
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.request.options import DeleteOptions
from kvstore_kube.apiserver.request.user import LOOPBACK_USER
from kvstore_kube.apiserver.storage.store import RpcError
from kvstore_kube.apiserver.storage.watch_cache import Entry
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.crd import custom_resources, established
from kvstore_kube.kube_api.crd.definition import (
    CLEANUP_FINALIZER,
    CustomResource,
    is_established,
)
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, string_at

logger = logging.getLogger(__name__)

DEFINITIONS = BY_PLURAL["apiextensions.k8s.io", "v1", "customresourcedefinitions"]
IDLE_S = 3600.0
RECHECK_S = 0.5
"""How often to retry a CRD that still has objects to delete, or whose update failed."""


class _Definition:
    """A parsed CRD, cached because decoding it and building its schemas is expensive."""

    def __init__(self, entry: Entry) -> None:
        self.entry = entry
        self.content = entry.decoded()

    @cached_property
    def served(self) -> list[CustomResource]:
        """The resources that the CRD defines; empty until it is established."""
        return custom_resources(self.content) if is_established(self.content) else []


class CustomResources:
    """Reconciles the CRDs in the watch cache. Safe to run on several servers concurrently."""

    def __init__(self, context: ServerContext) -> None:
        self._context = context
        self._read: dict[str, _Definition] = {}
        self._is_unfinished = False

    async def run(self) -> None:
        """Reconcile on every change until cancelled."""
        cache = self._context.cache
        while True:
            watcher = cache.watch(self._context.prefix(DEFINITIONS), after=None)
            assert watcher is not None
            await self.refresh()
            while not watcher.has_ended:
                pause_s = RECHECK_S if self._is_unfinished else IDLE_S
                if await watcher.take(pause_s) or self._is_unfinished:
                    await self.refresh()

    async def refresh(self) -> None:
        """Serve established CRDs, establish new ones, and finalize deleted ones."""
        self._is_unfinished = False
        definitions = [one.content for one in self._definitions()]
        if any(map(_is_terminating, definitions)):
            self._serve()  # first, so that no new objects are created
        for definition in definitions:
            try:
                if _is_terminating(definition):
                    await self._clean_up(definition)
                else:
                    await self._establish(definition, definitions)
            except ApiError as error:
                if error.reason in {"NotFound", "Conflict"}:
                    continue  # changed concurrently: the next pass sees the change
                logger.warning("cannot update a CRD: %s", error.message)  # rejected by admission
                self._is_unfinished = True
            except RpcError as failure:
                logger.warning("cannot update a CRD: %s", failure)
                self._is_unfinished = True
        self._serve()

    def _serve(self) -> None:
        self._context.resources.set_custom(
            [resource for definition in self._definitions() for resource in definition.served]
        )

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

    async def _establish(self, definition: JsonObject, others: list[JsonObject]) -> None:
        now = self._context.now()
        wanted = established(definition, others, now)
        if wanted.get("status") == definition.get("status"):
            return

        call = self._call(definition)

        async def change(live: JsonObject) -> JsonObject:
            result = live | {"status": established(live, others, now)["status"]}
            return rules.owned_by_update(call, result, live)

        await writing.modify(call, change)

    async def _clean_up(self, definition: JsonObject) -> None:
        """Delete the custom objects of a terminating CRD, then remove its finalizer."""
        if CLEANUP_FINALIZER not in list_at(definition, "metadata", "finalizers"):
            return
        stored = [one for one in custom_resources(definition) if one.is_stored]
        left = False
        for (
            resource
        ) in stored:  # all versions share their objects; the storage version needs no webhook
            for entry in list(self._context.cache.range(self._context.prefix(resource))):
                obj = entry.decoded()
                call = RegistryCall(
                    context=self._context,
                    resource=resource,
                    user=LOOPBACK_USER,
                    namespace=string_at(obj, "metadata", "namespace"),
                    name=string_at(obj, "metadata", "name"),
                )
                _, is_gone = await deleting.delete(call, DeleteOptions())
                left = left or not is_gone
        if left:
            self._is_unfinished = True
            return  # some have finalizers: `run` retries until they are gone

        async def change(live: JsonObject) -> JsonObject:
            kept = [
                one for one in list_at(live, "metadata", "finalizers") if one != CLEANUP_FINALIZER
            ]
            live["metadata"]["finalizers"] = kept
            return live

        await writing.modify(self._call(definition), change)

    def _call(self, definition: JsonObject) -> RegistryCall:
        return RegistryCall(
            context=self._context,
            resource=DEFINITIONS,
            user=LOOPBACK_USER,
            name=string_at(definition, "metadata", "name"),
            subresource="status",
            manager=MANAGER,
        )


def _is_terminating(definition: JsonObject) -> bool:
    return member(definition, "metadata", "deletionTimestamp") is not None
