"""Chooses the release to serve, and records it in the store: a cluster keeps its release."""

import json
import logging
from contextlib import suppress

from kvstore_kube.apiserver.config import FORMER_MINOR, Config
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.migration import migrate
from kvstore_kube.apiserver.storage.store import Exists, Modified, RpcError, Store, Stored, is_full
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.release import Release, ReleaseError

logger = logging.getLogger(__name__)

KEY = "kvstore.release"
"""The key below the root. No resource's prefix is a prefix of it, and its value is an object."""


async def settle(store: Store, config: Config) -> Release:
    """Return the configured release, else the cluster's, else the default; and record it.

    If that changes the cluster's release, its objects are migrated first. So are those of a
    cluster without a record, since kvstore 0.1 lacked some of 1.33's defaults.

    Raises:
        ReleaseError: the release cannot be served with the configured gates and APIs, or the store
            is too full to change it.
    """
    while True:
        stored = await store.get(f"{config.root}{KEY}")
        before = await _recorded(store, config, stored)
        chosen = config.release(config.minor or before or release.current().minor)
        try:
            with release.serve(chosen):
                await _record(store, config.root, stored, before)
        except (Exists, Modified):
            continue  # another server was faster, and its choice holds unless ours is explicit
        except RpcError as failure:
            if not is_full(failure):
                raise
            if before not in (None, chosen.minor):
                raise ReleaseError(
                    f"cannot change the cluster's release to {chosen}: {failure}. Make room in the"
                    " store, or start without --emulated-version"
                ) from failure
            logger.warning("the store is full: the release will be recorded when it has room")
        return chosen


async def ensure(context: ServerContext, config: Config) -> None:
    """Record the served release in a store without a record: one that was full, or replaced."""
    entry, served = context.cache.get(f"{config.root}{KEY}"), release.current()
    if entry is None:
        with suppress(Exists):  # another server was faster
            await _record(context.store, config.root, None, served.minor)
    elif (recorded := entry.decoded().get("release")) != str(served):
        logger.warning("the store is of release %s, not %s: restart this server", recorded, served)


async def _record(store: Store, root: str, stored: Stored | None, before: int | None) -> None:
    """Migrate the objects from the release `before` to the current one, and record that."""
    chosen = release.current()
    if before not in (None, chosen.minor):
        logger.warning("changing the cluster's release to %s", chosen)
        await migrate(store, root, may_drop=True)
    elif before is not None and stored is None:
        await migrate(store, root, may_drop=False)  # a later kube-apiserver may have written it
    value = json.dumps({"release": str(chosen)}).encode()
    if stored is None:
        await store.create(f"{root}{KEY}", value)
    elif stored.value != value:
        await store.update(stored.key, value, seen=stored.revision)


async def _recorded(store: Store, config: Config, stored: Stored | None) -> int | None:
    """Return the cluster's release: None for a new cluster, and 0 for one that is not supported."""
    if stored is None:
        is_new = await store.get(f"{config.root}namespaces/default") is None
        return None if is_new else FORMER_MINOR
    try:
        return release.minor_of(json.loads(stored.value)["release"])
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        if config.minor is not None:
            return 0
        raise ReleaseError(
            f"cannot serve the release that {stored.key} records ({error}):"
            " choose one with --emulated-version"
        ) from error
