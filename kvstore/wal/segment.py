"""A WAL segment: one file with a header, then records, then zeros.

The file is allocated, zeroed and synced before its first record, so records overwrite blocks that
the filesystem has already mapped, and their fsync writes no metadata. The file gets its final name
only when its header is durable, so a `*.wal` file with a damaged header is never the result of a
crash.
"""

from dataclasses import dataclass, field
from pathlib import Path
from struct import Struct
from typing import Final

from google_crc32c import extend

from kvstore.base import failpoint
from kvstore.base.errors import CorruptWal, DamagedDataDirectory, WrongDataDirectory
from kvstore.base.ids import ClusterId, MemberId
from kvstore.wal.disk import Disk, DiskFile
from kvstore.wal.record import Seal

FORMAT_VERSION: Final = 1
HEADER_BYTES: Final = 4096
"""A whole page, so that writing records never touches the sector with the header."""
SUFFIX: Final = ".wal"

_SEEK_BYTES: Final = 256 * 1024

_MAGIC: Final = b"kvst-wal"
_LEAD: Final = Struct("<8sI")
_HEADER: Final = Struct("<8sIIQQQQQQ")


@dataclass(frozen=True, slots=True)
class WalIdentity:
    """The cluster and member that own a log, stored in every segment header."""

    cluster_id: ClusterId
    member_id: MemberId


@dataclass(slots=True, kw_only=True)
class Segment:
    """The event loop's bookkeeping for a segment; `file` belongs to the thread that runs jobs."""

    identity: WalIdentity
    sequence: int
    segment_id: int
    start: int
    """Position of the first record."""
    previous: int
    """CRC of the last record in the previous segment."""
    capacity: int
    """The space for records, in bytes."""
    last_index_before: int
    """The last entry held by older segments, which can be removed once the base has passed it."""
    used: int = 0
    seal: Seal = field(init=False)
    file: DiskFile | None = None
    seek_points: list[tuple[int, int]] = field(default_factory=list)
    """The index and offset of some entries, from each of which the next ones follow in order."""
    next_index: int = 0

    def __post_init__(self) -> None:
        self.seal = Seal.of(self.segment_id)

    @property
    def name(self) -> str:
        """The file's name."""
        return segment_name(self.sequence)

    @property
    def end(self) -> int:
        """Position after the last record."""
        return self.start + self.used

    def note_entry(self, index: int, offset: int) -> None:
        """Record that the entry `index` begins at `offset` after the header."""
        points = self.seek_points
        if index != self.next_index or offset - points[-1][1] >= _SEEK_BYTES:
            while points and points[-1][0] >= index:  # truncated
                points.pop()
            points.append((index, offset))
        self.next_index = index + 1

    def create(self, disk: Disk, directory: Path, blank: Path) -> None:
        """Convert `blank`, a durably zeroed file of the right size, into this segment."""
        file = self.file = disk.open(blank)
        file.write(self._header(), 0)
        file.sync()
        failpoint.hit("wal_before_rename")
        disk.rename(blank, directory / self.name)
        disk.sync_directory(directory)
        failpoint.hit("wal_after_rename")

    def write(self, data: bytes, offset: int) -> None:
        """Write record bytes at `offset` after the header; they are not durable yet."""
        assert self.file is not None
        self.file.write(data, HEADER_BYTES + offset)

    def write_durably(self, data: bytes, offset: int) -> None:
        """Write record bytes, and wait until they are durable."""
        assert self.file is not None
        self.file.write_durably(data, HEADER_BYTES + offset)

    def sync(self) -> None:
        """Make all written bytes durable."""
        assert self.file is not None
        self.file.sync()

    def close(self) -> None:
        """Close the file."""
        if self.file is not None:
            self.file.close()
            self.file = None

    def _header(self) -> bytes:
        header: bytes = _HEADER.pack(
            _MAGIC,
            FORMAT_VERSION,
            self.previous,
            self.segment_id,
            self.sequence,
            self.identity.cluster_id,
            self.identity.member_id,
            self.start,
            self.capacity,
        )
        crc: int = extend(0, header)
        return header + crc.to_bytes(4, "little")


def segment_name(sequence: int) -> str:
    """Return the file name of segment `sequence`; the names sort numerically."""
    return f"{sequence:016x}{SUFFIX}"


def parse_header(path: Path, image: bytes, identity: WalIdentity) -> Segment:
    """Parse the segment header at the start of `image`, the content of the file `path`.

    Raises:
        CorruptWal: the header is missing or damaged.
        DamagedDataDirectory: its format version is damaged.
        WrongDataDirectory: the segment has another format version, cluster or member.
    """
    if len(image) < HEADER_BYTES or not image.startswith(_MAGIC):
        raise CorruptWal(f"{path}: offset 0: no header of a log segment")
    _, version = _LEAD.unpack_from(image)
    crc = int.from_bytes(image[_HEADER.size : _HEADER.size + 4], "little")
    if version != FORMAT_VERSION:
        ours = _LEAD.pack(_MAGIC, FORMAT_VERSION) + image[_LEAD.size : _HEADER.size]
        if version == 0 or extend(0, ours) == crc:
            raise DamagedDataDirectory(f"{path}: offset 8: damaged, and reads as version {version}")
        raise WrongDataDirectory(
            f"{path}: log format version {version}; this binary reads version {FORMAT_VERSION}"
        )
    _, _, previous, segment_id, sequence, cluster, member, start, capacity = _HEADER.unpack_from(
        image
    )
    if extend(0, image[: _HEADER.size]) != crc:
        raise CorruptWal(f"{path}: offset 0: the header's checksum does not match")
    if cluster != identity.cluster_id:
        raise WrongDataDirectory(
            f"{path}: belongs to cluster {cluster:x}, not to {identity.cluster_id:x}"
        )
    if member != identity.member_id:
        raise WrongDataDirectory(
            f"{path}: belongs to member {member:x}, not to {identity.member_id:x}"
        )
    if path.name != segment_name(sequence):
        raise CorruptWal(f"{path}: offset 0: the header is that of {segment_name(sequence)}")
    return Segment(
        identity=identity,
        sequence=sequence,
        segment_id=segment_id,
        start=start,
        previous=previous,
        capacity=capacity,
        last_index_before=0,
    )


def make_blank(disk: Disk, path: Path, capacity: int, *, in_steps: bool) -> None:
    """Create a durably zeroed file with space for a header and `capacity` bytes of records.

    For `in_steps`, see `DiskFile.write_zeros`.

    A crash leaves a file that does not have a segment's name, and opening the log removes it. An
    error removes the file immediately, because its space is needed on a full disk.
    """
    file = disk.create(path)
    try:
        _blank(file, capacity, in_steps=in_steps)
    except OSError:
        disk.unlink(path)
        raise
    finally:
        file.close()
    disk.sync_directory(path.parent)


def blank_again(disk: Disk, path: Path, capacity: int) -> None:
    """Zero a retired segment for reuse, so that no old record can appear after new ones."""
    file = disk.open(path)
    try:
        _blank(file, capacity, in_steps=True)
    finally:
        file.close()


def _blank(file: DiskFile, capacity: int, *, in_steps: bool) -> None:
    file.allocate(HEADER_BYTES + capacity)
    file.write_zeros(0, HEADER_BYTES + capacity, in_steps=in_steps)
    failpoint.hit("wal_before_blank_sync")
    file.sync()
