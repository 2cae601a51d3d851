"""Turns the directory of a stopped member into that of the only member of a new cluster.

This is a restore from the directory itself. Unlike with --force-new-cluster, the cluster gets a new
ID: former members refuse it, and so does a second directory that was treated in the same way.
"""

import shutil
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Final

from kvstore.apply import StateMachine
from kvstore.apply.snapshot import SnapshotBuilder, head_of, snapshot_chunks
from kvstore.backend.backend import Backend
from kvstore.backup.replay import apply_entry, begin_entries, free_space
from kvstore.base import failpoint
from kvstore.base.clock import SystemClock
from kvstore.base.entropy import SystemEntropy
from kvstore.base.errors import WrongDataDirectory
from kvstore.base.ids import LogIndex
from kvstore.base.limits import MIB, Limits
from kvstore.lease.checkpoints import load_clock, store_clock
from kvstore.member.bootstrap import OpenedMember, open_member, stored_identity
from kvstore.member.lmdb_keyspaces import LmdbKeyspaces
from kvstore.raft.consensus import Membership
from kvstore.server.data_directory import CLUSTER_OF_ONE_STAGING, scaled_to_disk
from kvstore.server.lifecycle.commit_hint import CommitHint
from kvstore.server.lifecycle.directory import RepairDirectory
from kvstore.server.lifecycle.requester import new_member_id
from kvstore.server.restore.backup import Loaded, Plan, restore_with
from kvstore.wal import RealDisk

REVISION_BUMP: Final = 1_000_000_000
"""Skips the revisions, and so the fencing tokens, that only other members may have seen."""


def finish_interrupted(data_dir: Path) -> None:
    """Put the new member in place, if the former one has already been moved away."""
    staging = data_dir / CLUSTER_OF_ONE_STAGING
    if not staging.exists():
        return
    if not (data_dir / "member").exists():
        (staging / "member").rename(data_dir / "member")
        RealDisk().sync_directory(data_dir)
    shutil.rmtree(staging.parent)


def rebuild(data_dir: Path, peer_url: str) -> Path:
    """Replace `member/` with a copy that is alone at `peer_url`; return where the former one is.

    Raises:
        MemberFailed, RestoreRefused, StorageFull, OSError: it is in use, has no intact data, or
            there is no space for the copy.
    """
    files = RepairDirectory(data_dir, data_dir / "member" / "wal")
    if not files.has_identity():
        raise WrongDataDirectory("it holds no data. An empty node needs only its address in peers")
    with files.locked():
        try:
            with closing(_open(data_dir, files)) as source:
                load = partial(_copy, source)
                size_bytes = max(source.backend.size_bytes, Limits().quota_bytes)
                restored = restore_with(load, _plan(data_dir, source, peer_url), size_bytes)
            failpoint.hit("cluster_of_one_after_copy")
            former = files.member.rename(data_dir / f"member.before-{restored.cluster_id:x}")
            failpoint.hit("cluster_of_one_between_moves")
        finally:
            finish_interrupted(data_dir)
    return former


def _open(data_dir: Path, files: RepairDirectory) -> OpenedMember:
    identity, wal = stored_identity(data_dir), files.member / "wal"
    assert identity is not None
    if not wal.is_dir() or not files.has_data():
        raise WrongDataDirectory(f"it has no log in {wal}. With --wal-dir, restore a snapshot")
    if files.record.exists():
        raise WrongDataDirectory(
            f"{files.record} holds an unfinished repair. Use another node's directory or a backup, "
            "and remove that file only if no other copy is left"
        )
    limits = scaled_to_disk(Limits(), wal)
    return open_member(
        identity,
        LmdbKeyspaces(files.member, limits),
        wal,
        disk=RealDisk(),
        initial_members=Membership(),
        limits=limits,
        entropy=SystemEntropy(),
    )


def _plan(data_dir: Path, source: OpenedMember, peer_url: str) -> Plan:
    if source.recovery_mark.started_empty:
        raise WrongDataDirectory(
            "its member started without data and has not caught up, so it may lack keys and users. "
            "Use another node's directory or a backup"
        )
    member, is_complete = new_member_id(SystemEntropy()), _has_every_write(data_dir, source)
    return Plan(
        data_dir=data_dir / CLUSTER_OF_ONE_STAGING,
        wal_dir=None,
        initial_members=Membership(voters=frozenset({member}), peer_urls={member: (peer_url,)}),
        member_id=member,
        revision_bump=0 if is_complete else REVISION_BUMP,
        marks_compacted=not is_complete,
        has_every_write=is_complete,
    )


def _has_every_write(data_dir: Path, source: OpenedMember) -> bool:
    """Whether it was the only voter, and its log has not lost its end."""
    journal, identity = source.journal, source.identity
    with closing(CommitHint(data_dir, identity.birth, journal)) as hint:
        is_log_whole = (journal.last_term, journal.last_index) >= hint.floor
    return is_log_whole and journal.membership.voters == {identity.member_id}


def _copy(source: OpenedMember, backend: Backend) -> Loaded:
    """Copy the keyspace, and apply the whole log: any of its entries may have been acknowledged."""
    cluster, journal = source.identity.cluster_id, source.journal
    builder = SnapshotBuilder(backend, None)
    with closing(source.backend.begin_read()) as stored:
        for chunk in snapshot_chunks(stored, head_of(stored, cluster, b""), chunk_bytes_max=MIB):
            builder.add(chunk)
    builder.require_complete()
    machine = StateMachine(backend)
    free_space(machine)
    while machine.applied.index < journal.last_index:
        entries = journal.batch(LogIndex(machine.applied.index + 1), MIB, upto=journal.last_index)
        txn = begin_entries(machine, entries)
        for entry in entries:
            apply_entry(txn, entry)
        backend.reserve_written()
        txn.commit()
        free_space(machine)
    _count_closed_time(backend)
    with closing(backend.begin_read()) as copied:
        return Loaded(head_of(copied, cluster, b""), fingerprint=b"%x" % cluster)


def _count_closed_time(backend: Backend) -> None:
    """Advance the lease time of a lone embedded node, as its next start would have."""
    backend.reserve(MIB, 1)
    txn = backend.begin_write()
    if (clock := load_clock(txn)).unix_ms:
        closed_ms = max(int(1000 * SystemClock().unix()) - clock.unix_ms, 0)
        store_clock(txn, clock._replace(time_ms=clock.time_ms + closed_ms, unix_ms=0))
    txn.commit()
