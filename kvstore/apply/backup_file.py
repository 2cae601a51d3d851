"""The backup file: a `snapshot` stream with framing and a checksum.

    file   = "kvst-bak" (8) format version (4) frame* 0 (4) padding SHA-256 (32)
    frame  = length (4) chunk                                 little endian; chunks of `snapshot`

The padding makes the part before the checksum a multiple of 512 bytes, which etcdctl checks. The
checksum covers all of that part.
"""

import hashlib
from collections.abc import Iterable, Iterator
from pathlib import Path
from struct import Struct
from typing import BinaryIO, Protocol

from kvstore.apply.snapshot import CorruptSnapshot, index_of

_HEADER = Struct("<8sI")
_LENGTH = Struct("<I")
_MAGIC, _FORMAT = b"kvst-bak", 1
_BLOCK_BYTES = 512
_CHUNK_BYTES_MAX = 16 * 1024 * 1024
_READ_BYTES = 1024 * 1024
DIGEST_BYTES = 32
_NOTHING_APPLIED = 1
"""The applied index of a keyspace that has seen no log entry."""


class Progress(Protocol):
    """Called with the number of bytes that were just read."""

    def __call__(self, count: int, /) -> None: ...


def framed(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the bytes of the file, the checksum last."""
    digest = hashlib.sha256()
    size = 0

    def passed(piece: bytes) -> bytes:
        nonlocal size
        size += len(piece)
        digest.update(piece)
        return piece

    yield passed(_HEADER.pack(_MAGIC, _FORMAT))
    for chunk in chunks:
        yield passed(_LENGTH.pack(len(chunk)) + chunk)
    end = _LENGTH.pack(0)
    yield passed(end + b"\0" * (-(size + len(end)) % _BLOCK_BYTES))
    yield digest.digest()


def verified(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Pass on the bytes of a backup file, ours or etcd's, and verify them after the last one.

    Raises:
        CorruptSnapshot: the file is truncated or damaged, or its member had no data yet.
    """
    digest, size = hashlib.sha256(), 0
    start = end = b""
    for piece in pieces:
        size += len(piece)
        start += piece[: _BLOCK_BYTES - len(start)]
        end += piece
        digest.update(end[:-DIGEST_BYTES])
        end = end[-DIGEST_BYTES:]
        yield piece
    if size % _BLOCK_BYTES != DIGEST_BYTES:
        raise CorruptSnapshot(f"sha256 checksum not found [bytes: {size}]")
    if end != digest.digest():
        raise CorruptSnapshot(
            f"expected sha256 {end.hex()}, got {digest.hexdigest()}: the snapshot was damaged on "
            "its way. Try again"
        )
    # Earlier releases send such a snapshot while they are added or repaired.
    if index_of(start[_HEADER.size + _LENGTH.size :]) == _NOTHING_APPLIED:
        raise CorruptSnapshot(
            "the snapshot is empty, because the member has not received its cluster's data yet. "
            "Choose another endpoint"
        )


def digest_of(path: Path, progress: Progress) -> bytes:
    """Return the checksum that a backup file should have, whether or not it has one."""
    left = path.stat().st_size
    if left % _BLOCK_BYTES == DIGEST_BYTES:
        left -= DIGEST_BYTES
    digest = hashlib.sha256()
    with path.open("rb") as file:
        while data := file.read(min(left, _READ_BYTES)):
            digest.update(data)
            left -= len(data)
            progress(len(data))
    return digest.digest()


def check_digest(path: Path, progress: Progress) -> bytes:
    """Verify the checksum of a backup file, and return it.

    Raises:
        CorruptSnapshot: the checksum is wrong or missing.
    """
    size = path.stat().st_size
    if size % _BLOCK_BYTES != DIGEST_BYTES:
        raise CorruptSnapshot(f"{path}: {size} bytes: the file is truncated or has no checksum")
    digest = digest_of(path, progress)
    with path.open("rb") as file:
        file.seek(size - DIGEST_BYTES)
        stored = file.read()
    if stored != digest:
        raise CorruptSnapshot(
            f"expected sha256 {stored.hex()}, got {digest.hex()}: {path} is damaged"
        )
    return digest


def chunks_of(path: Path) -> Iterator[bytes]:
    """Yield the snapshot chunks of a backup file.

    Raises:
        CorruptSnapshot: the file is not a kvstore backup, or is truncated.
    """
    with path.open("rb") as file:
        header = file.read(_HEADER.size)
        if len(header) < _HEADER.size or header[:8] != _MAGIC:
            raise CorruptSnapshot(f"{path}: not a kvstore or etcd backup")
        if (version := _HEADER.unpack(header)[1]) != _FORMAT:
            raise CorruptSnapshot(
                f"{path}: format version {version}; this release reads {_FORMAT}: "
                "use the release that wrote it"
            )
        while (length := _LENGTH.unpack(_exactly(file, _LENGTH.size))[0]) > 0:
            if length > _CHUNK_BYTES_MAX:
                raise CorruptSnapshot(f"{path}: a chunk of {length} bytes")
            yield _exactly(file, length)


def _exactly(file: BinaryIO, count: int) -> bytes:
    data = file.read(count)
    if len(data) < count:
        raise CorruptSnapshot("the file is truncated")
    return data
