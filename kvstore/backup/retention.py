"""Deletes what the retention period no longer needs. Reads only names.

Only a cluster's own history expires: the current chain, and earlier ones that a current member
has written to. Any other chain may be the only copy of its data, as after the cluster started
empty. The cluster ID alone proves nothing, because it follows from the peer URLs and the token.
"""

from typing import Final, NamedTuple

from kvstore.backup.ancestry import CLOCK_STEP_MS, Ancestry
from kvstore.backup.catalog import ChainListing, StoredFull, list_chains
from kvstore.backup.names import UNFINISHED, Chain, Changes, Point
from kvstore.backup.target import Target

_FULLS_KEPT_MIN: Final = 2
"""The older one is the fallback if the newer one is damaged."""
_ABANDONED_MS: Final = 600_000
"""A deposed leader has given up its full backup after this long."""


class Sweep(NamedTuple):
    """One pass of retention by the leader of `term`, which has no full backup in progress."""

    chain: Chain
    members: frozenset[str]
    """The `writer_tag`s of the cluster's members."""
    term: int
    now_ms: int
    horizon_ms: int
    """The oldest time that must stay restorable."""
    fulls_per_period: int = 0
    """This many full backups stay restorable whatever their times: the clock may have stepped."""


def sweep(target: Target, job: Sweep) -> Point | None:
    """Delete what has expired; return the newest complete full backup of the chain. Blocks.

    Raises:
        TargetFailed: some files may remain, but all that was to be kept is intact.
    """
    current = ChainListing(target, job.chain)
    others = _other_chains(target, current)
    job = job._replace(horizon_ms=_horizon_ms([current, *(listing for listing, _ in others)], job))
    _prune(target, current, job)
    is_covered = _covers(current, job)
    for listing, is_ancestor in others:
        end = listing.last_written
        if listing.writers.isdisjoint(job.members):
            continue
        is_later = listing.chain > job.chain and not is_ancestor
        if listing.complete and (is_later or end.revision > job.chain.revision):
            continue  # the cluster has gone back, as to an old disk image
        # However old its last change is, its end is the state until the next chain begins.
        is_needed = (
            not is_covered if listing.complete else end.unix_ms >= job.now_ms - _ABANDONED_MS
        )
        is_covered = is_covered or _covers(listing, job)
        # A time in the future comes from a clock that was ahead, and may not pass for years.
        is_ahead = is_ancestor and end.unix_ms > job.now_ms + CLOCK_STEP_MS
        if is_needed or (end.unix_ms >= job.horizon_ms and not is_ahead):
            _prune(target, listing, job)
            continue
        for stored in listing.fulls:
            _delete_full(target, stored)
        _delete_changes(target, listing, end.index)
        target.delete(list(target.files(f"{listing.chain}/origin")))
    return current.complete[-1].full.at if current.complete else None


def _horizon_ms(newest_first: list[ChainListing], job: Sweep) -> int:
    """Move the horizon back until a period's worth of full backups has followed it."""
    times = [stored.full.at.unix_ms for chain in newest_first for stored in chain.complete[::-1]]
    if len(times) < job.fulls_per_period:
        return -1
    return min([job.horizon_ms, *times[: job.fulls_per_period]])


def _other_chains(target: Target, current: ChainListing) -> list[tuple[ChainListing, bool]]:
    """Return the cluster's other chains, newest first, and whether `current` descends from each."""
    others = [
        ChainListing(target, chain)
        for chain in reversed(list_chains(target))
        if chain != current.chain and chain.cluster_id == current.chain.cluster_id
    ]
    history = Ancestry([current, *others]).history_of(current.chain).chains
    ancestors = history[: history.index(current)][::-1]
    return [
        *((listing, True) for listing in ancestors),
        *((listing, False) for listing in others if listing not in ancestors),
    ]


def _covers(listing: ChainListing, job: Sweep) -> bool:
    """Whether a chain reaches back to the beginning of the period."""
    return any(stored.full.at.unix_ms <= job.horizon_ms for stored in listing.complete)


def _prune(target: Target, listing: ChainListing, job: Sweep) -> None:
    complete = listing.complete
    expired = sum(stored.full.at.unix_ms <= job.horizon_ms for stored in complete)
    # The newest expired one is the base for the beginning of the period.
    dropped = max(0, min(expired - 1, len(complete) - _FULLS_KEPT_MIN))
    for stored in listing.fulls:
        if stored in complete[:dropped] or _is_abandoned(stored, job):
            _delete_full(target, stored)
    if complete and complete[dropped].full.at.unix_ms <= job.horizon_ms:
        _delete_changes(target, listing, complete[dropped].full.at.index)


def _is_abandoned(stored: StoredFull, job: Sweep) -> bool:
    full = stored.full
    if stored.is_complete:
        return False
    if stored.parts is not None:  # damaged: a person may still find the missing part
        return full.at.unix_ms < job.horizon_ms
    is_old = full.at.unix_ms < job.now_ms - _ABANDONED_MS
    return full.term == job.term or (full.term < job.term and is_old)


def _delete_full(target: Target, stored: StoredFull) -> None:
    if stored.parts is not None:
        target.delete([stored.manifest])  # first, so that the rest does not look damaged
    target.delete(list(stored.sizes))


def _delete_changes(target: Target, listing: ChainListing, upto: int) -> None:
    for hour in listing.hours:
        pieces = {
            name: Changes.parse(listing.chain, name.removesuffix(UNFINISHED))
            for name in target.files(hour)
        }
        ends = {name: piece.end.index for name, piece in pieces.items() if piece is not None}
        target.delete([name for name, end in ends.items() if end <= upto])
        if any(end > upto for end in ends.values()):
            return
