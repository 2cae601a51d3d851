"""Relates the chains of a target to each other, by their origins and log indexes. No I/O.

A *history* is the life of one cluster between two restores. It has one log, so indexes order its
chains, whatever the clocks said, and even if some chains have been deleted.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import combinations
from typing import Final

from kvstore.backup.catalog import ChainListing
from kvstore.backup.names import Chain, Fork
from kvstore.base.etcd_ids import may_be_restored_as
from kvstore.base.ids import ClusterId

CLOCK_STEP_MS: Final = 60_000
"""Clocks that differ by less than this count as equal."""


@dataclass(frozen=True, slots=True, eq=False)
class History:
    """The chains that hold parts of one log."""

    chains: list[ChainListing]
    """In the order of their ends in the log."""
    ids: frozenset[str]
    """The chain IDs by which origins refer to it."""

    @property
    def cluster_id(self) -> ClusterId:
        """The ID of its cluster."""
        return ClusterId(self.chains[0].chain.cluster_id)

    @property
    def last_index(self) -> int:
        """The highest index that the target has seen."""
        return max(listing.reach.index for listing in self.chains)

    @property
    def last_revision(self) -> int:
        """The highest revision that the target has seen."""
        return max(listing.reach.revision for listing in self.chains)

    @property
    def fork(self) -> Fork | None:
        """Where a restore began it."""
        origins = (listing.origin for listing in self.chains)
        return next((origin.fork for origin in origins if origin and origin.fork), None)

    @property
    def has_unknown_source(self) -> bool:
        """Whether its origins name no fork: it began empty, or with a `snapshot restore`."""
        return self.fork is None and any(listing.origin for listing in self.chains)

    def replaces(self, other: "History") -> bool:
        """Whether this cluster was restored from `other`, and has taken its place.

        A copy with other peer URLs has not, nor has one whose source went on writing.
        """
        fork = self.fork
        return (
            fork is not None
            and fork.history in other.ids
            and other.last_index <= fork.last_index
            and may_be_restored_as(other.cluster_id, self.cluster_id)
        )


class Ancestry:
    """The histories of some chains."""

    def __init__(self, listings: Iterable[ChainListing]) -> None:
        self.histories = _histories(sorted(listings, key=lambda listing: listing.chain))
        self._by_chain = {
            listing.chain: history for history in self.histories for listing in history.chains
        }

    @property
    def current(self) -> list[History]:
        """The histories that no restored cluster has replaced."""
        return [
            history
            for history in self.histories
            if not any(other.replaces(history) for other in self.histories)
        ]

    @property
    def has_several_clusters(self) -> bool:
        """Whether the current histories differ in more than what `snapshot restore` does to IDs."""
        return any(
            not may_be_restored_as(first.cluster_id, second.cluster_id)
            if first.has_unknown_source or second.has_unknown_source
            else first.cluster_id != second.cluster_id
            for first, second in combinations(self.current, 2)
        )

    def history_of(self, chain: Chain) -> History:
        """Return the history of one of the chains."""
        return self._by_chain[chain]

    def succeeds(self, later: ChainListing, earlier: ChainListing) -> bool:
        """Whether `later` has taken over from `earlier`, perhaps through other chains."""
        history, wanted = self.history_of(later.chain), self.history_of(earlier.chain)
        if history is wanted:
            return history.chains.index(later) > history.chains.index(earlier)
        for _ in self.histories:  # bounded, because names may be anything
            replaced = next(filter(history.replaces, self.histories), None)
            if replaced is None or replaced is wanted:
                return replaced is wanted
            history = replaced
        return False


def history_id(listing: ChainListing) -> str:
    """Return the ID by which an origin refers to the history of a chain."""
    return listing.origin.history if listing.origin else listing.chain.id


def _histories(listings: Sequence[ChainListing]) -> list[History]:
    """Group chains that are sorted by time."""
    groups: list[set[str]] = []
    for position, listing in enumerate(listings):
        ids = {listing.chain.id, history_id(listing)}
        if listing.origin is None and (parent := _evident_parent(listing, listings[:position])):
            ids.add(parent.chain.id)
        joined = ids.union(*(group for group in groups if group & ids))
        groups = [*(group for group in groups if not group & ids), joined]
    return [
        History(
            sorted((listing for listing in listings if listing.chain.id in group), key=_position),
            frozenset(group),
        )
        for group in groups
    ]


def _position(listing: ChainListing) -> tuple[int, int]:
    # A chain that has no changes yet ends where its parent does.
    return (listing.end or listing.reach).index, listing.origin.number if listing.origin else 0


def _evident_parent(listing: ChainListing, older: Sequence[ChainListing]) -> ChainListing | None:
    """Return the parent of a chain without an origin, if indexes, revisions and times agree."""
    chain = listing.chain
    for other in reversed(older):
        if other.chain.cluster_id == chain.cluster_id and other.complete:
            end = other.last_written
            agree = (
                end.index <= listing.reach.index
                and end.revision <= chain.revision
                and end.unix_ms <= chain.unix_ms + CLOCK_STEP_MS
            )
            return other if agree else None
    return None
