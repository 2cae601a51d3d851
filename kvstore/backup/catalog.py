"""What a target holds, according to the names of its files. Listing blocks."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from kvstore.backup.names import UNFINISHED, Chain, Changes, Full, Origin, Point
from kvstore.backup.target import Target


@dataclass(slots=True)
class StoredFull:
    """The files of one full backup."""

    full: Full
    sizes: dict[str, int]
    parts: int | None = None
    """The number of parts; None without a manifest, as while the backup is being written."""

    def part_names(self) -> Iterator[str]:
        """Yield the names that the parts must have."""
        return map(self.full.part, range(1, (self.parts or 0) + 1))

    @property
    def manifest(self) -> str:
        """The name of the manifest, which must exist."""
        assert self.parts is not None
        return self.full.manifest(self.parts)

    @property
    def missing(self) -> str | None:
        """The first part that the manifest promises and that is not there."""
        return next((name for name in self.part_names() if name not in self.sizes), None)

    @property
    def is_complete(self) -> bool:
        """Whether the manifest and all parts exist."""
        return self.parts is not None and self.missing is None


class ChainListing:
    """The full backups of one chain, and its changes, which are listed an hour at a time."""

    def __init__(self, target: Target, chain: Chain) -> None:
        self.chain = chain
        self._target = target
        self.strays: set[str] = set()
        """The files that were listed so far, and are no pieces."""
        self.origin = self._list_origin()
        """None for the chains of earlier releases."""
        self.fulls = self._list_fulls()
        """Oldest first, with those that are incomplete."""
        self.complete = [stored for stored in self.fulls if stored.is_complete]
        self.hours = target.folders(f"{chain}/changes")
        newest = next(filter(None, map(self.changes_in, reversed(self.hours))), {})
        self.last_changes = max(newest, key=lambda piece: piece.end, default=None)

    @property
    def end(self) -> Point | None:
        """The newest state; None if nothing was completely written."""
        ends = [stored.full.at for stored in self.complete[-1:]]
        return max([*ends, self.last_changes.end] if self.last_changes else ends, default=None)

    @property
    def writers(self) -> set[str]:
        """The `writer_tag`s of the origin, the full backups and the last changes."""
        pieces = (self.origin, self.last_changes, *(stored.full for stored in self.fulls))
        return {piece.writer for piece in pieces if piece is not None}

    @property
    def last_written(self) -> Point:
        """`end`, or else where the chain began."""
        index = self.origin.index if self.origin else 0
        return self.end or Point(index, self.chain.revision, self.chain.unix_ms)

    @property
    def reach(self) -> Point:
        """The newest state that a name mentions, even that of an unfinished full backup."""
        return max([self.last_written, *(stored.full.at for stored in self.fulls)])

    def forget_expired(self) -> int:
        """Drop the oldest full backups if they have been deleted since the listing.

        Returns the index up to which retention may then have deleted changes, or 0.
        """
        listed = [stored.full for stored in self.fulls if stored.parts is not None]
        left = [stored.full for stored in self._list_fulls() if stored.parts is not None]
        if not listed or (left and left[0] <= listed[0]):
            return 0
        self.fulls = [stored for stored in self.fulls if left and stored.full >= left[0]]
        self.complete = [stored for stored in self.fulls if stored.is_complete]
        return left[0].at.index if left else self.last_written.index + 1

    def changes_in(self, hour: str) -> dict[Changes, int]:
        """List one of `hours`: the size of each piece."""
        sizes = {}
        for name, size in self._target.files(hour).items():
            if (piece := Changes.parse(self.chain, name)) is not None:
                sizes[piece] = size
            elif not name.endswith(UNFINISHED):
                self.strays.add(name)
        return sizes

    def all_changes(self) -> dict[Changes, int]:
        """List all hours."""
        return {piece: size for hour in self.hours for piece, size in self.changes_in(hour).items()}

    def _list_origin(self) -> Origin | None:
        names = self._target.files(f"{self.chain}/origin")
        parsed = {
            name: Origin.parse(self.chain, name) for name in names if not name.endswith(UNFINISHED)
        }
        origins = [origin for origin in parsed.values() if origin is not None]
        origin = origins[0] if len(origins) == 1 else None
        self.strays |= parsed.keys() - {str(origin)}
        return origin

    def _list_fulls(self) -> list[StoredFull]:
        fulls: dict[Full, StoredFull] = {}
        for name, size in self._target.files(f"{self.chain}/full").items():
            parsed = Full.parse(self.chain, name.removesuffix(UNFINISHED))
            if parsed is None:
                self.strays.add(name)
                continue
            full, parts = parsed
            stored = fulls.setdefault(full, StoredFull(full, {}))
            stored.sizes[name] = size
            if parts is not None and not name.endswith(UNFINISHED):
                stored.parts = parts
        return [fulls[full] for full in sorted(fulls)]


def list_chains(target: Target) -> list[Chain]:
    """Return the chains in a target, by the clocks of their first leaders."""
    return sorted(filter(None, map(Chain.parse, target.folders(""))))


class Span(NamedTuple):
    """A range of states that can all be restored."""

    chain: Chain
    start: Point
    end: Point
    fulls: int
    size_bytes: int


def spans(fulls: Sequence[StoredFull], changes: Mapping[Changes, int]) -> list[Span]:
    """Return what the complete full backups and the changes of one chain can restore."""
    merged: list[Span] = []
    pieces = sorted(changes)
    for stored in fulls:
        at, size = stored.full.at, sum(stored.sizes.values())
        if merged and at.index <= merged[-1].end.index:
            last = merged[-1]
            merged[-1] = last._replace(fulls=last.fulls + 1, size_bytes=last.size_bytes + size)
            continue
        run, _ = run_after(at, pieces)
        end = max((piece.end for piece in run), default=at)
        merged.append(
            Span(stored.full.chain, at, end, 1, size + sum(changes[piece] for piece in run))
        )
    return merged


def run_after(start: Point, pieces: Iterable[Changes]) -> tuple[list[Changes], Changes | None]:
    """Return the sorted `pieces` that follow `start` without a gap, and the first after a gap.

    Pieces may overlap: a leader's last upload can coincide with its successor's first.
    """
    run: list[Changes] = []
    reached = start.index
    for piece in pieces:
        if piece.first > reached + 1:
            return run, piece
        if piece.end.index > start.index:
            run.append(piece)
            reached = max(reached, piece.end.index)
    return run, None


def gap_text(reached: Point, following: Changes) -> str:
    """Describe the gap between a state and the next piece."""
    return (
        f"a piece is missing before {following}: the log entries {reached.index + 1} to "
        f"{following.first - 1}, which follow {reached}"
    )
