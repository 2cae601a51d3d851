"""The files of a repair, in `<data-dir>/member/`.

    repair.json        the request of an unfinished repair; no member starts while it exists
    duplicate          exists if the member was found running elsewhere; bars any further repair
    abandoned          why this history has yielded to another; no member starts on it unforced
    peers              the peer URLs that the member last knew, one per line
    set-aside/<id>/    the files that the member <id> replaced, and their last `repair.json`
    set-aside/<id>-<generation>/   a damaged keyspace of the member <id>, which fetched another

A separate WAL directory has its own `set-aside/`, since a rename cannot cross filesystems.
"""

import logging
import os
import shutil
from collections.abc import Iterable
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from kvstore.backend.directory_lock import LOCK_FILE, lock_directory
from kvstore.base import failpoint
from kvstore.base.atomic_file import write_atomically
from kvstore.base.entropy import Entropy
from kvstore.base.errors import (
    DamagedDataDirectory,
    HistoryAbandoned,
    MemberSuperseded,
    ProtocolError,
)
from kvstore.base.ids import MemberId
from kvstore.base.limits import Limits
from kvstore.member import Member
from kvstore.member.bootstrap import Identity, store_identity, stored_identity
from kvstore.member.interfaces import Worker
from kvstore.member.repair.messages import Request
from kvstore.raft.consensus import Membership
from kvstore.raft.journal import Journal
from kvstore.wal import RealDisk, WalIdentity, WriteAheadLog
from kvstore.wal.directory import FAILURE_NAME
from kvstore.wal.jobs import BLANK_SUFFIX
from kvstore.wal.segment import SUFFIX

logger = logging.getLogger(__name__)

SET_ASIDE: Final = "set-aside"
COPIES_MAX: Final = 5
"""With this many sets of damaged files, a member stops instead of repairing itself again."""
FORMER_MEMBERS_MAX: Final = 2
"""How many directories of its removed predecessors a node keeps, once it has caught up."""
_RECORD: Final = "repair.json"
_PEERS: Final = "peers"


