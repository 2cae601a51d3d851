"""Pinned checkpoints: LMDB survives a power failure without syncing each commit.

A checkpoint at transaction T holds a read transaction at T, so that no page of T is reused. It
copies T's meta page immediately, because the second commit after T overwrites it. It syncs the data
file in a thread, saves the copied page durably in a side file, and only then unpins the previous
checkpoint. From then on the data file can be rolled back to T, whichever later writes reached the
disk, by writing the saved page into both meta slots. The WAL then replays everything after T.

The rollback happens on every open, however the previous run ended, because a process cannot tell
whether the pages written since T are intact: a volume that was lost and remounted, a volume
restored from a snapshot, and a copy of a running member all look like the original file. A clean
shutdown makes a final checkpoint, so that there is nothing to replay.

Files next to `data.mdb` (docs/internals/formats/checkpoint.md):

    checkpoint   the saved meta page, and the digest of the pages if the keyspace has checksums
    damaged      a checksum has revealed damage (see `damage`)
    unfinished   the directory was never checkpointed, and can be discarded
    failed       an fsync of the data file failed; holds the error message

Invariants: while a backend is open, the pages of the state in `checkpoint` are pinned. A checkpoint
is replaced only by a state that this process has read and written.
"""

import os
from collections.abc import Callable
from pathlib import Path
from struct import Struct

import lmdb
from google_crc32c import extend

from kvstore.backend.checked_file import CheckedFile
from kvstore.backend.damage import Damage
from kvstore.backend.lmdb_file import (
    DATA_FILE,
    Meta,
    free_pages,
    parse_meta,
    read_last_meta,
    read_metas,
)
from kvstore.backend.page_sums import PageSums, read_sums
from kvstore.base import failpoint, system_calls
from kvstore.base.clock import SystemClock
from kvstore.base.errors import CorruptKeyspace, DiskSpaceLost, KeyspaceUnreadable, MemberFailed
from kvstore.base.full_disk import MAKE_SPACE, is_full, translate_disk_full
from kvstore.base.write_back import sync_in_steps, write_back

CHECKPOINT_FILE = "checkpoint"
RUN_FILE = "run"
"""Earlier versions trust the data file while this file identifies it, so it is removed."""
UNFINISHED_FILE = "unfinished"
FAILED_FILE = "failed"
ENGINE_LOCK_FILE = "lock.mdb"
_NEW_SUFFIX = ".new"

_MAGIC = b"kvst-ckp"
_FORMAT_VERSION = 1
_CHECKED_VERSION = 2
"""The keyspace has checksums, and the digest of its pages follows the meta page."""
_DIGEST = Struct("<I")
_HEADER = Struct("<8sIII")
"""Magic, format version, page size, CRC32C of the rest."""
_PAGE_NUMBER = Struct("<Q")


