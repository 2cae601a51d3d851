"""Checks that only read, so that a mistaken command harms no cluster and no running migration."""

import asyncio
import contextlib
from dataclasses import replace

from kvstore.base.cluster_version import STANDBY
from kvstore.base.errors import Code, Compacted, FutureRevision, RpcError
from kvstore.client import EVERYTHING, AsyncClient, calls
from kvstore.migration.destination import (
    ANY_KEY,
    START_OVER,
    TRANSIENT,
    Destination,
    MigrationFailed,
    is_standby,
    revision_of,
    together,
)

_SAMPLE_KEYS = 1000
_VERSION_ATTEMPTS = 15
_RETRY_S = 0.2
_PROBE_S = 2.0
_CHECK_SOURCE = "check that --endpoints is the cluster that the snapshot came from"


async def check_clusters(source: AsyncClient, destination: Destination) -> None:
    """Raise MigrationFailed unless the destination is a standby that can follow this source."""
    await _require_one_cluster(source, "--endpoints must list only etcd's members")
    # The cluster ID of a standby depends on its snapshot, and on the flag.
    await _require_one_cluster(
        destination,
        "check DESTINATION, and restore every member from the same file, with --standby",
    )
    if await is_standby(source):
        mistake = "names it twice" if await is_standby(destination) else "has the two swapped"
        raise MigrationFailed(
            f"the source is a standby, so the command {mistake}: --endpoints is the etcd, and"
            " DESTINATION is the standby"
        )
    await destination.require_standby()
    try:
        await source.auth_status()
    except RpcError as error:
        if error.code is not Code.UNIMPLEMENTED:
            raise
        raise MigrationFailed("the source must be etcd 3.5 or later: move offline") from error
    await _require_version(destination)
    await destination.catch_up()  # the verification needs every listed member
    await _require_same_origin(source, destination)


async def _require_version(destination: Destination) -> None:
    """Keep out members of older releases, which would treat the standby as an ordinary cluster."""
    for _ in range(_VERSION_ATTEMPTS):  # it rises just after the last member has started
        if (await destination.exchange(calls.cluster_version())).version >= STANDBY:
            return
        await asyncio.sleep(_RETRY_S)
    raise MigrationFailed(
        f"the standby's cluster version is below {STANDBY}: start all of its members, without"
        " --cluster-version-max. `kvstorectl cluster-version status` shows which one is missing."
    )


async def _require_one_cluster(client: AsyncClient, advice: str) -> None:
    """Compare the cluster IDs of the endpoints that respond."""
    by_cluster: dict[int, str] = {}

    async def ask(endpoint: str) -> None:
        call = replace(calls.status(), endpoint=endpoint)
        with contextlib.suppress(RpcError):  # the source may lack a member; later calls report it
            status = await client.within(_PROBE_S).exchange(call)
            by_cluster.setdefault(status.header.cluster_id, endpoint)

    await together(map(ask, client.endpoints if len(client.endpoints) > 1 else ()))
    if len(by_cluster) > 1:
        raise MigrationFailed(
            f"{' and '.join(sorted(by_cluster.values()))} belong to different clusters: {advice}"
        )


async def require_lost(source: AsyncClient) -> None:
    """Raise MigrationFailed if the source has a quorum: both clusters would accept writes."""
    try:
        await revision_of(source.within(_PROBE_S))
    except TRANSIENT:
        return
    raise MigrationFailed(
        "the source still works, so use --take-over, which loses no writes. To abandon it anyway,"
        " stop it first."
    )


async def _require_same_origin(source: AsyncClient, destination: Destination) -> None:
    """Compare the number of keys, and the revisions of the first ones."""
    while True:
        copies = await destination.range(EVERYTHING, limit=_SAMPLE_KEYS, keys_only=True)
        revision = copies.header.revision
        try:
            originals = await source.range(
                EVERYTHING, limit=_SAMPLE_KEYS, keys_only=True, revision=revision
            )
        except FutureRevision as error:
            raise MigrationFailed(
                f"the standby is at revision {revision}, but the source only at"
                f" {await revision_of(source)}: {_CHECK_SOURCE}"
            ) from error
        except Compacted as error:
            if await _has_revision(source, revision + 1):
                return  # enough to follow it; HashKV is compared before a takeover
            await asyncio.sleep(_RETRY_S)
            if await revision_of(destination) > revision:
                continue  # another command is still copying
            raise MigrationFailed(
                f"the source has compacted its history past the standby's revision {revision}:"
                f" {_CHECK_SOURCE}. If it is: {START_OVER}"
            ) from error
        first, second = (
            (page.count, [(kv.key, kv.mod_revision) for kv in page]) for page in (originals, copies)
        )
        if first != second:
            raise MigrationFailed(f"the keys differ at revision {revision}: {_CHECK_SOURCE}")
        return


async def _has_revision(source: AsyncClient, revision: int) -> bool:
    try:
        await source.range(ANY_KEY, revision=revision, count_only=True)
    except Compacted:
        return False
    return True
