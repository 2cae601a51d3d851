"""Keeps a process on a copy of a member's disk out of the cluster, and stops it.

`kvstore.member.repair.place` decides which process is a suspect.
"""

import asyncio
import logging
from collections.abc import Callable, Sequence
from typing import Final, NoReturn

from kvstore.base.errors import DuplicateMember
from kvstore.member import Member
from kvstore.member.interfaces import Worker
from kvstore.member.repair.messages import Request, Response, Verdict
from kvstore.member.repair.place import (
    Label,
    is_foreign,
    must_be_dialed,
    registered_label,
)
from kvstore.server.config.settings import ServerConfig
from kvstore.server.lifecycle.asking import ask_peers, peer_urls_by_flags
from kvstore.server.lifecycle.place_file import PlaceFile
from kvstore.server.lifecycle.requester import OBSTACLE_TIMEOUT_S
from kvstore.transport.discovery import ContextFor
from kvstore.transport.transport import PeerTransport

logger = logging.getLogger(__name__)

_POLL_S: Final = 2.0
_FIRST_LOG_S: Final = 5.0
_LOG_INTERVAL_S: Final = 30.0
_MAY_BE_COPY: Final = "the data directory may be a copy, so the member waits until a peer dials it"
_RUNS_ELSEWHERE: Final = "the leader is connected to another process that runs as this member"
_NOT_DIALED: Final = (
    "its --name and peer URLs are not the member's, and no peer reaches it at the member's peer URL"
)


class Isolation:
    """A period in which a running process has no link, and asks its peers about its member."""

    def __init__(self, *, has_foreign_flags: bool) -> None:
        self._has_foreign_flags = has_foreign_flags
        self._finding = ("", 0.0)
        """What the last responses showed, and since when."""

    def why_to_stop(self, responses: Sequence[Response], now: float) -> str:
        """Return why this process is not the member, once that is certain; "" until then.

        Only a leader with a quorum counts, so a process that the cluster needs never stops. A copy
        with the member's name waits while the member is absent: it may have been moved, and
        `member update` may follow.
        """
        verdicts = {response.verdict for response in responses if response.is_confirmed}
        finding = ""
        if self._has_foreign_flags and verdicts & {Verdict.ABSENT, Verdict.CONNECTED}:
            finding = _NOT_DIALED
        elif Verdict.CONNECTED in verdicts:
            finding = _RUNS_ELSEWHERE
        if finding != self._finding[0]:
            self._finding = (finding, now)
        return finding if now - self._finding[1] >= OBSTACLE_TIMEOUT_S else ""


class DuplicateGuard:
    """Watches over one running process. Create it before the transport runs."""

    def __init__(
        self, config: ServerConfig, member: Member, transport: PeerTransport, worker: Worker
    ) -> None:
        self._member = member
        self._transport = transport
        self._worker = worker
        self._file = PlaceFile(config.data_dir)
        tables, membership = member.keyspace.tables, member.consensus.membership
        self._registered = registered_label(member.id, tables, membership)
        flags = Label(config.name, peer_urls_by_flags(config))
        self._has_foreign_flags = is_foreign(flags, self._registered)
        transport.on_first_dialed = self._store_place
        if member.consensus.membership.members - {member.id}:
            is_copy = self._file.is_copy()
            transport.waits_to_be_dialed = must_be_dialed(flags, self._registered, is_copy=is_copy)

    async def run(self, context_for: ContextFor, note: Callable[[str], None]) -> NoReturn:
        """Ask the peers about this member whenever it has no link, until canceled.

        Raises:
            DuplicateMember: this process is not the member.
        """
        while True:
            await asyncio.sleep(_POLL_S)
            await self._watch_isolation(context_for, note)

    async def _watch_isolation(self, context_for: ContextFor, note: Callable[[str], None]) -> None:
        member, transport = self._member, self._transport
        request = Request(cluster_id=member.config.cluster_id, peer_urls=(), old=member.id)
        isolation = Isolation(
            has_foreign_flags=self._has_foreign_flags and transport.waits_to_be_dialed
        )
        links_begun = transport.links_begun
        log_at = member.clock.monotonic() + _FIRST_LOG_S
        responses: list[Response] = []

        def is_isolated() -> bool:
            peers = member.cluster.peers
            has_link = transport.links_begun != links_begun or any(map(transport.is_linked, peers))
            return bool(peers) and not (has_link or member.is_leader)

        while is_isolated():
            by_url, _ = await ask_peers(self._contacts(responses), request, context_for)
            responses = [*by_url.values()]
            now = member.clock.monotonic()
            if is_isolated() and (why := isolation.why_to_stop(responses, now)):
                self._file.disown()
                raise DuplicateMember(
                    f"this process is a duplicate of member {member.id:x}: {why}. {self._advice()}"
                )
            if transport.waits_to_be_dialed and now >= log_at:
                log_at = now + _LOG_INTERVAL_S
                fields = {"peer-urls": list(self._registered.peer_urls), "fix": self._advice()}
                logger.warning(_MAY_BE_COPY, extra=fields)
                note(f"{_MAY_BE_COPY}. {self._advice()}")
            await asyncio.sleep(_POLL_S)

    def _contacts(self, responses: Sequence[Response]) -> set[str]:
        """Return all known peer URLs. The member's own count too: the real one may be leading."""
        known = [self._member.consensus.membership, *(each.membership for each in responses)]
        return {url for each in known for urls in each.peer_urls.values() for url in urls}

    def _advice(self) -> str:
        name = self._registered.name or "the member's name"
        return (
            "To run a separate cluster on a copy of a data directory, restore a snapshot instead. "
            "If the member has moved here, stop the old process, and run `kvstorectl member update "
            f"{self._member.id:x} --peer-urls URL`. If it has, but peers cannot dial it, remove "
            f"{self._file.path}, and start it with --name {name}"
        )

    def _store_place(self) -> None:
        self._worker.submit(self._file.store, _log_failure)


def _log_failure(result: BaseException | None) -> None:
    if result is not None:
        logger.warning("cannot save the data directory's place", extra={"why": str(result)})
