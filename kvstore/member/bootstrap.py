"""Opens a member's data directory, or creates it for a new member.

    <data-dir>/member/identity.json          the member's IDs, and the directory's format
    <data-dir>/member/wal/                   the write-ahead log (unless --wal-dir is set)
    <data-dir>/member/keyspace.<generation>/ the keyspace; the WAL records the current generation

Existing data takes precedence over the cluster flags.
"""

import json
import logging
import zlib
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

from kvstore.apply import StateMachine, meta
from kvstore.backend.backend import Backend
from kvstore.backend.schema import FORMAT_VERSION, OLDEST_FORMAT_VERSION, Tree
from kvstore.base.cluster_version import CHECKSUMS
from kvstore.base.entropy import Entropy
from kvstore.base.errors import DamagedDataDirectory, LogBehindKeyspace, WrongDataDirectory
from kvstore.base.ids import ClusterId, LogIndex, MemberId
from kvstore.base.limits import Limits
from kvstore.member.cluster import stored_membership
from kvstore.member.interfaces import Keyspaces
from kvstore.member.recovery import RecoveryMark
from kvstore.mvcc import meta as keyspace_meta
from kvstore.raft.consensus import Entry, EntryKind, Membership
from kvstore.raft.journal import FIRST_INDEX, Applied, Journal
from kvstore.raft.membership import encode_membership
from kvstore.wal import Disk, RealDisk, WalIdentity, WriteAheadLog

logger = logging.getLogger(__name__)

DIRECTORY_FORMAT = 1
_FIRST_GENERATION = 1
_PRIVATE = 0o700


@dataclass(frozen=True, slots=True, kw_only=True)
class Identity:
    """Identifies the member that owns a data directory."""

    cluster_id: ClusterId
    member_id: MemberId
    birth: int
    """A random nonzero number, chosen when the directory was created."""
    initial_members: str = ""
    """The initial members in `--initial-cluster` syntax, if they came from discovery.

    They initialize the log if an earlier start failed before doing so.
    """
    keyspace_format: int = FORMAT_VERSION
    """The format of the first keyspace, kept here because a crash may lose its own record of it."""
    founding_version: int = 0
    """The cluster version at which a new cluster is to start, or that a repair found.

    0 for a member that joined a cluster.
    """


@dataclass(slots=True, kw_only=True)
class OpenedMember:
    """A member's opened and recovered storage."""

    identity: Identity
    keyspaces: Keyspaces
    wal: WriteAheadLog
    journal: Journal
    machine: StateMachine
    applied: Applied
    recovery_mark: RecoveryMark

    @property
    def backend(self) -> Backend:
        """The keyspace as stored, without the log's later entries. For offline tools."""
        return self.machine.backend

    def close(self) -> None:
        """Close the files, unless a `Node` has taken them over."""
        self.wal.close()
        self.machine.backend.close()


def new_birth(entropy: Entropy) -> int:
    """Return a random birth ID. It is never 0, which stands for an unknown one."""
    return entropy.bits(63) or 1


def stored_identity(data_directory: Path) -> Identity | None:
    """Return the identity stored in a data directory; None if there is none.

    Raises:
        WrongDataDirectory: the file is damaged, or has an unsupported format.
    """
    path = data_directory / "member" / "identity.json"
    try:
        text = path.read_bytes()
    except FileNotFoundError:
        return None
    try:
        content = json.loads(text)
        found_format = content["format"]
        if content.get("checksum", _checksum(content)) != _checksum(content):  # 0.1.0 wrote none
            raise DamagedDataDirectory(f"{path} is damaged: the checksum does not match")
        identity = Identity(
            cluster_id=ClusterId(int(content["cluster_id"], 16)),
            member_id=MemberId(int(content["member_id"], 16)),
            birth=int(content["birth"], 16),
            initial_members=str(content.get("founders", "")),
            # Version 0.1.0 does not write this field, and must still be able to read the keyspace.
            keyspace_format=int(content.get("keyspace_format", OLDEST_FORMAT_VERSION)),
            founding_version=int(content.get("founding_version", 0)),
        )
    except (ValueError, KeyError, TypeError) as damage:
        raise DamagedDataDirectory(f"{path} is damaged: {damage}") from damage
    if found_format != DIRECTORY_FORMAT:
        raise WrongDataDirectory(
            f"{path} has format {found_format}, this version reads format {DIRECTORY_FORMAT}"
        )
    return identity