class Checkpointer:
    """Keeps the state in `checkpoint` pinned for as long as an environment is open."""

    def __init__(  # noqa: PLR0913
        self,
        directory: Path,
        env: "lmdb.Environment",
        data_file: int,
        damage: Damage,
        *,
        checked: CheckedFile | None,
        sums: PageSums | None,
    ) -> None:
        """Pin the environment's state, which `restore` has rolled back to the checkpoint.

        Call this before the first write, because the pins of the previous run are gone. An
        environment that was never saved is saved first, which blocks on the disk. `data_file` is an
        open descriptor of the data file; the caller closes it. `sums` is from `verify_pages`,
        and `checked` is None in a keyspace without checksums.

        Raises:
            MemberFailed: the disk failed.
            StorageFull: there is no space for a checkpoint.
        """
        self.directory = directory
        self.env = env
        self.data_file = data_file
        self.damage = damage
        self.checked = checked
        self.sums = sums
        """The checksums of the pinned pages. Replaced before their pin is released."""
        self._failure = ""
        self._pinned = env.begin()
        self._under_way: PinnedCheckpoint | None = None
        if _read_checkpoint(directory) is None:
            self.save()
            (directory / UNFINISHED_FILE).unlink(missing_ok=True)
            _sync_directory(directory)

    @property
    def is_under_way(self) -> bool:
        """Whether a checkpoint has begun, and the previous one is still pinned."""
        return self._under_way is not None

    def begin(self) -> "PinnedCheckpoint":
        """Pin the last commit; call it between two write transactions."""
        assert self._under_way is None, "one checkpoint at a time"
        self._check_usable()
        if self.checked is None:
            pin = self.env.begin()
            page, meta = read_last_meta(self.data_file, pin.id(), self.env.stat()["psize"])
        else:
            self.checked.verify_metas()
            pin = self.env.begin()
            page, meta = self.checked.meta_page(), self.checked.last.meta
            assert meta.txn_id == pin.id(), "a commit has bypassed the checksums"
        self._fill_up(meta)
        self._under_way = PinnedCheckpoint(self, pin, page)
        return self._under_way

    def save(self) -> None:
        """Checkpoint the last commit synchronously. Blocks on the disk.

        A checkpoint in progress is abandoned; no thread may be syncing it.

        Raises:
            MemberFailed: the disk failed, now or earlier.
            StorageFull: there is no space for a checkpoint.
        """
        if self._under_way is not None:
            self._under_way.abandon()
        checkpoint = self.begin()
        checkpoint.make_durable()
        checkpoint.finish()

    def close(self) -> None:
        """Release all pins. After this, close the environment without writing to it."""
        self._pinned.abort()
        if self._under_way is not None:
            self._under_way.abandon()

    def finished(self, checkpoint: "PinnedCheckpoint", pin: "lmdb.Transaction[bytes]") -> None:
        """Replace the pin of the previous checkpoint with `pin`."""
        assert checkpoint is self._under_way
        self._under_way = None
        self._pinned.abort()
        self._pinned = pin

    def abandoned(self, checkpoint: "PinnedCheckpoint") -> None:
        """Allow another checkpoint to begin."""
        assert checkpoint is self._under_way
        self._under_way = None

    def verify(self, start: int, end: int) -> bool:
        """Verify the checkpoint's pages in [start, end), on any thread; return whether more follow.

        Raises:
            KeyspaceDamaged: a page has changed.
            MemberFailed: the disk cannot read a page.
        """
        while (sums := self.sums) is not None:
            try:
                sums.verify(self.data_file, start, end)
            except CorruptKeyspace as problem:
                if sums is self.sums:  # otherwise the pages were released, and may have been reused
                    raise self.damage.failed(problem) from problem
            else:
                return end < len(sums.table)
        return False

    def fail(self, error: OSError) -> MemberFailed:
        """Record a disk failure, and return the exception to raise. Later calls fail too."""
        self._failure = f"{self.directory}: {error}"
        try:
            _write_durably(self.directory / FAILED_FILE, self._failure.encode())
        except OSError as second:
            self._failure += f" (and it could not be recorded: {second})"
        return DiskSpaceLost(self._failure) if is_full(error) else MemberFailed(self._failure)

    def _fill_up(self, meta: Meta) -> None:
        """Extend the data file to cover its last page.

        LMDB does not write pages that a transaction allocated and freed again. If those are the
        last pages, the file ends before them and would appear truncated.
        """
        size = (meta.last_page + 1) * meta.page_bytes
        if os.fstat(self.data_file).st_size < size:
            os.truncate(self.data_file, size)

    def _check_usable(self) -> None:
        if self._failure:
            raise MemberFailed(self._failure)


class PinnedCheckpoint:
    """A checkpoint in progress: the LMDB implementation of `Checkpoint`."""

    __slots__ = ("_checkpointer", "_commit", "_page", "_pin", "_slot", "_sums")

    def __init__(
        self, checkpointer: Checkpointer, pin: "lmdb.Transaction[bytes]", page: bytes
    ) -> None:
        self._checkpointer = checkpointer
        self._pin = pin
        self._page = page
        self._slot = pin.id() & 1
        self._commit = None if checkpointer.checked is None else checkpointer.checked.last
        self._sums: PageSums | None = None

    def make_durable(self) -> None:
        """Sync the pinned pages, then save the meta page. Blocks, so run it off the event loop.

        Raises:
            MemberFailed: the disk failed. This is permanent, and is recorded in the directory.
            StorageFull: there is no space for the meta page. Abandon this checkpoint; the previous
                one remains valid.
        """
        owner = self._checkpointer
        try:
            failpoint.hit("checkpoint_before_sync")
            meta = parse_meta(self._page, number=self._slot)
            if owner.damage.error is not None:
                raise owner.damage.error
            if owner.checked is not None and self._commit is not None:
                self._sums = owner.checked.sums_of(self._commit)
            content = _encode_checkpoint(self._page, self._sums)
            sync_in_steps(owner.data_file, meta.page_bytes * (meta.last_page + 1), SystemClock())
            failpoint.hit("checkpoint_before_save")
            with translate_disk_full():
                _replace(owner.directory / CHECKPOINT_FILE, content)
            _sync_directory(owner.directory)
            failpoint.hit("checkpoint_after_save")
        except OSError as error:
            raise owner.fail(error) from error

    def finish(self) -> None:
        """Unpin the previous checkpoint. Call it on the event loop, after `make_durable`."""
        self._checkpointer.sums = self._sums
        self._checkpointer.finished(self, self._pin)

    def abandon(self) -> None:
        """Cancel the checkpoint, and unpin it."""
        self._pin.abort()
        self._checkpointer.abandoned(self)


