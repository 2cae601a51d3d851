"""Chooses the chain that holds a state, or refuses if the target leaves a doubt. Reads only names.

Ancestry decides which chain is the newest. Times only find a state within that order.
"""

from collections.abc import Callable, Sequence

from kvstore.backup.ancestry import CLOCK_STEP_MS, Ancestry
from kvstore.backup.catalog import ChainListing
from kvstore.backup.errors import BadPiece, NotRestorable
from kvstore.backup.goal import Goal
from kvstore.backup.names import Point
from kvstore.backup.target import Target


def choose_chain(
    target: Target, found: Sequence[ChainListing], goal: Goal, now_ms: int | None
) -> ChainListing:
    """Return the one of `found` that holds `goal`.

    Raises:
        NotRestorable: no chain has that state, or several do.
        BadPiece: the right chain has no complete full backup.
    """
    ancestry = Ancestry(found)
    if ancestry.has_several_clusters:
        rows = _rows(found, ancestry)
        raise NotRestorable(f"{target} holds several clusters; choose with --chain:{rows}")
    _reject_broken_chains(found, ancestry, goal)
    usable = [listing for listing in found if listing.complete]
    if not usable:
        raise NotRestorable(f"{target} holds no complete full backup")
    if goal.revision is None:
        candidates = _at_time(usable, ancestry, goal, now_ms)
    else:
        candidates = _at_revision(usable, ancestry, goal.revision)
    if not candidates:
        raise NotRestorable(f"the backup does not reach {goal}; it has:{_rows(usable, ancestry)}")
    if len(candidates) > 1:
        rows = _rows(candidates, ancestry)
        raise NotRestorable(f"{goal} is ambiguous; choose with --chain:{rows}")
    (chosen,) = candidates
    if goal.is_after(chosen.last_written):
        _reject_newer_chains(found, ancestry, chosen, goal)
    return chosen


def _at_revision(
    usable: Sequence[ChainListing], ancestry: Ancestry, revision: int
) -> list[ChainListing]:
    def gives_way(listing: ChainListing, successor: ChainListing) -> bool:
        earlier, later = ancestry.history_of(listing.chain), ancestry.history_of(successor.chain)
        if earlier is later:
            return True
        # Without a bump, a restored cluster gives its source's later revisions to other states.
        fork = later.fork
        return fork is not None and fork.history in earlier.ids and revision <= fork.revision

    holders = [
        listing
        for listing in usable
        if _start(listing).revision <= revision <= listing.last_written.revision
    ]
    return _remaining(holders, ancestry, gives_way)


def _at_time(
    usable: Sequence[ChainListing], ancestry: Ancestry, goal: Goal, now_ms: int | None
) -> list[ChainListing]:
    def gives_way(listing: ChainListing, successor: ChainListing) -> bool:
        if goal.is_after(listing.last_written):
            return True
        return now_ms is not None and _was_ahead(listing, successor, now_ms)

    begun = [listing for listing in usable if not goal.is_before(_start(listing))]
    left = _remaining(begun, ancestry, gives_way)
    if len(left) == 1 and goal.is_after(left[0].last_written):
        # Its end is the state at later times only if no chain follows: else this is in a gap.
        return [] if any(ancestry.succeeds(other, left[0]) for other in usable) else left
    return left


def _remaining(
    chains: Sequence[ChainListing],
    ancestry: Ancestry,
    gives_way: Callable[[ChainListing, ChainListing], bool],
) -> list[ChainListing]:
    """Drop each of `chains` that gives way to a successor among them."""
    return [
        listing
        for listing in chains
        if not any(
            ancestry.succeeds(other, listing) and gives_way(listing, other) for other in chains
        )
    ]


def _was_ahead(listing: ChainListing, successor: ChainListing, now_ms: int) -> bool:
    """Whether a chain overlaps its successor only with times that have not yet come.

    Then its clock was ahead. Otherwise the successor's may as well have been behind.
    """
    chain, since_ms = listing.chain, _start(successor).unix_ms
    first, last = chain.hour_folder(since_ms), chain.hour_folder(now_ms + CLOCK_STEP_MS)
    times = [stored.full.at.unix_ms for stored in listing.complete]
    for hour in listing.hours:
        if first <= hour <= last:
            times += (piece.end.unix_ms for piece in listing.changes_in(hour))
    return not any(since_ms < unix_ms <= now_ms + CLOCK_STEP_MS for unix_ms in times)


def _reject_broken_chains(listings: Sequence[ChainListing], ancestry: Ancestry, goal: Goal) -> None:
    """Refuse to settle for an older chain because the right one has lost a part."""
    for listing in listings:
        usable = [stored for stored in listing.fulls if not goal.is_before(stored.full.at)]
        missing = next(filter(None, (stored.missing for stored in usable)), None)
        if missing is None or any(stored.is_complete for stored in usable):
            continue
        is_last = not any(ancestry.succeeds(other, listing) for other in listings)
        if is_last or not goal.is_after(listing.end or usable[-1].full.at):
            advice = " Choose another chain with --chain" if len(listings) > 1 else ""
            raise BadPiece(
                f"{missing} is missing, and no earlier full backup can replace it.{advice}"
            )


def _reject_newer_chains(
    listings: Sequence[ChainListing], ancestry: Ancestry, chosen: ChainListing, goal: Goal
) -> None:
    """Refuse to pass off a chain's end as the newest state if an unusable chain may have more."""
    end = chosen.last_written
    for listing in listings:
        if listing.complete or ancestry.succeeds(chosen, listing):
            continue
        if ancestry.history_of(listing.chain) is ancestry.history_of(chosen.chain):
            is_newer = listing.reach.index > end.index
        elif goal.unix_ms is not None and goal.unix_ms < listing.chain.unix_ms:
            is_newer = False
        elif ancestry.succeeds(listing, chosen):
            is_newer = True
        else:  # a leader may have begun it, and its successor continued the older one
            last = listing.last_written
            is_newer = last.unix_ms >= end.unix_ms or last.revision > end.revision
        if is_newer:
            raise BadPiece(
                f"{listing.chain} has no complete full backup: it was never finished, or its "
                f"manifest is missing. --chain {chosen.chain.id} restores {end}"
            )


def _rows(listings: Sequence[ChainListing], ancestry: Ancestry) -> str:
    rows = ""
    for listing in listings:
        chain = listing.chain
        held = f"{_start(listing)} to {listing.end}" if listing.complete else ""
        rows += f"\n  chain {chain.id} of cluster {chain.cluster_id:x}: "
        rows += held or "no complete full backup"
        if later := [other.chain.id for other in listings if ancestry.succeeds(other, listing)]:
            rows += f"; succeeded by {', '.join(later)}"
    return rows


def _start(listing: ChainListing) -> Point:
    return listing.complete[0].full.at
