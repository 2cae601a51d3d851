"""Joins pieces of changes, which may overlap, into one verified log. No I/O."""

from kvstore.backup.contents import LogSlice, TimedEntry, next_digest
from kvstore.backup.errors import BadPiece
from kvstore.backup.names import Changes


class LogReader:
    """Follows the log from one index on. Pieces must be added in sorted order."""

    def __init__(self, index: int, digest: bytes, source: str) -> None:
        """`source` names the piece that states the digest at `index`."""
        self.index = index
        """The last index so far."""
        self._known = {index: (digest, source)}
        """The digest at each index that a later piece may cover, and the piece that has it."""

    def add(self, piece: Changes, content: LogSlice) -> list[TimedEntry]:
        """Return the entries that are new. The piece must not begin after a gap.

        Raises:
            BadPiece: it belongs to another history; the reader is unchanged.
        """
        assert piece.first <= self.index + 1, "a gap in the log"
        name, digest = str(piece), content.digest_before
        digests = {piece.first - 1: (digest, name)}
        for entry, _ in content.entries:
            digest = next_digest(digest, entry)
            digests[entry.index] = (digest, name)
        for index in sorted(digests.keys() & self._known.keys()):
            self.check(index, *digests[index])
        kept = {index: known for index, known in self._known.items() if index >= piece.first - 1}
        self._known = digests | kept
        new = content.entries[self.index + 1 - piece.first :]
        self.index = max(self.index, piece.end.index)
        return new

    def check(self, index: int, digest: bytes, source: str) -> None:
        """Compare a digest with the log, if `index` is recent.

        Raises:
            BadPiece: they differ.
        """
        expected, other = self._known.get(index, (digest, source))
        if digest != expected:
            raise BadPiece(
                f"{source} and {other} have different histories at log entry {index}: one is "
                "foreign, as when two copies of a cluster write to one target"
            )
