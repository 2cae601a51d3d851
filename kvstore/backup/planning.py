"""Chooses the full backup and the changes for a restore, by their names alone."""

from typing import NamedTuple

from kvstore.backup.catalog import ChainListing, StoredFull, gap_text, list_chains, run_after
from kvstore.backup.choosing import choose_chain
from kvstore.backup.errors import BadPiece, NotRestorable
from kvstore.backup.goal import Goal
from kvstore.backup.names import Changes, Point
from kvstore.backup.target import Target

__all__ = ["Goal", "Recipe", "listings", "plan_restore"]


class Recipe(NamedTuple):
    """What a restore reads."""

    goal: Goal
    base: StoredFull
    changes: dict[Changes, int]
    """The size of each piece, in sorted order. The last ones may reach beyond the goal."""

    @property
    def size_bytes(self) -> int:
        """The size of all pieces."""
        return sum(self.base.sizes.values()) + sum(self.changes.values())


def listings(target: Target, chain_id: str = "") -> list[ChainListing]:
    """List all chains of a target, or one.

    Raises:
        NotRestorable: there is none.
    """
    chains = [chain for chain in list_chains(target) if chain_id in {"", chain.id}]
    if not chains:
        what = f'no chain "{chain_id}"' if chain_id else "no backup"
        raise NotRestorable(f"{target} holds {what}")
    return [ChainListing(target, chain) for chain in chains]


def plan_restore(
    target: Target, goal: Goal, chain_id: str = "", *, now_ms: int | None = None
) -> Recipe:
    """Return the pieces that lead to `goal`. `now_ms` exposes a leader's clock that was ahead.

    Raises:
        NotRestorable: no chain has that state, or several do.
        BadPiece: a piece is missing.
    """
    listing = choose_chain(target, listings(target, chain_id), goal, now_ms)
    base = [stored for stored in listing.complete if not goal.is_before(stored.full.at)][-1]
    return Recipe(goal, base, _changes(listing, base.full.at, goal))


def _list_changes(listing: ChainListing, start: Point, goal: Goal) -> dict[Changes, int]:
    """List the hours from `start` to `goal`."""
    sizes: dict[Changes, int] = {}
    first_hour = listing.chain.hour_folder(start.unix_ms)
    # The clock of the full backup may have been ahead of those of the changes after it.
    for hour in reversed([hour for hour in listing.hours if hour < first_hour]):
        sizes |= listing.changes_in(hour)
        if any(piece.end.index <= start.index for piece in sizes):
            break
    for hour in listing.hours:
        if hour >= first_hour:
            listed = listing.changes_in(hour)
            sizes |= listed
            if any(goal.is_before(piece.end) for piece in listed):
                break
    return sizes


def _changes(listing: ChainListing, start: Point, goal: Goal) -> dict[Changes, int]:
    sizes = _list_changes(listing, start, goal)
    run, following = run_after(start, sorted(sizes))
    beyond = min((piece.end for piece in run if goal.is_before(piece.end)), default=None)
    if beyond is not None:
        return {piece: sizes[piece] for piece in run if piece.first <= beyond.index}
    reached = max((piece.end for piece in run), default=start)
    if reached.index < listing.last_written.index and goal.is_after(reached):
        gap = (
            gap_text(reached, following)
            if following is not None
            else f"a piece of {listing.chain} is missing: the log entries after {reached}"
        )
        raise BadPiece(f"{gap}. --to-revision {reached.revision} restores the state before that")
    return {piece: sizes[piece] for piece in run}
