"""Chooses the release to serve, and records it in the store: a cluster keeps its release."""

import json
import logging

from kvstore_kube.apiserver.config import FORMER_MINOR, Config
from kvstore_kube.apiserver.migration import migrate
from kvstore_kube.apiserver.storage.store import Exists, Modified, Store, Stored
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
        ReleaseError: the release cannot be served with the configured gates and APIs.
    """
    key = f"{config.root}{KEY}"
    while True:
        stored = await store.get(key)
        before = await _recorded(store, config, stored)
        chosen = config.release(config.minor or before or release.current().minor)
        if before not in (None, chosen.minor):
            logger.warning("changing the cluster's release to %s", chosen)
            with release.serve(chosen):
                await migrate(store, config.root, may_drop=True)
        elif before is not None and stored is None:
            with release.serve(chosen):  # a later kube-apiserver may have written it
                await migrate(store, config.root, may_drop=False)
        value = json.dumps({"release": str(chosen)}).encode()
        try:
            if stored is None:
                await store.create(key, value)
            elif stored.value != value:
                await store.update(key, value, seen=stored.revision)
        except (Exists, Modified):
            continue  # another server was faster, and its choice holds unless ours is explicit
        return chosen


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
