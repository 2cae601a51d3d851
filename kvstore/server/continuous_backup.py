"""Runs a member's continuous backup with real threads and a real target."""

import asyncio
import contextlib
import logging

from kvstore.backup.agent import BackupAgent
from kvstore.backup.archive import Archive
from kvstore.backup.errors import TargetFailed
from kvstore.backup.location import open_target, parse_location, read_key
from kvstore.backup.source import stored_source
from kvstore.base.entropy import SystemEntropy
from kvstore.member.node import Node
from kvstore.server.config.settings import ConfigurationRefused, ServerConfig
from kvstore.server.runtime import ThreadWorker

logger = logging.getLogger(__name__)

_LAST_UPLOAD_S = 2.0
_POLL_S = 0.01


class ContinuousBackup:
    """Owns the agent and its threads, which are never joined: one may hang in the target."""

    def __init__(self, config: ServerConfig, node: Node, birth: int) -> None:
        settings, entropy, loop = config.backup, SystemEntropy(), asyncio.get_running_loop()
        try:
            target = open_target(
                parse_location(settings.target),
                member_directories=(config.data_dir, config.wal_directory),
            )
            key = read_key(settings.key_file)
        except (TargetFailed, ValueError) as problem:
            raise ConfigurationRefused([f"cannot back up: {problem}"]) from problem
        self.agent = BackupAgent(
            node,
            Archive(target, key, entropy),
            settings.policy,
            birth=birth,
            entropy=entropy,
            changes_worker=ThreadWorker(loop, "backup-changes"),
            bulk_worker=ThreadWorker(loop, "backup-full"),
            source=stored_source(config.data_dir),
        )

    async def close(self) -> None:
        """Upload the last changes, unless the target takes long."""
        self.agent.stop()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_LAST_UPLOAD_S):
                while not self.agent.is_stopped:  # noqa: ASYNC110 - the agent knows no asyncio
                    await asyncio.sleep(_POLL_S)
        if not self.agent.is_stopped:
            logger.warning("stopping before the last changes are backed up")
