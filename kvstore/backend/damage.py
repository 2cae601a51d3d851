"""The durable mark of a damaged keyspace: the file `damaged` in its directory.

It holds one line, the name of the damaged file and the cause. A marked keyspace is not opened.
"""

import os
from pathlib import Path
from typing import Final

from kvstore.backend.lmdb_file import DATA_FILE
from kvstore.base import system_calls
from kvstore.base.errors import CorruptKeyspace, KeyspaceDamaged, KeyspaceUnreadable, MemberFailed

DAMAGED_FILE: Final = "damaged"
NEXT_STEP: Final = (
    "Check the disk. If no automatic repair follows, replace this member (`kvstorectl member "
    "remove`, `member add`, and a start with an empty data directory), or restore a backup if no "
    "healthy quorum is left"
)


class Damage:
    """Records the first damage that any thread finds in a keyspace."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.error: MemberFailed | None = None

    def refuse_if_marked(self) -> None:
        """Check for the mark of an earlier run.

        Raises:
            KeyspaceDamaged: there is one.
        """
        mark = self._directory / DAMAGED_FILE
        if mark.exists():
            cause = mark.read_text(errors="replace").strip()
            raise KeyspaceDamaged(f"{mark}: an earlier run found damage ({cause}). {NEXT_STEP}")

    def failed(self, problem: CorruptKeyspace) -> MemberFailed:
        """Like `found`, but an I/O error leaves no mark: the next start verifies every page."""
        if self.error is None and isinstance(problem, KeyspaceUnreadable):
            self.error = MemberFailed(
                f"{self._directory / DATA_FILE}: {problem}. Check the disk, and start the member "
                "again"
            )
        return self.found(str(problem))

    def found(self, cause: str) -> MemberFailed:
        """Mark the keyspace, and return the error to raise. Blocks on the disk."""
        if self.error is None:
            text = f"{self._directory / DATA_FILE} is damaged: {cause}"
            try:
                self._mark(f"{DATA_FILE}: {cause}\n")
            except OSError as problem:
                text += f" (and that could not be recorded: {problem})"
            self.error = KeyspaceDamaged(f"{text}. {NEXT_STEP}")
        return self.error

    def _mark(self, line: str) -> None:
        with (self._directory / DAMAGED_FILE).open("w") as file:
            file.write(line)
            file.flush()
            system_calls.sync(file.fileno())
        directory = os.open(self._directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            system_calls.sync(directory)
        finally:
            os.close(directory)
