"""Restores a member's data directory from a backup: verify, stage, then rename into place.

The data directory may be a mount point, so the staging directory is inside it. A single rename
commits the restore. If a crash comes before that, a member refuses to start on the leftovers, and
the next restore replaces them.
"""

import contextlib
import logging
import os
import shutil
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple

from kvstore.apply import meta
from kvstore.apply.backup_file import Progress, check_digest, chunks_of, digest_of
from kvstore.apply.receipts import end_epoch
from kvstore.apply.snapshot import SnapshotBuilder, SnapshotHeader
from kvstore.apply.stored_times import holds_times
from kvstore.backend.backend import Backend, WriteTxn
from kvstore.backend.directory_lock import KeyspaceInUse, lock_directory
from kvstore.backend.disk_space import write_through
from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.backend.memory_backend import MemoryBackend, MemoryWriteTxn
from kvstore.backend.schema import Tree
from kvstore.backup.source import SOURCE_FILE, Source
from kvstore.base.cluster_version import NEWEST_VERSION
from kvstore.base.entropy import SystemEntropy
from kvstore.base.errors import StorageFull
from kvstore.base.etcd_ids import cluster_id, member_id, restored_cluster_id
from kvstore.base.ids import ClusterId, MemberId
from kvstore.base.limits import MIB, Limits
from kvstore.base.urls import Url, cluster_urls, url_texts, urls
from kvstore.base.version import STORAGE_VERSION
from kvstore.lease.checkpoints import void_marks
from kvstore.lease.standby import set_standby
from kvstore.member.bootstrap import Identity, new_birth, store_identity
from kvstore.mvcc import authors
from kvstore.mvcc import meta as keyspace_meta
from kvstore.mvcc.layout import ABRIDGED, LIVE
from kvstore.mvcc.long_values import HEADS
from kvstore.mvcc.revision import FRESH_REVISION, NEVER_COMPACTED
from kvstore.raft.consensus import Membership
from kvstore.raft.membership import encode_membership
from kvstore.server.data_directory import RESTORE_STAGING
from kvstore.server.restore.bolt_file import is_bolt_file
from kvstore.server.restore.etcd_backup import fill_from_etcd, summary_of_etcd
from kvstore.wal import RealDisk, WalIdentity, WriteAheadLog

logger = logging.getLogger(__name__)

GENERATION = 1
"""The generation of the keyspace in a new directory."""
_PRIVATE = 0o700
_REVISIONS_END = (1 << 63) - (1 << 48)
"""Revisions are signed 64-bit numbers."""
_DEFAULT_PEER_URL = "http://localhost:2380"
_LOST_AND_FOUND = "lost+found"
"""Present in the root of a new ext4 filesystem, which still counts as empty."""


class RestoreRefused(Exception):
    """The flags or the target directory are unusable; nothing was written."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The parameters of a restore: the member to create, and its cluster."""

    data_dir: Path
    wal_dir: Path | None
    initial_members: Membership
    member_id: MemberId
    skips_hash_check: bool = False
    revision_bump: int = 0
    marks_compacted: bool = False
    is_standby: bool = False
    has_id_from_flags: bool = False
    """Whether the cluster ID ignores the snapshot, as etcdutl's does."""
    has_every_write: bool = False
    """Whether the source cannot have lost the renewal of a lease, so that TTLs need not restart."""

    @classmethod
    def of(  # noqa: PLR0913 - etcdutl's flags
        cls,
        *,
        data_dir: Path,
        wal_dir: Path | None,
        name: str,
        initial_cluster: str,
        token: str,
        advertised_peer_urls: str,
        skips_hash_check: bool,
        revision_bump: int,
        marks_compacted: bool,
        is_standby: bool = False,
        has_id_from_flags: bool = False,
    ) -> "Plan":
        """Build the plan from etcdutl's flags.

        Raises:
            ValueError: a URL is invalid.
            RestoreRefused: the flags contradict each other.
        """
        advertised = url_texts(urls(advertised_peer_urls))
        alone = ",".join(f"{name}={url}" for url in advertised)
        members = cluster_urls(initial_cluster or alone)
        if name not in members:
            raise RestoreRefused(
                f'couldn\'t find local name "{name}" in the initial cluster configuration'
            )
        _require_own_urls(name, advertised, members)
        if bool(revision_bump) != marks_compacted:
            raise RestoreRefused(
                "--mark-compacted required if --bump-revision is given"
                if revision_bump
                else "--mark-compacted needs --bump-revision"
            )
        if revision_bump and is_standby:
            raise RestoreRefused("--standby keeps the source's revisions: omit --bump-revision")
        if has_id_from_flags and is_standby:
            raise RestoreRefused("--standby needs its own cluster ID: omit --cluster-id-from-flags")
        if revision_bump < 0:
            raise RestoreRefused("--bump-revision must not be negative")
        peer_urls = {
            member_id(url_texts(addresses), token=token): url_texts(addresses)
            for addresses in members.values()
        }
        return cls(
            data_dir=data_dir,
            wal_dir=wal_dir,
            initial_members=Membership(voters=frozenset(peer_urls), peer_urls=peer_urls),
            member_id=member_id(url_texts(members[name]), token=token),
            skips_hash_check=skips_hash_check,
            revision_bump=revision_bump,
            marks_compacted=marks_compacted,
            is_standby=is_standby,
            has_id_from_flags=has_id_from_flags,
        )


