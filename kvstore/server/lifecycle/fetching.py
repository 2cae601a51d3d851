"""Fetches a peer's keyspace over its peer port, for a member whose log is intact."""

import asyncio
import logging
import shutil
from typing import Final

from kvstore.apply.meta import too_old
from kvstore.base.entropy import SystemEntropy
from kvstore.base.errors import ProtocolError, StorageFull
from kvstore.member.lmdb_keyspaces import LmdbKeyspaces
from kvstore.member.repair.messages import Chunk, Request, Response
from kvstore.member.repair.recipient import IntactLog, Recipient, Storage
from kvstore.server.config.settings import ServerConfig
from kvstore.server.lifecycle.directory import RepairDirectory, size_bytes
from kvstore.transport.discovery import ContextFor, repair_connection
from kvstore.wal import RealDisk

logger = logging.getLogger(__name__)

_TIMEOUT_S: Final = 10.0
_RETRY_S: Final = 1.0
_FULL_DISK_RETRY_S: Final = 15.0
"""Longer, since each attempt makes a peer send as much as fits."""


def storage_of(config: ServerConfig, files: RepairDirectory) -> Storage | None:
    """Return the storage of a member that is not running; None if it has no identity."""
    if (identity := files.identity()) is None:
        return None
    return Storage(
        identity=identity,
        keyspaces=LmdbKeyspaces(files.member, config.limits),
        wal_directory=config.wal_directory,
        disk=RealDisk(),
        limits=config.limits,
        entropy=SystemEntropy(),
    )


class KeyspaceFetch:
    """The attempts of one process. The caller holds the directory's lock."""

    def __init__(
        self, config: ServerConfig, files: RepairDirectory, storage: Storage, log: IntactLog
    ) -> None:
        self._version_max = config.versions.version_max
        self._files = files
        self._storage = storage
        self._log = log

    async def run(
        self, url: str, context_for: ContextFor, request: Request, offer: Response
    ) -> bool:
        """Fetch the offered keyspace; return True to restart the member, or False to ask again.

        Raises:
            MemberFailed: the member is too old for that keyspace, or its disk has failed.
        """
        if offer.cluster_version > self._version_max:
            raise too_old(f"member {offer.donor:x} has a newer cluster version", self._version_max)
        logger.info("fetching a keyspace", extra={"from": f"{offer.donor:x}", "url": url})
        recipient = Recipient(self._storage, self._log, request)
        try:
            try:
                problem = await _transfer(url, context_for, recipient)
            finally:
                recipient.discard()
        except StorageFull as full:
            self._log_lack_of_space(full)
            await asyncio.sleep(_FULL_DISK_RETRY_S)
            return True  # a start removes a complete copy that the WAL had no space to name
        if problem:
            logger.warning("the transfer failed, and starts over", extra={"why": problem})
            await asyncio.sleep(_RETRY_S)
            return False
        aside = self._files.set_keyspace_aside(request.old, self._log.generation)
        fields = {"from": f"{offer.donor:x}", "set-aside": str(aside or "")}
        logger.warning("the keyspace was fetched, and the member restarts", extra=fields)
        return True

    def _log_lack_of_space(self, full: StorageFull) -> None:
        damaged = self._files.keyspace(self._log.generation)
        logger.error(
            "no disk space for a new keyspace, which needs about the size of the damaged one and "
            "the reserve: free space, or move the damaged one to another disk. The repair then "
            "continues",
            extra={
                "damaged": str(damaged),
                "bytes": size_bytes(damaged),
                "reserve-bytes": self._storage.limits.reserve_bytes,
                "free-bytes": shutil.disk_usage(self._files.member).free,
                "why": f"for the next part of the copy, {full}",
            },
        )


async def _transfer(url: str, context_for: ContextFor, recipient: Recipient) -> str:
    """Pass the chunks to `recipient`; return why they stopped coming, or "" after the last one."""
    is_writing = False
    try:
        async with repair_connection(url, context_for, _TIMEOUT_S) as ask:
            while True:
                async with asyncio.timeout(_TIMEOUT_S):
                    chunk = Chunk.decode(await ask(recipient.request.encode()))
                is_writing = True
                if recipient.add(chunk):
                    return ""
                is_writing = False
    except (OSError, EOFError, ProtocolError) as problem:
        if is_writing and isinstance(problem, OSError):  # from the disk, so a retry cannot help
            raise
        return f"{url}: {str(problem) or type(problem).__name__}"
