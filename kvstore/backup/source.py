"""The note in a data directory that says from where in a continuous backup it was restored.

A restore may only read the target, so the first leader records this in its chain's origin.
"""

import logging
import re
from pathlib import Path
from typing import Final, NamedTuple, Self

from kvstore.backup.names import Chain

logger = logging.getLogger(__name__)

SOURCE_FILE: Final = "restored_from"
"""In the directory `member`."""
_NOTE: Final = re.compile(r"(\S+) (\d{1,20}) (\d{1,20})\n", re.ASCII)


class Source(NamedTuple):
    """A restored state."""

    chain: Chain
    log_index: int
    revision: int
    """Before the bump."""

    def encode(self) -> bytes:
        return f"{self.chain} {self.log_index} {self.revision}\n".encode()

    @classmethod
    def decode(cls, content: bytes) -> Self | None:
        """Return None if `content` is malformed."""
        match = _NOTE.fullmatch(content.decode(errors="replace"))
        if match is None or (chain := Chain.parse(match[1])) is None:
            return None
        return cls(chain, int(match[2]), int(match[3]))


def stored_source(data_dir: Path) -> Source | None:
    """Read the note. Without it, a restore asks for `--chain`, so its loss stops no member."""
    path = data_dir / "member" / SOURCE_FILE
    try:
        source, why = Source.decode(path.read_bytes()), "it is malformed"
    except FileNotFoundError:
        return None
    except OSError as problem:
        source, why = None, str(problem)
    if source is None:
        logger.warning("ignoring the note of a restore", extra={"file": str(path), "why": why})
    return source