def _checksum(content: Mapping[str, object]) -> int:
    """Return the CRC of all other fields. Every format must keep it, to be told from damage."""
    others = {name: value for name, value in content.items() if name != "checksum"}
    return zlib.crc32(json.dumps(others, sort_keys=True).encode())


def store_identity(data_directory: Path, identity: Identity) -> None:
    """Create a new member's directory, and store its identity durably."""
    directory = data_directory / "member"
    data_directory.mkdir(mode=_PRIVATE, parents=True, exist_ok=True)
    directory.mkdir(mode=_PRIVATE, exist_ok=True)
    content = {
        "format": DIRECTORY_FORMAT,
        "cluster_id": f"{identity.cluster_id:x}",
        "member_id": f"{identity.member_id:x}",
        "birth": f"{identity.birth:x}",
        "founders": identity.initial_members,
        "keyspace_format": identity.keyspace_format,
        "founding_version": identity.founding_version,
    }
    content["checksum"] = _checksum(content)
    disk, path = RealDisk(), directory / "identity.json"
    unfinished = path.with_suffix(".new")
    file = disk.create(unfinished)
    file.write(json.dumps(content, indent=1).encode() + b"\n", 0)
    file.sync()
    file.close()
    disk.rename(unfinished, path)
    disk.sync_directory(directory)
    disk.sync_directory(data_directory)


def open_member(  # noqa: PLR0913
    identity: Identity,
    keyspaces: Keyspaces,
    wal_directory: Path,
    *,
    disk: Disk,
    initial_members: Membership,
    limits: Limits,
    entropy: Entropy,
    is_alone: bool = False,
) -> OpenedMember:
    """Open or create a member's storage. `initial_members` is the membership of a new log.

    `is_alone` is etcd's --force-new-cluster: all other members are removed, and the whole log
    counts as committed.

    Raises:
        MemberFailed: the data is inconsistent or belongs to another member; nothing was changed.
    """
    wal_identity = WalIdentity(identity.cluster_id, identity.member_id)

    wal, recovered = WriteAheadLog.open(
        wal_directory, disk=disk, limits=limits, identity=wal_identity, entropy=entropy
    )
    with ExitStack() as on_failure:  # the process goes on, with a repair or another attempt
        on_failure.callback(wal.close)
        if recovered.is_new or recovered.base.index == 0:
            _refuse_orphans(keyspaces)
            begun = Journal.begin_new(wal, initial_members, generation=_FIRST_GENERATION)
            recovered = replace(begun, failure=recovered.failure, notes=recovered.notes)
        for note in recovered.notes:
            logger.warning("recovered the write-ahead log", extra={"note": note})
        journal = Journal(wal, recovered)
        generation = recovered.base.generation
        _remove_other_generations(keyspaces, generation)
        recovery_mark = RecoveryMark(disk, wal_directory)
        if is_alone:
            _refuse_if_recovering(recovery_mark)
            _force_new_cluster(wal, journal, identity.member_id, initial_members)
        if recovered.failure:
            logger.warning(
                "an earlier run ended with a failed sync", extra={"why": recovered.failure}
            )
        keyspaces.adds_checksums = identity.founding_version >= CHECKSUMS
        backend = keyspaces.open(generation)
        on_failure.callback(backend.close)
        if recovered.failure:
            wal.forget_failure()
        machine = _open_machine(backend, journal, identity.keyspace_format)
        keyspaces.adds_checksums |= backend.has_checksums
        # Founders too: one that starts late, or on an emptied disk, cannot know what it lacks.
        if machine.applied.index == FIRST_INDEX and not journal.is_alone:
            recovery_mark.set()
        machine.auth.tokens.lose(journal.last_index)
        # Everything applied is durable now, so drop old entries rather than keep them in memory
        # until the next write. A member that lags that far gets a snapshot.
        journal.compact(journal.tail_start(machine.applied.index, limits))
        applied = Applied(
            index=machine.applied.index,
            term=machine.applied.term,
            membership=stored_membership(backend),
            generation=generation,
        )
        on_failure.pop_all()
    return OpenedMember(
        identity=identity,
        keyspaces=keyspaces,
        wal=wal,
        journal=journal,
        machine=machine,
        applied=applied,
        recovery_mark=recovery_mark,
    )


