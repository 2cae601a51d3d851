"""Rewrites the stored objects of built-in kinds when a cluster changes its release.

kube-apiserver decodes and defaults an object whenever it reads it. This server returns the stored
bytes, so it does that once. Otherwise an update that changes nothing would seem to change, say, a
Job's immutable template, in which 1.33 stores `creationTimestamp: null`.
"""

import logging

from kvstore_kube.apiserver.registry import rules
from kvstore_kube.apiserver.storage import codec
from kvstore_kube.apiserver.storage.store import Modified, Store, Stored
from kvstore_kube.kube_api import catalogue
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.objects import same
from kvstore_kube.kube_api.resource import Resource

logger = logging.getLogger(__name__)

_PAGE = 500


async def migrate(store: Store, root: str) -> None:
    """Bring all objects into the form of the current release. It can be repeated after a crash."""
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
                    await _rewrite(store, resource, stored)
                start = f"{page.items[-1].key}\0"


async def _rewrite(store: Store, resource: Resource, stored: Stored | None) -> None:
    while stored is not None and (value := migrated(resource, stored)) is not None:
        try:
            await store.update(stored.key, value, seen=stored.revision)
        except Modified as conflict:
            stored = conflict.current
        else:
            return


def migrated(resource: Resource, stored: Stored) -> bytes | None:
    """Return a stored object in the form of the current release; None if it stays as it is."""
    try:
        before = codec.decode(stored.value)
        after, dropped = rules.shape(resource)(before)
    except (ApiError, ValueError) as error:
        logger.warning("%s cannot be decoded, and stays as it is: %s", stored.key, error)
        return None
    if dropped:
        logger.warning("%s loses fields that the release lacks: %s", stored.key, ", ".join(dropped))
    after = rules.defaulted(resource, after)
    return None if same(before, after) else codec.stored_bytes(after)
