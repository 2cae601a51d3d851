"""Typical mistakes of controller authors. Each scenario takes the wrong or the right controller."""

import asyncio
from functools import partial

from kvstore.base.clock import SystemClock
from kvstore_kube.informer import Controller, PatchKind
from kvstore_kube.informer.api import ApiError, Ref, Unreachable, is_already_exists
from kvstore_kube.informer.resources import CONFIG_MAPS
from kvstore_kube.simulation import start_cluster
from tests.simulation.controllers.operator import (
    WIDGET_CRD,
    WIDGETS,
    WidgetController,
    main,
    widget,
    widget_ref,
)

# --- every widget has one child


def child_of(owner, **naming):
    metadata = owner["metadata"]
    reference = {"apiVersion": "example.com/v1", "kind": "Widget", "name": metadata["name"]}
    return {
        "metadata": {
            "namespace": metadata["namespace"],
            "labels": {"widget": metadata["name"]},
            "ownerReferences": [reference | {"uid": metadata["uid"]}],
            **naming,
        }
    }


class TrustsItsCache(WidgetController):
    """Wrong: the cache may not have the child that the last call created."""

    def __init__(self, api, informers):
        super().__init__(api, informers)
        self.children = informers.store(CONFIG_MAPS)
        self.children.add_index(
            "widget", lambda child: child["metadata"].get("labels", {}).values()
        )

    async def reconcile(self, key):
        if found := self.widgets.get(key):
            if not self.children.by_index("widget", found["metadata"]["name"]):
                await self.create_child(found)
            await self.mark_ready(found)

    async def create_child(self, owner):
        await self.api.create(CONFIG_MAPS, child_of(owner, generateName="child-"))


class RetriesItsCreate(WidgetController):
    """Wrong: it asks the API server, not a cache, but repeats a create that had no response."""

    async def reconcile(self, key):
        if found := self.widgets.get(key):
            labels = f"widget={found['metadata']['name']}"
            is_missing = not (await self.api.list(CONFIG_MAPS, labels=labels)).items
            while is_missing:
                try:
                    await self.api.create(CONFIG_MAPS, child_of(found, generateName="child-"))
                    is_missing = False
                except Unreachable:
                    await asyncio.sleep(0.1)
            await self.mark_ready(found)


class NamesItsChild(TrustsItsCache):
    """Right: a second create fails, whatever the cache says."""

    async def create_child(self, owner):
        try:
            await self.api.create(CONFIG_MAPS, child_of(owner, name=owner["metadata"]["name"]))
        except ApiError as error:
            if not is_already_exists(error):
                raise


async def one_child_each(controller, world, *, replicas=1):
    kube = await start_cluster(world, crds=[WIDGET_CRD], controllers="")
    for _ in range(replicas):
        kube.start(partial(main, controller, kube.kubeconfig, elects=replicas > 1))
    for name in "ab":
        await kube.api.create(WIDGETS, widget(name))
    await kube.until(lambda: all("status" in obj for obj in kube.objects(WIDGETS)), stable_for=3)
    owners = sorted(child["metadata"]["labels"]["widget"] for child in kube.objects(CONFIG_MAPS))
    assert owners == ["a", "b"], f"the children belong to {owners}"


# --- every widget has a bucket, outside the cluster, as long as it exists

FINALIZER = "example.com/bucket"


class WaitsForTheDeletion(WidgetController):
    """Wrong: it acts on the edge, and a deletion during a restart has none."""

    def __init__(self, api, informers, *, buckets):
        super().__init__(api, informers)
        self.buckets = buckets

    async def reconcile(self, key):
        if found := self.widgets.get(key):
            self.buckets.add(key)
            await self.mark_ready(found)
        else:
            self.buckets.discard(key)


class UsesAFinalizer(WaitsForTheDeletion):
    """Right: the widget stays until its bucket is gone."""

    async def reconcile(self, key):
        if (found := self.widgets.get(key)) is None:
            return
        metadata = found["metadata"]
        if "deletionTimestamp" in metadata:
            self.buckets.discard(key)
            await self.api.update(WIDGETS, {**found, "metadata": metadata | {"finalizers": []}})
        elif FINALIZER not in metadata.get("finalizers", ()):
            guarded = metadata | {"finalizers": [FINALIZER]}
            await self.api.update(WIDGETS, {**found, "metadata": guarded})
        else:
            self.buckets.add(key)
            await self.mark_ready(found)


async def no_bucket_is_left(controller, world):
    buckets = set()
    kube = await start_cluster(world, crds=[WIDGET_CRD], controllers="")
    kube.start(partial(main, partial(controller, buckets=buckets), kube.kubeconfig))
    await kube.api.create(WIDGETS, widget("a"))
    await kube.until(lambda: buckets)
    await asyncio.sleep(0.5)
    await kube.api.delete(widget_ref("a"))
    await kube.until(lambda: not kube.objects(WIDGETS))
    await kube.until(lambda: not buckets, timeout=30, stable_for=1)


# --- every ConfigMap is annotated with its number of keys


class UpdatesBlindly(Controller):
    """Wrong: it drops the resourceVersion to be rid of conflicts, and so undoes others' writes."""

    def __init__(self, api, informers):
        super().__init__(SystemClock())
        self.api = api
        self.maps = informers.store(CONFIG_MAPS)
        self.follow(informers, CONFIG_MAPS)

    async def reconcile(self, key):
        found = self.maps.get(key)
        wanted = {"keys": str(len(found["data"]))}
        if found["metadata"].get("annotations") != wanted:
            await self.write({**found, "metadata": found["metadata"] | {"annotations": wanted}})

    async def write(self, changed):
        del changed["metadata"]["resourceVersion"]
        await self.api.update(CONFIG_MAPS, changed)


class KeepsTheVersion(UpdatesBlindly):
    """Right: a write that is based on an old state fails, and is retried."""

    async def write(self, changed):
        await self.api.update(CONFIG_MAPS, changed)


async def no_edit_is_lost(controller, world):
    kube = await start_cluster(world, controllers="")
    kube.start(partial(main, controller, kube.kubeconfig))
    ref = Ref(CONFIG_MAPS, "default", "settings")
    metadata = {"namespace": ref.namespace, "name": ref.name}
    await kube.api.create(CONFIG_MAPS, {"metadata": metadata, "data": {"a": ""}})
    for key in "bc":
        await asyncio.sleep(0.8)
        await kube.api.patch(ref, {"data": {key: ""}}, kind=PatchKind.MERGE)

    def is_annotated():
        found = kube.get(ref)
        return found["metadata"].get("annotations") == {"keys": str(len(found["data"]))}

    await kube.until(is_annotated, stable_for=1)
    assert list(kube.get(ref)["data"]) == ["a", "b", "c"], "an edit is lost"


stale_cache = partial(one_child_each, TrustsItsCache)
retried_create = partial(one_child_each, RetriesItsCreate)
missed_deletion = partial(no_bucket_is_left, WaitsForTheDeletion)
blind_update = partial(no_edit_is_lost, UpdatesBlindly)

named_child = partial(one_child_each, NamesItsChild)
two_replicas = partial(one_child_each, NamesItsChild, replicas=2)
finalizer = partial(no_bucket_is_left, UsesAFinalizer)
versioned_update = partial(no_edit_is_lost, KeepsTheVersion)
