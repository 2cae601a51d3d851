"""Rewrites the stored objects of built-in kinds when a cluster changes its release.

kube-apiserver decodes and defaults an object whenever it reads it. This server returns the stored
bytes, so it does that once. Otherwise an update that changes nothing would seem to change, say, a
Job's immutable template, in which 1.33 stores `creationTimestamp: null`.
"""

import json
import logging

from kvstore_kube.apiserver.registry import rules
from kvstore_kube.apiserver.storage import codec
from kvstore_kube.apiserver.storage.store import Modified, Store, Stored
from kvstore_kube.kube_api import catalogue
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.objects import JsonObject, compact, list_at, object_at, same
from kvstore_kube.kube_api.resource import Resource

logger = logging.getLogger(__name__)

_PAGE = 500
_TEMPLATES = catalogue.BY_PLURAL["", "v1", "podtemplates"]
_OWNERS = (("apps/v1", "StatefulSet"), ("apps/v1", "DaemonSet"))


async def migrate(store: Store, root: str, *, may_drop: bool) -> None:
    """Bring all objects into the form of the current release. It can be repeated after a crash.

    Unless it `may_drop` fields that the release lacks, the objects that have some stay as they are.
    """
    for resource in catalogue.served():
        # Rewriting an Event would detach it from the lease that expires it.
        if (
            "watch" in resource.verbs
            and resource.kind != "Event"
            and rules.is_stored_form(resource)
        ):
            start, end = f"{root}{resource.key_prefix}/", f"{root}{resource.key_prefix}0"
            while (page := await store.list(start, end, limit=_PAGE)).items:
                for stored in page.items:
                    await _rewrite(store, resource, stored, may_drop=may_drop)
                start = f"{page.items[-1].key}\0"


async def _rewrite(
    store: Store, resource: Resource, stored: Stored | None, *, may_drop: bool
) -> None:
    while stored is not None and (value := _migrated(resource, stored, may_drop=may_drop)):
        try:
            await store.update(stored.key, value, seen=stored.revision)
        except Modified as conflict:
            stored = conflict.current
        else:
            return


def _migrated(resource: Resource, stored: Stored, *, may_drop: bool) -> bytes | None:
    """Return a stored object in the form of the current release; None if it stays as it is."""
    try:
        before = codec.decode(stored.value)
        after, dropped = rules.shape(resource)(before)
        if resource.kind == "ControllerRevision":
            after = _with_current_template(after)
    except (ApiError, ValueError) as error:
        logger.warning("%s cannot be decoded, and stays as it is: %s", stored.key, error)
        return None
    if dropped and not may_drop:
        return None
    if dropped:
        logger.warning("%s loses fields that the release lacks: %s", stored.key, ", ".join(dropped))
    after = rules.defaulted(resource, after)
    return None if same(before, after) else codec.stored_bytes(after)


def _with_current_template(revision: JsonObject) -> JsonObject:
    """Migrate a revision's template like its owner's; if they differed, a rollout would start."""
    owners = list_at(revision, "metadata", "ownerReferences")
    template = dict(object_at(revision, "data", "spec", "template"))
    if template.pop("$patch", None) != "replace" or not any(
        (owner.get("apiVersion"), owner.get("kind")) in _OWNERS for owner in owners
    ):
        return revision
    holder, dropped = rules.shape(_TEMPLATES)({"template": template})
    if dropped:
        return revision
    template = rules.defaulted(_TEMPLATES, holder)["template"] | {"$patch": "replace"}
    data = revision["data"] | {"spec": revision["data"]["spec"] | {"template": template}}
    return revision | {"data": json.loads(compact(data))}  # kubectl expects sorted keys