def restore(directory: Path) -> str:
    """Roll the data file back to its checkpoint; return the last run's fsync error, or "".

    The caller holds the directory lock, so no process has the environment open. The rollback is not
    synced: if it is lost, the next open repeats it.

    Raises:
        CorruptKeyspace: the data file or the checkpoint is missing, damaged or of unknown format.
        StorageFull: the disk is full, and a copy of the data file shares its blocks.
        OSError: the disk failed; it is safe to retry.
    """
    data_file, failed = directory / DATA_FILE, directory / FAILED_FILE
    # This comes first, so that an earlier version never trusts this version's partial writes.
    (directory / RUN_FILE).unlink(missing_ok=True)
    (directory / ENGINE_LOCK_FILE).unlink(missing_ok=True)
    if (directory / UNFINISHED_FILE).exists():
        for name in (DATA_FILE, CHECKPOINT_FILE):
            (directory / name).unlink(missing_ok=True)
        return ""
    saved = _read_checkpoint(directory)
    if not data_file.exists():
        if saved is not None:
            raise CorruptKeyspace(f"{data_file}: missing, though there is a checkpoint of it")
        return ""
    if saved is None:
        raise CorruptKeyspace(f"{directory / CHECKPOINT_FILE}: missing, though there is data")
    _rewind(data_file, saved)
    failpoint.hit("checkpoint_after_restore")
    failure = failed.read_text(errors="replace") if failed.exists() else ""
    failed.unlink(missing_ok=True)
    return failure


def verify_pages(directory: Path, damage: Damage) -> PageSums | None:
    """Verify every page of a restored checkpoint, before LMDB reads any. Blocks on the disk.

    Returns None if there is no checkpoint, or it has no checksums.

    Raises:
        KeyspaceDamaged: the pages differ from those that were saved.
        KeyspaceUnreadable: the disk cannot read a page. That leaves no mark.
    """
    saved = _read_checkpoint_file(directory)
    if saved is None or saved[1] is None:
        return None
    with (directory / DATA_FILE).open("rb") as file:
        try:
            sums = read_sums(file.fileno(), _saved_meta(saved[0]))
        except KeyspaceUnreadable as problem:
            raise KeyspaceUnreadable(f"{file.name}: {problem}") from problem
        except CorruptKeyspace as problem:
            raise damage.found(str(problem)) from problem
    if sums.digest != saved[1]:
        raise damage.found("its pages do not match the checksum in the checkpoint")
    return sums


def begin_directory(directory: Path) -> None:
    """Durably mark an empty directory as not yet checkpointed, before creating its data file."""
    if not (directory / DATA_FILE).exists():
        _write_durably(directory / UNFINISHED_FILE, b"")
        _sync_directory(directory.parent)


def adopt(
    directory: Path,
    *,
    has_checksums: bool = False,
    verify: Callable[[PageSums | None], None] = lambda _: None,
) -> None:
    """Make the complete copy of an environment in `directory` durable, and checkpoint it.

    `verify` gets the checksums of what is in the file, before the checkpoint vouches for them.

    Raises:
        OSError: the disk failed; the directory must be removed.
    """
    data_file = directory / DATA_FILE
    newest = max(read_metas(data_file), key=lambda meta: meta.txn_id)
    with data_file.open("rb") as file:
        write_back(file.fileno(), data_file.stat().st_size)
        system_calls.sync(file.fileno())
        page = os.pread(file.fileno(), newest.page_bytes, (newest.txn_id & 1) * newest.page_bytes)
        sums = read_sums(file.fileno(), newest) if has_checksums else None
    verify(sums)
    _write_durably(directory / CHECKPOINT_FILE, _encode_checkpoint(page, sums))
    _sync_directory(directory)
    _sync_directory(directory.parent)