def _require_own_urls(
    name: str, advertised: Sequence[str], members: Mapping[str, Sequence[Url]]
) -> None:
    """Catch a --name that was not changed: two members would have the same ID."""
    if [*advertised] == [_DEFAULT_PEER_URL]:
        return  # the flag may be omitted, since the name selects the URLs
    for other, addresses in members.items():
        if other != name and {*advertised} & {*url_texts(addresses)}:
            raise RestoreRefused(
                f'--initial-advertise-peer-urls belongs to "{other}" in --initial-cluster, but'
                f' --name is "{name}"'
            )


@dataclass(frozen=True, slots=True)
class Restored:
    """The identity and the revision of a restored member."""

    member_id: MemberId
    cluster_id: ClusterId
    revision: int


class Loaded(NamedTuple):
    """The state that was loaded into an empty keyspace."""

    head: SnapshotHeader
    fingerprint: bytes | None = None
    """Identifies the state.

    It goes into the cluster ID, so members that were restored to different states reject each other
    instead of diverging, and so do those of the cluster that the state came from.
    """
    revision_bump: int | None = None
    """Replaces the plan's, for a source that knows which revisions were used."""
    source: Source | None = None


Load = Callable[[Backend], Loaded]
"""Fills an empty keyspace."""


@dataclass(frozen=True, slots=True)
class Summary:
    """What `snapshot status` reports about a backup."""

    hash: int
    """The CRC of the whole backup stream."""
    revision: int
    keys: int
    """The number of keys that exist at `revision`."""
    bytes: int
    version: str
    """The storage version; empty for a backup of etcd before 3.6."""


def restore(path: Path, plan: Plan, progress: Progress) -> Restored:
    """Create the data directory of one member of a new cluster from a backup.

    All members of the cluster must be restored from the same file, with the same bump. Others get
    another cluster ID.

    Raises:
        RestoreRefused: the directory already contains data.
        CorruptSnapshot: the backup is damaged; nothing was left behind.
    """
    _require_empty(plan)
    if plan.skips_hash_check:
        digest = digest_of(path, lambda _: None)
    else:
        digest = check_digest(path, progress)
    # A standby's ID is the same in all releases, and already names the snapshot's position.
    fingerprint = None if plan.has_id_from_flags or plan.is_standby else digest
    return restore_with(
        lambda backend: Loaded(_load(path, backend, progress), fingerprint),
        plan,
        path.stat().st_size,
    )


def restore_with(load: Load, plan: Plan, size_bytes: int) -> Restored:
    """Create a data directory with what `load` provides, which takes about `size_bytes`.

    If `load` raises, nothing is left behind.

    Raises:
        RestoreRefused: the directory already contains data, or its disk is too small.
    """
    _require_empty(plan)
    disk, staging = RealDisk(), plan.data_dir / RESTORE_STAGING
    with contextlib.ExitStack() as on_failure:
        for directory in filter(None, (plan.data_dir, plan.wal_dir)):
            if not directory.exists() and not _is_in_member(directory, plan):
                _create_durably(directory)
                on_failure.callback(_remove_if_empty, directory)
        _create_durably(staging)
        with _locked(staging):
            _require_empty(plan)  # another restore may have finished meanwhile
            shutil.rmtree(staging / "member", ignore_errors=True)  # left by an interrupted restore
            try:
                restored = _build(load, plan, staging, size_bytes)
            except StorageFull as problem:
                raise RestoreRefused(
                    f"the disk of {plan.data_dir} is full, so nothing was restored. Free some "
                    f"space, or use another --data-dir (the last write: {problem})"
                ) from problem
            disk.sync_directory(staging / "member")
            (staging / "member").rename(plan.data_dir / "member")
            on_failure.pop_all()
            disk.sync_directory(plan.data_dir)
    return restored


