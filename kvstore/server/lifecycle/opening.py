"""Opens a member's data directory, or creates it."""

import os
from contextlib import AsyncExitStack, ExitStack

from kvstore.backend.directory_lock import lock_directory
from kvstore.base.entropy import SystemEntropy
from kvstore.base.errors import MemberRemoved
from kvstore.member.bootstrap import OpenedMember, open_member, stored_identity
from kvstore.member.lmdb_keyspaces import LmdbKeyspaces
from kvstore.server.config.settings import ServerConfig
from kvstore.server.lifecycle.checks import renew_unused_birth
from kvstore.server.lifecycle.commit_hint import CommitHint
from kvstore.server.lifecycle.directory import RepairDirectory
from kvstore.server.lifecycle.founding import check_address
from kvstore.server.lifecycle.identity import load_identity
from kvstore.transport.discovery import ContextFor
from kvstore.wal import RealDisk


async def open_data(
    config: ServerConfig, context_for: ContextFor, closers: AsyncExitStack
) -> tuple[OpenedMember, CommitHint]:
    """Return the storage, which the caller closes. `closers` get the lock and the hint.

    Raises:
        MemberFailed, ConfigurationRefused: no member can run on this directory with these flags.
    """
    entropy, is_forced = SystemEntropy(), config.cluster.is_forced_alone
    files = RepairDirectory(config.data_dir, config.wal_directory)
    is_restart = stored_identity(config.data_dir) is not None
    identity, initial = await load_identity(config, context_for, entropy)
    closers.callback(os.close, lock_directory(files.member))
    opened = open_member(
        identity,
        LmdbKeyspaces(files.member, config.limits),
        config.wal_directory,
        disk=RealDisk(),
        initial_members=initial,
        limits=config.limits,
        entropy=entropy,
        is_alone=is_forced,
    )
    with ExitStack() as on_failure:
        on_failure.callback(opened.close)
        check_address(config, identity.member_id, opened.journal.membership)
        if identity.member_id in opened.applied.membership.removed:
            raise MemberRemoved("this member was removed from the cluster")
        if is_restart:
            identity = renew_unused_birth(config.data_dir, opened)
        hint = CommitHint(config.data_dir, identity.birth, opened.journal)
        closers.callback(hint.close)
        hint.check_log(opened, is_forced=is_forced)
        if is_forced:
            files.abandoned.unlink(missing_ok=True)
        on_failure.pop_all()
    return opened, hint