def _refuse_if_recovering(mark: RecoveryMark) -> None:
    """Refuse to make a cluster of a member that may have only part of the data, and no users."""
    if mark.started_empty:
        raise WrongDataDirectory(
            "this member started without data and has not caught up, so --force-new-cluster could "
            "lose keys and users. Use that flag on another member, or restore a backup. To go on "
            f"with what this member has, remove {mark.path}"
        )


def _force_new_cluster(
    wal: WriteAheadLog, journal: Journal, member: MemberId, initial_members: Membership
) -> None:
    """Append a membership that has only this member, and bars the others permanently."""
    now = journal.membership
    if now.members == {member} and now.voters:
        return
    peer_urls = {**initial_members.peer_urls, **now.peer_urls}
    alone = Membership(
        voters=frozenset({member}),
        removed=now.removed | now.members - {member},
        peer_urls={member: peer_urls.get(member, ())},
    )
    entry = Entry(
        LogIndex(journal.last_index + 1),
        max(journal.last_term, journal.term),
        EntryKind.MEMBERSHIP,
        encode_membership(alone),
    )
    journal.append(entry)
    wal.sync()
    journal.refresh_durable_index()
    logger.warning(
        "forcing a new cluster: all other members are removed",
        extra={
            "removed": [f"{other:x}" for other in sorted(alone.removed)],
            "fix": "Take --force-new-cluster out of the configuration now, or the next start "
            "removes the other members again. If they still have a majority, they are a second "
            "cluster until they reach this member",
        },
    )


def _open_machine(backend: Backend, journal: Journal, new_format: int) -> StateMachine:
    txn = backend.begin_read()
    try:
        keyspace_format = keyspace_meta.format_version(txn, new=new_format)
        at = meta.applied(txn).index
    finally:
        txn.close()
    if at > journal.last_index:
        raise LogBehindKeyspace(
            f"the keyspace is applied up to {at}, but the log ends at {journal.last_index}"
        )
    if at == LogIndex(FIRST_INDEX):
        membership = encode_membership(journal.membership_at(at))
        backend.reserve(len(membership), len(Tree))
        stamp = backend.begin_write()
        keyspace_meta.set_format(stamp, keyspace_format)
        meta.set_membership(stamp, membership)
        stamp.commit()
    return StateMachine(backend)


def _refuse_orphans(keyspaces: Keyspaces) -> None:
    """Refuse to create a new log next to an existing keyspace, whose log must have been lost."""
    orphans = keyspaces.generations()
    if orphans:
        names = ", ".join(f"keyspace.{generation}" for generation in orphans)
        raise DamagedDataDirectory(
            f"the data directory holds {names} but there is no write-ahead log: the log is lost, "
            "or --wal-dir has changed"
        )


def _remove_other_generations(keyspaces: Keyspaces, generation: int) -> None:
    stored = keyspaces.generations()
    if stored and generation not in stored:  # one of them may be the last copy of the data
        names = ", ".join(f"keyspace.{other}" for other in stored)
        raise DamagedDataDirectory(
            f"the write-ahead log names keyspace.{generation}, but the data directory holds only "
            f"{names}: that keyspace or the end of the log is lost"
        )
    for other in stored:
        if other != generation:
            logger.info("removing an incomplete or obsolete keyspace", extra={"generation": other})
            keyspaces.remove(other)