def _require_empty(plan: Plan) -> None:
    for directory in filter(None, (plan.data_dir, plan.wal_dir)):
        paths = {*directory.iterdir()} if directory.exists() else set()
        paths -= {directory / _LOST_AND_FOUND, plan.data_dir / RESTORE_STAGING, plan.wal_dir}
        if paths:
            raise RestoreRefused(
                f'data-dir "{directory}" not empty or could not be read: it holds {min(paths).name}'
            )


def _is_in_member(directory: Path, plan: Plan) -> bool:
    return directory.resolve().is_relative_to(plan.data_dir.resolve() / "member")


def _wal_directory(plan: Plan, staging: Path) -> Path:
    """Return where to write the WAL: in the staging directory, if the final rename moves it."""
    if plan.wal_dir is None:
        return staging / "member" / "wal"
    if _is_in_member(plan.wal_dir, plan):
        return staging / plan.wal_dir.resolve().relative_to(plan.data_dir.resolve())
    return plan.wal_dir


def _create_durably(directory: Path) -> None:
    missing = [path for path in (directory, *directory.parents) if not path.exists()]
    disk = RealDisk()
    disk.make_directory(directory)
    for created in missing:
        disk.sync_directory(created.parent)


@contextlib.contextmanager
def _locked(staging: Path) -> Iterator[None]:
    """Lock the staging directory against other restores, and remove it afterward."""
    try:
        lock = lock_directory(staging)
    except KeyspaceInUse as error:
        raise RestoreRefused(f"another restore into {staging.parent} is running") from error
    try:
        yield
    finally:
        shutil.rmtree(staging, ignore_errors=True)
        os.close(lock)


def _remove_if_empty(directory: Path) -> None:
    if not any(directory.iterdir()):
        directory.rmdir()


def _build(load: Load, plan: Plan, directory: Path, size_bytes: int) -> Restored:
    entropy = SystemEntropy()
    (directory / "member").mkdir(mode=_PRIVATE)
    keyspace = directory / "member" / f"keyspace.{GENERATION}"
    backend = LmdbBackend(keyspace, quota_bytes=size_bytes, has_checksums=True)
    try:
        head, fingerprint, revision_bump, source = load(backend)
        if revision_bump is not None:
            plan = replace(plan, revision_bump=revision_bump)
        revision = _adopt_durably(backend, plan)
    finally:
        backend.close()
    cluster = cluster_id(plan.initial_members.voters)
    if plan.is_standby:  # rejects members from another snapshot, and those that lack the marker
        fingerprint = b"standby %d %d %b" % (head.index, revision, fingerprint or b"")
    if fingerprint is not None:
        cluster = restored_cluster_id(cluster, b"%b%d" % (fingerprint, plan.revision_bump))
    birth = new_birth(entropy)
    identity = Identity(
        cluster_id=cluster, member_id=plan.member_id, birth=birth, founding_version=NEWEST_VERSION
    )
    store_identity(directory, identity)
    if source is not None:
        with (directory / "member" / SOURCE_FILE).open("wb") as note:
            write_through(note, [source.encode()])
    # The WAL comes last, because a --wal-dir is outside the staging directory: a crash between here
    # and the rename leaves files there that the operator has to remove.
    wal_dir = _wal_directory(plan, directory)
    before = {*wal_dir.glob("*")}
    try:
        wal, _ = WriteAheadLog.open(
            wal_dir,
            disk=RealDisk(),
            limits=Limits(),
            identity=WalIdentity(cluster, plan.member_id),
            entropy=entropy,
        )
        begin_log(wal, plan, head)
    except BaseException:
        for file in {*wal_dir.glob("*")} - before:
            file.unlink()
        raise
    return Restored(plan.member_id, cluster, revision)


def fill_keyspace(
    path: Path, plan: Plan, backend: Backend, progress: Progress
) -> tuple[SnapshotHeader, int]:
    """Durably load a backup into an empty keyspace; return its header and the revision.

    Raises:
        CorruptSnapshot: the backup is damaged.
    """
    head = _load(path, backend, progress)
    return head, _adopt_durably(backend, plan)


