"""Reads every piece of a chain, and finds all that would make a restore fail."""

from collections.abc import Callable, Iterator, Mapping

from kvstore.backup.archive import Archive
from kvstore.backup.catalog import ChainListing, StoredFull, gap_text
from kvstore.backup.contents import LogSlice, Manifest
from kvstore.backup.errors import BadPiece
from kvstore.backup.log_reader import LogReader
from kvstore.backup.names import Changes


def problems_of(
    archive: Archive,
    listing: ChainListing,
    changes: Mapping[Changes, int],
    progress: Callable[[int], None],
) -> list[str]:
    """Return the problems of a chain, whose `changes` the caller has listed.

    What retention deletes meanwhile is no problem, and is dropped from `listing`.

    Raises:
        WrongKey, TargetFailed: the chain cannot be verified.
    """
    strays = [f"{name} is foreign: no piece has such a name" for name in sorted(listing.strays)]
    problems: list[tuple[int, str]] = []  # each with the index of a full backup that supersedes it
    digests: dict[int, tuple[bytes, str]] = {}
    for stored in listing.fulls:
        if stored.parts is not None:
            texts = _problems_of_full(archive, stored, digests, progress)
            problems += [(stored.full.at.index + 1, text) for text in texts]
    if listing.complete:
        problems += _problems_of_origin(archive, listing)
        problems += _problems_of_log(archive, listing, changes, digests, progress)
    expired = listing.forget_expired()
    return strays + [text for index, text in problems if index > expired]


def _problems_of_origin(archive: Archive, listing: ChainListing) -> Iterator[tuple[int, str]]:
    if listing.origin is not None:
        try:
            archive.read(str(listing.origin))
        except BadPiece as problem:
            yield listing.last_written.index + 1, str(problem)


def _problems_of_full(
    archive: Archive,
    stored: StoredFull,
    digests: dict[int, tuple[bytes, str]],
    progress: Callable[[int], None],
) -> Iterator[str]:
    """Check a full backup, and add the digest of its manifest to `digests`."""
    try:
        manifest = Manifest.decode(stored.manifest, archive.read(stored.manifest))
    except BadPiece as problem:
        yield str(problem)
        return
    digests[stored.full.at.index] = (manifest.digest, stored.manifest)
    for name, read in zip(stored.part_names(), archive.read_each(stored.part_names()), strict=True):
        try:
            read.result()
        except BadPiece as problem:
            yield str(problem)
        progress(stored.sizes.get(name, 0))


def _problems_of_log(
    archive: Archive,
    listing: ChainListing,
    changes: Mapping[Changes, int],
    digests: Mapping[int, tuple[bytes, str]],
    progress: Callable[[int], None],
) -> Iterator[tuple[int, str]]:
    reached = listing.complete[0].full.at
    # Older changes have no full backup to apply to, and retention is about to delete them.
    pieces = sorted(piece for piece in changes if piece.end.index > reached.index)
    log = LogReader(reached.index, *digests[reached.index]) if reached.index in digests else None
    for piece, read in zip(pieces, archive.read_each(map(str, pieces)), strict=True):
        if piece.first > reached.index + 1:
            yield piece.first - 1, gap_text(reached, piece)
        reached = max(reached, piece.end)
        try:
            content = LogSlice.decode(piece, read.result())
            if log is None or piece.first > log.index + 1:  # after a problem: go on from here
                log = LogReader(piece.first - 1, content.digest_before, str(piece))
            log.add(piece, content)
            for index, known in digests.items():
                if piece.first <= index <= piece.end.index:
                    log.check(index, *known)
        except BadPiece as problem:
            yield piece.end.index, str(problem)
        progress(changes[piece])
    newest = listing.complete[-1].full
    if reached.index < newest.at.index:
        gap = f"a piece is missing: the log entries between {reached} and {newest}"
        yield newest.at.index, gap
