"""Compares the whole contents of both clusters, in a time that grows with their size."""

from dataclasses import replace

from kvstore.base.errors import Compacted
from kvstore.client import EVERYTHING, AsyncClient, calls
from kvstore.migration.destination import (
    START_OVER,
    Destination,
    MigrationFailed,
    revision_of,
    together,
)
from kvstore.migration.follower import Follower

_HASH_TIMEOUT_S = 600.0


async def verify(
    source: AsyncClient, destination: Destination, follower: Follower, *, needs_hash: bool
) -> str:
    """Compare the clusters at the follower's revision, and return what was found equal.

    Return "" if the source has moved on so that this revision cannot be compared any more.

    Raises:
        MigrationFailed: they differ.
    """
    revision, latest = follower.revision, await revision_of(source)
    try:
        # Older releases of etcd hash their compact revision only if it is not named.
        wanted = await source.within(_HASH_TIMEOUT_S).hash_kv(0 if latest == revision else revision)
        if latest == revision != wanted.header.revision:
            wanted = await source.within(_HASH_TIMEOUT_S).hash_kv(revision)
        await follower.compact(wanted.compact_revision)
        await destination.catch_up()  # a member that is down fails here, in the usual time
        patient = destination.within(_HASH_TIMEOUT_S)
        replies = await together(
            patient.exchange(replace(calls.hash_kv(revision), endpoint=endpoint))
            for endpoint in destination.endpoints
        )
        hashes = {(result.hash, result.compact_revision) for result in replies}
        if hashes == {(wanted.hash, wanted.compact_revision)}:
            return f"HashKV {wanted.hash} at revision {revision}"
        if latest != revision == replies[0].compact_revision != wanted.compact_revision:
            return ""  # etcd has returned the hash that it saved before compacting to this revision
        await _compare_keys(source, destination, revision)
    except Compacted:
        return ""
    if needs_hash or len(hashes) > 1:
        raise MigrationFailed(
            f"at revision {revision} the keys are equal, but HashKV is not: the source has"
            f" {wanted.hash}, the standby {sorted(own.hash for own in replies)}. If the source was"
            f" ever restored with --bump-revision, pass --skip-hash-check. Otherwise: {START_OVER}"
        )
    return f"all keys at revision {revision}"


async def _compare_keys(source: AsyncClient, destination: Destination, revision: int) -> None:
    originals = aiter(source.scan(EVERYTHING, revision=revision))
    copies = aiter(destination.scan(EVERYTHING, revision=revision))
    while True:
        original, copy = await anext(originals, None), await anext(copies, None)
        if original != copy:
            key = min(kv.key for kv in (original, copy) if kv is not None)
            raise MigrationFailed(
                f"the key {key!r} differs at revision {revision}: check that --endpoints is the"
                f" cluster that the snapshot came from. If it is: {START_OVER}"
            )
        if original is None:
            return
