"""The file `member/place`: where the data directory was when a peer last dialed its member.

A copy of the directory carries the file along, and so can tell that it is one. A member that no
peer has ever dialed has no such file.
"""

import json
import socket
from pathlib import Path
from typing import Final

from kvstore.base.atomic_file import write_atomically

_MACHINE_ID: Final = Path("/etc/machine-id")
_ELSEWHERE: Final = b'{"duplicate": true}\n'


class PlaceFile:
    """The place of one data directory. Methods block on the disk."""

    def __init__(self, data_dir: Path) -> None:
        self.path = data_dir / "member" / "place"

    def is_copy(self) -> bool:
        """Whether the directory is not where its member was last dialed.

        A false alarm, as after a new host name or a damaged file, ends with the first peer's dial.
        """
        return self.path.exists() and self.path.read_bytes() != self._here()

    def store(self) -> None:
        """Record that a peer has dialed the member here."""
        if not self.path.exists() or self.is_copy():
            write_atomically(self.path, self._here())

    def disown(self) -> None:
        """Record that the member runs elsewhere, so that later starts count as those of a copy."""
        if not self.is_copy():
            write_atomically(self.path, _ELSEWHERE)

    def _here(self) -> bytes:
        directory = self.path.parent.resolve()
        place = {
            "host": socket.gethostname(),
            "machine": _machine_id(),
            "directory": str(directory),
            "inode": directory.stat().st_ino,
        }
        return json.dumps(place).encode() + b"\n"


def _machine_id() -> str:
    try:
        return _MACHINE_ID.read_text(errors="replace").strip()
    except OSError:  # many containers have none
        return ""
