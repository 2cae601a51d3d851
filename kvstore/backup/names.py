"""The names of the pieces in a target (docs/internals/formats/backup.md). No I/O.

A name says where its piece belongs in the log, in the revisions and in time. So listing, planning a
restore and retention read no piece, and need no key.
"""

import hashlib
import re
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Final, Self

UNFINISHED: Final = ".tmp"
"""The suffix of a file that a directory target is writing."""

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)
_STAMP: Final = r"(\d{8}T\d{6}\.\d{3}Z)"
_NUMBER: Final = r"(\d{1,20})"
_TAG: Final = "([0-9a-f]{8})"
_END: Final = rf"{_NUMBER}-r{_NUMBER}-{_STAMP}-t{_NUMBER}-{_TAG}"
_CHAIN: Final = re.compile(rf"{_STAMP}-([0-9a-f]{{16}})-r{_NUMBER}-{_TAG}", re.ASCII)
_CHANGES: Final = re.compile(rf"[^/]+/changes/\d{{8}}T\d\d/{_NUMBER}-{_END}", re.ASCII)
_FULL: Final = re.compile(rf"[^/]+/full/{_END}/(\d{{6}})\.(part|end)", re.ASCII)
_ORIGIN: Final = re.compile(
    rf"[^/]+/origin/{_NUMBER}-{_TAG}-h{_TAG}-n{_NUMBER}(?:-p{_TAG})?"
    rf"(?:-f{_TAG}-{_NUMBER}-r{_NUMBER}-e{_NUMBER})?",
    re.ASCII,
)


def time_text(unix_ms: int) -> str:
    """Format a time for people, in a form that `--to-time` accepts."""
    moment = _EPOCH + unix_ms * _MILLISECOND
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def writer_tag(birth: int) -> str:
    """Return what stands for a member's birth ID in a name. The ID itself authenticates a peer."""
    return hashlib.sha256(birth.to_bytes(8, "little")).hexdigest()[:8]


def _stamp(unix_ms: int) -> str:
    return time_text(unix_ms).replace("-", "").replace(":", "")


def _unix_ms(stamp: str) -> int | None:
    try:
        return (datetime.fromisoformat(stamp) - _EPOCH) // _MILLISECOND
    except ValueError:
        return None


@dataclass(frozen=True, slots=True, order=True)
class Chain:
    """One unbroken history: full backups, and all log entries between and after them."""

    unix_ms: int
    cluster_id: int
    revision: int
    """The revision at which the chain began."""
    id: str
    """Eight random hexadecimal digits."""

    def __str__(self) -> str:
        return f"{_stamp(self.unix_ms)}-{self.cluster_id:016x}-r{self.revision}-{self.id}"

    @classmethod
    def parse(cls, folder: str) -> Self | None:
        """Return the chain that a top-level folder holds; None for any other folder."""
        match = _CHAIN.fullmatch(folder)
        if match is None or (unix_ms := _unix_ms(match[1])) is None:
            return None
        return cls(unix_ms, int(match[2], 16), int(match[3]), match[4])

    def hour_folder(self, unix_ms: int) -> str:
        """Return the folder of the changes that end at this time."""
        return f"{self}/changes/{_stamp(unix_ms).partition('.')[0][:-4]}"


@dataclass(frozen=True, slots=True, order=True)
class Point:
    """The state after one log entry."""

    index: int
    revision: int
    unix_ms: int

    def __str__(self) -> str:
        return f"revision {self.revision} ({time_text(self.unix_ms)})"


@dataclass(frozen=True, slots=True)
class Fork:
    """Where a restored cluster left the history of its source."""

    history: str
    index: int
    revision: int
    """The restored revision, before the bump."""
    last_index: int
    """How far the source's history reached when the restored cluster began its first chain."""

    def __str__(self) -> str:
        return f"f{self.history}-{self.index:012}-r{self.revision}-e{self.last_index:012}"


@dataclass(frozen=True, slots=True)
class Origin:
    """The first piece of a chain. Its name says what the chain continues, and it has no content."""

    chain: Chain
    index: int
    """The log index at which the chain began."""
    writer: str
    """The `writer_tag` of the leader that began it."""
    history: str
    """The ID of an earlier chain with the same log, usually the first; or else this chain's."""
    number: int = 0
    """One more than that of any earlier chain of the history."""
    parent: str = ""
    """The ID of the chain that it continues, or was restored from."""
    fork: Fork | None = None
    """Every chain of a restored history repeats it, because the first one expires."""

    def __str__(self) -> str:
        name = f"{self.chain}/origin/{self.index:012}-{self.writer}-h{self.history}-n{self.number}"
        name += f"-p{self.parent}" if self.parent else ""
        return f"{name}-{self.fork}" if self.fork else name

    @classmethod
    def parse(cls, chain: Chain, name: str) -> Self | None:
        """Parse the name of a file in `chain`; None if it is no origin."""
        match = _ORIGIN.fullmatch(name)
        if match is None:
            return None
        fork = Fork(match[6], *map(int, match.group(7, 8, 9))) if match[6] else None
        origin = cls(chain, int(match[1]), match[2], match[3], int(match[4]), match[5] or "", fork)
        return origin if str(origin) == name else None


def _end_text(end: Point, term: int, writer: str) -> str:
    return f"{end.index:012}-r{end.revision}-{_stamp(end.unix_ms)}-t{term}-{writer}"


@dataclass(frozen=True, slots=True, order=True)
class Changes:
    """A piece with the log entries from `first` to `end.index`."""

    chain: Chain
    first: int
    end: Point
    term: int
    """The term of the leader that wrote it."""
    writer: str
    """That leader's `writer_tag`."""

    def __str__(self) -> str:
        folder = self.chain.hour_folder(self.end.unix_ms)
        return f"{folder}/{self.first:012}-{_end_text(self.end, self.term, self.writer)}"

    @classmethod
    def parse(cls, chain: Chain, name: str) -> Self | None:
        """Parse the name of a file in `chain`; None if it is no piece of changes."""
        match = _CHANGES.fullmatch(name)
        if match is None or (unix_ms := _unix_ms(match[4])) is None:
            return None
        end = Point(int(match[2]), int(match[3]), unix_ms)
        piece = cls(chain, int(match[1]), end, int(match[5]), match[6])
        return piece if str(piece) == name else None


@dataclass(frozen=True, slots=True, order=True)
class Full:
    """A full backup: numbered parts, and a manifest that is written last."""

    chain: Chain
    at: Point
    term: int
    """The term of the leader that wrote it."""
    writer: str
    """That leader's `writer_tag`."""

    def __str__(self) -> str:
        return f"{self.chain}/full/{_end_text(self.at, self.term, self.writer)}"

    def part(self, number: int) -> str:
        """Return the name of a part; the first has number 1."""
        return f"{self}/{number:06}.part"

    def manifest(self, parts: int) -> str:
        """Return the name of the manifest, which states the number of parts."""
        return f"{self}/{parts:06}.end"

    @classmethod
    def parse(cls, chain: Chain, name: str) -> tuple[Self, int | None] | None:
        """Return the full backup that a file belongs to, and for a manifest the number of parts."""
        match = _FULL.fullmatch(name)
        if match is None or (unix_ms := _unix_ms(match[3])) is None:
            return None
        full = cls(chain, Point(int(match[1]), int(match[2]), unix_ms), int(match[4]), match[5])
        if not name.startswith(f"{full}/"):
            return None
        return full, int(match[6]) if match[7] == "end" else None
