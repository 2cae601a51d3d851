"""Finds the chain that a new leader may continue, or else the origin of a new one.

Cluster ID, index and term do not identify a history: a cluster that was restored, emptied or forced
anew can repeat all three with other entries. So a leader must prove that a chain is its own.
"""

import logging
from collections.abc import Container
from dataclasses import replace
from typing import Final, NamedTuple

from kvstore.backup.ancestry import Ancestry, History, history_id
from kvstore.backup.archive import Archive
from kvstore.backup.catalog import ChainListing, list_chains
from kvstore.backup.contents import LogSlice, Manifest
from kvstore.backup.errors import BadPiece, WrongKey
from kvstore.backup.marks import Marks
from kvstore.backup.names import Chain, Fork, Origin, Point
from kvstore.backup.source import Source
from kvstore.base.ids import LogIndex
from kvstore.raft.consensus import Entry, EntryKind
from kvstore.raft.journal import Journal

logger = logging.getLogger(__name__)

_CANDIDATES_MAX: Final = 4
"""How many chains of a history may be continued."""


class Head(NamedTuple):
    """How far a chain's log reaches in the target."""

    chain: Chain
    at: Point
    digest: bytes


class Tip(NamedTuple):
    """The end of a chain, with the evidence of whose it is."""

    head: Head
    term: int
    writer: str
    entries: list[Entry]
    """Those of the last piece; none if the chain ends with a full backup."""
    last_full: Point | None


class Survey(NamedTuple):
    """What a leader finds in the target."""

    histories: list[History]
    """Those with the cluster's ID."""
    tips: list[Tip]
    """The ends of their last chains, the preferred one first."""
    source: History | None
    """The one from which the cluster was restored."""


def survey(archive: Archive, cluster_id: int, source: Source | None) -> Survey:
    """Read what the target has of a cluster, and of its source. Blocks.

    Raises:
        TargetFailed: the target cannot be read.
    """
    wanted = {cluster_id, source.chain.cluster_id} if source else {cluster_id}
    chains = [chain for chain in list_chains(archive.target) if chain.cluster_id in wanted]
    ancestry = Ancestry(ChainListing(archive.target, chain) for chain in chains)
    histories = [history for history in ancestry.histories if history.cluster_id == cluster_id]
    tips = []
    for listing in (last for history in histories for last in history.chains[-_CANDIDATES_MAX:]):
        try:
            tip = _read_tip(archive, listing)
        except (BadPiece, WrongKey) as problem:
            logger.warning("a backup chain cannot be continued", extra={"why": str(problem)})
            continue
        if tip is not None:
            tips.append(tip)
    # Of two that end at one index, the later one comes first.
    tips.sort(key=lambda tip: (tip.last_full is not None, tip.head.at.index))
    restored_from = ancestry.history_of(source.chain) if source and source.chain in chains else None
    return Survey(histories, tips[::-1], restored_from)


def _read_tip(archive: Archive, listing: ChainListing) -> Tip | None:
    stored, piece = listing.complete[-1] if listing.complete else None, listing.last_changes
    last_full = None if stored is None else stored.full.at
    if piece is not None and (last_full is None or piece.end.index >= last_full.index):
        content = LogSlice.decode(piece, archive.read(str(piece)))
        entries = [entry for entry, _ in content.entries]
        head = Head(listing.chain, piece.end, content.digest_after())
        return Tip(head, entries[-1].term, piece.writer, entries, last_full)
    if stored is None:
        return None
    manifest = Manifest.decode(stored.manifest, archive.read(stored.manifest))
    head = Head(listing.chain, stored.full.at, manifest.digest)
    return Tip(head, manifest.term, stored.full.writer, [], last_full)


def continues(tip: Tip, journal: Journal, marks: Marks, members: Container[str]) -> bool:
    """Whether the applied log continues `tip` without a gap.

    `members` are the cluster's `writer_tag`s; a restore gives every member a new one.
    """
    if journal.term_at(LogIndex(tip.head.at.index)) is None or _contradicts(tip, journal, marks):
        return False
    shared = [entry for entry in tip.entries if entry.index > journal.first_index]
    # A command holds its proposer's random incarnation, so no other history has the same one.
    return tip.writer in members or any(entry.kind is EntryKind.COMMAND for entry in shared)


def _contradicts(tip: Tip, journal: Journal, marks: Marks) -> bool:
    """Whether the applied log, as far back as it reaches, shows that `tip` is not part of it."""
    end = tip.head.at
    if end.index > marks.newest.index:
        return True
    term = journal.term_at(LogIndex(end.index))
    if term is None:
        return False
    mark = marks.covering(end.index)
    if term != tip.term or (mark.index == end.index and mark.revision != end.revision):
        return True
    shared = [entry for entry in tip.entries if entry.index > journal.first_index]
    return any(journal.batch(entry.index, 0, upto=entry.index) != [entry] for entry in shared)


def own_history(
    found: Survey, journal: Journal, marks: Marks, members: Container[str]
) -> History | None:
    """Return the history that the applied log continues, perhaps after a gap.

    None unless there is exactly one, as after the cluster has gone back to an old disk image.
    """
    proven, likely = [], []
    for history in found.histories:
        tips = _tips_of(history, found)
        if any(_contradicts(tip, journal, marks) for tip in tips) or _is_ahead(history, marks):
            continue
        if any(continues(tip, journal, marks, members) for tip in tips):
            proven.append(history)
        elif any(writer in members for listing in history.chains for writer in listing.writers):
            likely.append(history)
    if proven:
        return max(proven, key=lambda history: history.last_index)
    return likely[0] if len(likely) == 1 else None


def continuable_tips(
    found: Survey, history: History, journal: Journal, marks: Marks, members: Container[str]
) -> list[Tip]:
    """Return the ends in `history` that the log continues without a gap, the preferred first."""
    return [tip for tip in _tips_of(history, found) if continues(tip, journal, marks, members)]


def origin_of(begun: Origin, found: Survey, own: History | None, source: Source | None) -> Origin:
    """Add what a new chain descends from to `begun`, which has no parent."""
    if own is not None:
        parent = own.chains[-1]
        number = max(listing.origin.number if listing.origin else 0 for listing in own.chains) + 1
        return replace(
            begun, history=history_id(parent), number=number, parent=parent.chain.id, fork=own.fork
        )
    if source is None or found.source is None:
        return begun
    history = history_id(found.source.chains[-1])
    fork = Fork(history, source.log_index, source.revision, found.source.last_index)
    return replace(begun, parent=source.chain.id, fork=fork)


def _tips_of(history: History, surveyed: Survey) -> list[Tip]:
    return [tip for tip in surveyed.tips if tip.head.chain.id in history.ids]


def _is_ahead(history: History, marks: Marks) -> bool:
    return history.last_index > marks.newest.index or history.last_revision > marks.newest.revision