class RepairDirectory:
    """A member's directories. Methods block on the disk, and writers must hold the lock."""

    def __init__(self, data_dir: Path, wal_dir: Path) -> None:
        self._data_dir = data_dir
        self._wal_dir = wal_dir
        self._disk = RealDisk()
        self.member = data_dir / "member"
        self.record = self.member / _RECORD
        self.duplicate = self.member / "duplicate"
        self.abandoned = self.member / "abandoned"
        self.listed = self.member / "listed"

    def locked(self) -> ExitStack:
        """Create the directories if needed, and hold their lock for a `with` block."""
        for directory in (self._data_dir, self.member):
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        held = ExitStack()
        held.callback(os.close, lock_directory(self.member))
        return held

    def identity(self) -> Identity | None:
        """Return the stored identity; None if it is missing or damaged."""
        try:
            return stored_identity(self._data_dir)
        except DamagedDataDirectory:
            return None

    def has_identity(self) -> bool:
        """Whether there is an identity, even a damaged one."""
        return (self.member / "identity.json").exists()

    def keyspace(self, generation: int) -> Path:
        """Return the directory of a keyspace."""
        return self.member / f"keyspace.{generation}"

    def has_data(self) -> bool:
        """Whether there is a keyspace or a log."""
        return bool(self._keyspaces()) or any(self._wal_dir.glob(f"*{SUFFIX}"))

    def peers(self) -> list[str]:
        """Return the last known peer URLs. They are only hints, so damage does no harm."""
        path = self.member / _PEERS
        lines = path.read_text(errors="replace").split() if path.exists() else []
        return [line for line in lines if "://" in line]

    def store_peers(self, urls: Iterable[str]) -> None:
        """Store the peer URLs, without a sync. A member that never had a peer has no such file."""
        path, text = self.member / _PEERS, "".join(f"{url}\n" for url in sorted(urls))
        if text or path.exists():
            write_atomically(path, text.encode())

    def copies(self) -> list[Path]:
        """Return the directories of the damaged files that earlier repairs have set aside."""
        return sorted({*self.member.glob(f"{SET_ASIDE}/*/")} - {*self._former_members()})

    def prune_former_members(self) -> None:
        """Delete the oldest files of removed members, each of which has had a successor since."""
        for aside in self._former_members()[:-FORMER_MEMBERS_MAX]:
            for path in (self._log_aside(aside.name), aside):
                if path.exists():
                    shutil.rmtree(path)

    def _former_members(self) -> list[Path]:
        """Return the directories of the intact files of removed members, the oldest first."""
        records = [path for path in self.member.glob(f"{SET_ASIDE}/*/{_RECORD}") if _removed(path)]
        return [path.parent for path in sorted(records, key=lambda path: path.stat().st_mtime_ns)]

    def stored_request(self) -> Request | None:
        """Return the request of the unfinished repair; None if there is no usable one."""
        if not self.record.exists():
            return None
        try:
            return Request.decode(self.record.read_bytes())
        except ProtocolError as problem:
            logger.warning("the repair starts over", extra={"why": f"{self.record}: {problem}"})
            return None

    def store_request(self, request: Request) -> None:
        """Store a request durably, which keeps the member from starting on the old files."""
        self._store(self.record, request.encode())
        failpoint.hit("repair_after_request")

    def abandon(self, verdict: MemberSuperseded | HistoryAbandoned) -> None:
        """Store a verdict durably: at the next start, the other history may be unreachable."""
        try:
            self._store(self.abandoned, f"{type(verdict).__name__}: {verdict}".encode())
        except OSError as problem:  # the member must stop all the same, and not wait for space
            fields = {"file": str(self.abandoned), "why": str(problem)}
            logger.warning("cannot record the verdict: do not start this member", extra=fields)

    def stored_verdict(self) -> MemberSuperseded | HistoryAbandoned | None:
        """Return what `abandon` has stored."""
        if not self.abandoned.exists():
            return None
        name, _, why = self.abandoned.read_text(errors="replace").strip().partition(": ")
        kind = MemberSuperseded if name == MemberSuperseded.__name__ else HistoryAbandoned
        return kind(f"{self.abandoned} records that {why}")

    def _store(self, path: Path, line: bytes) -> None:
        unfinished = path.with_suffix(".new")
        file = self._disk.create(unfinished)
        try:
            file.write_durably(line + b"\n", 0)
        finally:
            file.close()
        self._disk.rename(unfinished, path)
        self._disk.sync_directory(self.member)
        self._disk.sync_directory(self._data_dir)

    def mark_as_duplicate(self) -> None:
        """Record durably that another process runs as this member."""
        self._disk.create(self.duplicate).close()
        self._disk.sync_directory(self.member)

    def forget_request(self) -> None:
        """Remove the request of a directory without data, and what came of it."""
        for path in (self.duplicate, self.member / _PEERS, self.record):
            path.unlink(missing_ok=True)
        self._disk.sync_directory(self.member)

    def start_over(
        self, identity: Identity, membership: Membership, limits: Limits, entropy: Entropy
    ) -> Path | None:
        """Set the old files aside, and create an empty member. Can be repeated after a crash.

        Returns where the old files are; None if there were none.
        """
        name = f"{identity.member_id:x}"
        aside = self.member / SET_ASIDE / name
        stored = self.identity()
        owner = WalIdentity(identity.cluster_id, identity.member_id)
        if stored is None or WalIdentity(stored.cluster_id, stored.member_id) != owner:
            self._move(self._log_files(), self._log_aside(name))
            failpoint.hit("repair_between_moves")
            marks = [*self.member.glob(self.abandoned.name), *self.member.glob("identity.json")]
            self._move([*self._keyspaces(), *marks], aside)
            failpoint.hit("repair_before_identity")
            store_identity(self._data_dir, identity)
        failpoint.hit("repair_before_log")
        # The flags describe the first members, so the log must get the current ones from here.
        wal, recovered = WriteAheadLog.open(
            self._wal_dir, disk=self._disk, limits=limits, identity=owner, entropy=entropy
        )
        try:
            if recovered.is_new or recovered.base.index == 0:
                Journal.begin_new(wal, membership, generation=1)
        finally:
            wal.close()
        failpoint.hit("repair_before_end")
        if not (aside.exists() or self._log_aside(name).exists()):
            self._disk.unlink(self.record)
            self._disk.sync_directory(self.member)
            return None
        self._move([self.record], aside)
        return aside

    def set_keyspace_aside(self, member: MemberId, generation: int) -> Path | None:
        """Move a keyspace that the WAL no longer names. Returns where to; None if it is gone."""
        if not self.keyspace(generation).exists():
            return None
        aside = self.member / SET_ASIDE / f"{member:x}-{generation}"
        self._move([self.keyspace(generation)], aside)
        return aside

    def _keyspaces(self) -> list[Path]:
        return [path for path in self.member.glob("keyspace.*") if path.name != LOCK_FILE]

    def _log_files(self) -> list[Path]:
        """Return the WAL's own files: a separate directory may hold others."""
        patterns = (f"*{SUFFIX}", f"*{BLANK_SUFFIX}", FAILURE_NAME)
        return [path for pattern in patterns for path in self._wal_dir.glob(pattern)]

    def _log_aside(self, name: str) -> Path:
        wal = self.member / "wal"
        if self._wal_dir == wal and not (wal.is_symlink() or wal.is_mount()):
            return self.member / SET_ASIDE / name / "wal"
        return self._wal_dir / SET_ASIDE / name

    def _move(self, paths: list[Path], into: Path) -> None:
        if not paths:
            return
        self._disk.make_directory(into)
        for directory in into.parents[:3]:
            self._disk.sync_directory(directory)
        for path in paths:
            self._disk.rename(path, into / path.name)
        self._disk.sync_directory(into)
        self._disk.sync_directory(paths[0].parent)


class PeersFile:
    """Keeps the peer URLs in a file, since the flags may not list the current members."""

    def __init__(self, files: RepairDirectory, member: Member, worker: Worker) -> None:
        self._files = files
        self._cluster = member.cluster
        self._worker = worker
        self._written: object = None

    def tick(self) -> None:
        """Rewrite the file if the peers have changed."""
        peers = self._cluster.peers
        if peers is not self._written:
            self._written = peers
            urls = [url for own in peers.values() for url in own]
            self._worker.submit(lambda: self._files.store_peers(urls), _log_failure)


def _removed(record: Path) -> bool:
    try:
        return Request.decode(record.read_bytes()).was_removed
    except ProtocolError:
        return False  # so it is kept, like damaged files


def _log_failure(result: BaseException | None) -> None:
    if result is not None:
        logger.warning("cannot save the peer URLs for a repair", extra={"why": str(result)})


def size_bytes(directory: Path) -> int:
    """Return the disk space that the files under `directory` use."""
    return sum(path.stat().st_blocks * 512 for path in directory.rglob("*") if path.is_file())