def _rewind(data_file: Path, saved: bytes) -> None:
    """Write the saved meta page into both slots, so that LMDB uses it whichever slot it picks.

    Raises:
        StorageFull: the disk is full, and a copy of the file shares the pages.
    """
    meta = _saved_meta(saved)
    with data_file.open("r+b") as file:
        size = os.fstat(file.fileno()).st_size
        missing = range(size // meta.page_bytes, meta.last_page + 1)
        # Files of earlier versions may lack free pages at their end.
        if missing and not _are_free(missing, file.fileno(), meta):
            raise CorruptKeyspace(
                f"{data_file}: {size} bytes, though page {meta.last_page} was made durable"
            )
        for number in (0, 1):
            page = _PAGE_NUMBER.pack(number) + saved[_PAGE_NUMBER.size :]
            offset = number * meta.page_bytes
            if os.pread(file.fileno(), meta.page_bytes, offset) != page:
                with translate_disk_full(f"{data_file}: {MAKE_SPACE}"):
                    os.pwrite(file.fileno(), page, offset)


def _are_free(pages: range, data_file: int, meta: Meta) -> bool:
    """Whether the state of `meta` uses none of `pages`."""
    try:
        return free_pages(data_file, meta).issuperset(pages)
    except CorruptKeyspace:  # the freelist itself is missing
        return False


def _saved_meta(page: bytes) -> Meta:
    (number,) = _PAGE_NUMBER.unpack_from(page)
    return parse_meta(page, number=number)


def _encode_checkpoint(page: bytes, sums: PageSums | None) -> bytes:
    version, rest = _FORMAT_VERSION, page
    if sums is not None:
        version, rest = _CHECKED_VERSION, page + _DIGEST.pack(sums.digest)
    return _HEADER.pack(_MAGIC, version, len(page), extend(0, rest)) + rest


def _read_checkpoint(directory: Path) -> bytes | None:
    saved = _read_checkpoint_file(directory)
    return None if saved is None else saved[0]


def _read_checkpoint_file(directory: Path) -> tuple[bytes, int | None] | None:
    """Return the saved meta page and the digest of the pages, or None if there is no checkpoint.

    Raises:
        CorruptKeyspace: the checkpoint file is damaged or has an unknown version.
    """
    path = directory / CHECKPOINT_FILE
    try:
        content = path.read_bytes()
    except FileNotFoundError:
        return None
    if len(content) < _HEADER.size or not content.startswith(_MAGIC):
        raise CorruptKeyspace(f"{path}: not a checkpoint")
    _, version, page_bytes, crc = _HEADER.unpack_from(content)
    if version not in {_FORMAT_VERSION, _CHECKED_VERSION}:
        raise CorruptKeyspace(f"{path}: version {version}, expected at most {_CHECKED_VERSION}")
    rest = content[_HEADER.size :]
    page, digest = rest[:page_bytes], rest[page_bytes:]
    digest_bytes = _DIGEST.size if version == _CHECKED_VERSION else 0
    if len(rest) != page_bytes + digest_bytes or extend(0, rest) != crc:
        raise CorruptKeyspace(f"{path}: the checksum does not match")
    if _saved_meta(page).page_bytes != page_bytes:
        raise CorruptKeyspace(f"{path}: not a whole page")
    return page, _DIGEST.unpack(digest)[0] if digest else None


def _write_durably(path: Path, content: bytes) -> None:
    """Replace a small file atomically and durably."""
    _replace(path, content)
    _sync_directory(path.parent)


def _replace(path: Path, content: bytes) -> None:
    """Replace a small file atomically; the change is durable once the directory is synced."""
    new = path.with_name(path.name + _NEW_SUFFIX)
    with new.open("wb") as file:
        file.write(content)
        file.flush()
        system_calls.sync(file.fileno())
    new.replace(path)


def _sync_directory(directory: Path) -> None:
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        system_calls.sync(descriptor)
    finally:
        os.close(descriptor)