def _load(path: Path, backend: Backend, progress: Progress) -> SnapshotHeader:
    if is_bolt_file(path):
        return fill_from_etcd(path, backend, progress)
    builder = SnapshotBuilder(backend, None)
    for chunk in chunks_of(path):
        builder.add(chunk)
        progress(len(chunk))
    return builder.require_complete()


def _adopt_durably(backend: Backend, plan: Plan) -> int:
    """Make a loaded keyspace the new cluster's, and checkpoint it; return the revision."""
    backend.reserve(MIB, 1)
    txn = backend.begin_write()
    revision = _adopt(txn, plan)
    txn.commit()
    checkpoint = backend.begin_checkpoint()
    checkpoint.make_durable()
    checkpoint.finish()
    return revision


def _adopt(txn: WriteTxn, plan: Plan) -> int:
    """Replace the keyspace's membership with the new cluster's; return the revision."""
    meta.set_membership(txn, encode_membership(plan.initial_members))
    for key in [key for key, _ in txn.scan(Tree.MEMBERS)]:
        if not holds_times(key):
            txn.delete(Tree.MEMBERS, key)
    set_standby(txn, is_standby=plan.is_standby)
    if not plan.has_every_write:
        void_marks(txn, meta.applied(txn).index)
    end_epoch(txn)
    revision = keyspace_meta.get(txn, keyspace_meta.REVISION, FRESH_REVISION)
    if plan.revision_bump:
        revision += plan.revision_bump
        if revision >= _REVISIONS_END:
            raise RestoreRefused(
                f"a bump of {plan.revision_bump} leaves no revisions for writes: use a smaller "
                "--bump-revision"
            )
        keyspace_meta.put(txn, keyspace_meta.REVISION, revision)
        compacted = keyspace_meta.get(txn, keyspace_meta.COMPACT_REVISION, NEVER_COMPACTED)
        assert revision > compacted
        # Watchers that resume from before the restore get a compaction error.
        keyspace_meta.put(txn, keyspace_meta.COMPACT_REVISION, revision)
    return revision


def begin_log(wal: WriteAheadLog, plan: Plan, head: SnapshotHeader) -> None:
    """Durably initialize an empty WAL at the keyspace's applied index, and close it."""
    try:
        # The new cluster's first term must be higher than every term in the backup.
        wal.append_hard_state(head.term, 0)
        wal.append_reset(head.index, head.term, encode_membership(plan.initial_members), GENERATION)
        wal.sync()
    finally:
        wal.close()


# --- snapshot status ------------------------------------------------------------------------------


class _SummaryTxn(MemoryWriteTxn):
    """Keeps only the metadata tree, and counts the live keys."""

    def append(self, tree: Tree, key: bytes, value: bytes) -> None:
        if tree is Tree.META and not key.startswith(authors.PREFIX):
            super().append(tree, key, value)
        elif tree in HEADS and value and value[0] in (LIVE, ABRIDGED):
            assert isinstance(self._backend, _SummaryBackend)
            self._backend.live_keys += 1


class _SummaryBackend(MemoryBackend):
    """A backend that reads a whole backup but keeps only its metadata."""

    live_keys = 0

    def begin_write(self, *, is_short: bool = False) -> MemoryWriteTxn:
        assert not self._is_writing
        self._is_writing = True
        self._is_short = is_short
        return _SummaryTxn(self, dict(self._trees))


def summary(path: Path, progress: Progress) -> Summary:
    """Verify a whole backup, and return its summary.

    Raises:
        CorruptSnapshot: the backup is damaged.
    """
    check_digest(path, progress)
    if is_bolt_file(path):
        etcd = summary_of_etcd(path, progress)
        return Summary(etcd.hash, etcd.revision, etcd.keys, etcd.bytes, etcd.version)
    backend = _SummaryBackend()
    builder = SnapshotBuilder(backend, None)
    for chunk in chunks_of(path):
        builder.add(chunk)
        progress(len(chunk))
    builder.require_complete()
    txn = backend.begin_read()
    revision = keyspace_meta.get(txn, keyspace_meta.REVISION, FRESH_REVISION)
    txn.close()
    return Summary(builder.crc, revision, backend.live_keys, path.stat().st_size, STORAGE_VERSION)
