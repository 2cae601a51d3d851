"""Repairs a member: asks its peers until one sends a keyspace, or the leader replaces the member.

No member runs meanwhile, and the client ports are closed, so that clients fail over at once.
"""

import asyncio
import contextlib
import logging
import shutil
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Final, NoReturn

from kvstore.base.clock import SystemClock
from kvstore.base.entropy import SystemEntropy
from kvstore.base.errors import (
    BirthRefused,
    DuplicateMember,
    MemberFailed,
    MemberRemoved,
)
from kvstore.member.bootstrap import Identity, new_birth
from kvstore.member.repair.donor import WaitingDonor
from kvstore.member.repair.messages import Request, Response, Verdict
from kvstore.server.config.settings import ServerConfig
from kvstore.server.lifecycle.asking import (
    NoteWait,
    ask_peers,
    listening,
    log_wait,
    peers_that_dial,
    peers_to_ask,
    request_after,
)
from kvstore.server.lifecycle.candidate import waiting_response
from kvstore.server.lifecycle.directory import COPIES_MAX, SET_ASIDE, RepairDirectory, size_bytes
from kvstore.server.lifecycle.fetching import KeyspaceFetch, storage_of
from kvstore.server.lifecycle.place_file import PlaceFile
from kvstore.server.lifecycle.requester import (
    GiveUp,
    Join,
    Requester,
    Wait,
    is_stored_at_once,
    negotiate,
)
from kvstore.transport.discovery import ContextFor

logger = logging.getLogger(__name__)

_FIRST_LOG_S: Final = 5.0
_LOG_INTERVAL_S: Final = 30.0
_CLOCK: Final = SystemClock()
_ENTROPY: Final = SystemEntropy()


async def repair(
    config: ServerConfig, failure: MemberFailed, note: NoteWait = lambda _waiting: None
) -> None:
    """Return once the member can be opened again.

    Raises:
        MemberFailed: there is no repair, for the reason in the message.
    """
    files = RepairDirectory(config.data_dir, config.wal_directory)
    with files.locked():
        await _repair(config, files, failure, note)


async def _repair(
    config: ServerConfig, files: RepairDirectory, failure: MemberFailed, note: NoteWait
) -> None:
    stored = files.stored_request()
    request = stored or request_after(failure, config, files)
    if stored is None and is_stored_at_once(failure):
        files.store_request(request)
    contacts = peers_to_ask(config, files)
    if not contacts and isinstance(failure, BirthRefused):  # by a peer that the flags do not list
        files.store_peers(contacts := await peers_that_dial(config))
    if why := _not_attempted_because(config, files, request, contacts):
        failure.add_note(f"There is no automatic repair: {why}.")
        raise failure
    joins = config.cluster.peers is not None
    if joins and (request.was_removed or not files.has_data()):
        logger.info("joining the cluster", extra={"cause": request.cause})
    else:
        logger.error("the member's data is unusable: repairing it", extra={"cause": request.cause})
    storage = None if stored else storage_of(config, files)
    log = storage.intact_log(failure) if storage else None
    fetch = KeyspaceFetch(config, files, storage, log) if storage and log else None
    requester = Requester(
        replace(request, name=config.name, joins=joins, surveys=False),
        failure,
        _ENTROPY,
        log,
        is_copy=PlaceFile(config.data_dir).is_copy(),
    )
    donor = WaitingDonor(storage, failure) if storage else None

    def serve(data: bytes, is_trusted: bool) -> bytes | None:  # noqa: FBT001
        if Request.decode(data).surveys:
            return waiting_response(requester.request.cluster_id).encode()
        return donor.serve(data, is_trusted) if donor else None

    with contextlib.closing(donor) if donor else contextlib.nullcontext():
        async with listening(config, serve, dialed_as=requester.on_dialed) as context_for:
            peers = _Peers(files, contacts, fetch, context_for, note)
            ending = await negotiate(requester, peers, _CLOCK)
    if isinstance(ending, GiveUp):
        _give_up(files, request, ending)
    if ending is not None:
        start_over(config, files, ending)


def _not_attempted_because(
    config: ServerConfig, files: RepairDirectory, request: Request, contacts: set[str]
) -> str:
    if not config.cluster.repairs_itself:
        return "--auto-repair is off"
    if config.cluster.is_forced_alone:
        return "--force-new-cluster is set"
    if files.duplicate.exists():
        return (
            "an earlier start found this member running elsewhere. Check --name and the peer URLs. "
            f"If this process is to take its place, stop the other, and remove {files.duplicate}"
        )
    if not contacts:
        return (
            "no other member is known. List the members in --initial-cluster, or restore a backup "
            "if this is the only one"
        )
    if not request.new and len(files.copies()) >= COPIES_MAX:
        return (
            f"{files.member / SET_ASIDE} holds the damaged files of {COPIES_MAX} repairs. Check "
            "the disk, remove them, and start the member again"
        )
    return ""


class _Peers:
    """Implements `Peers` on the peer ports."""

    def __init__(
        self,
        files: RepairDirectory,
        contacts: set[str],
        fetch: KeyspaceFetch | None,
        context_for: ContextFor,
        note: NoteWait,
    ) -> None:
        self._files = files
        self._contacts = contacts
        self._fetch = fetch
        self._context_for = context_for
        self._note = note
        self._responses: dict[str, Response] = {}
        self._problems: list[str] = []
        # An ordinary election must not prompt the advice to force a new cluster.
        self._log_at = _CLOCK.monotonic() + _FIRST_LOG_S

    async def ask(self, request: Request) -> list[Response]:
        asked: set[str] = set()
        while asked != self._contacts:  # the leader may be among those that the others name
            asked = set(self._contacts)
            self._responses, self._problems = await ask_peers(asked, request, self._context_for)
            self._contacts |= _listed_in(self._responses.values(), request) - {*request.peer_urls}
        return [*self._responses.values()]

    async def fetch(self, request: Request, offer: Response) -> bool:
        assert self._fetch is not None
        url = next(url for url, response in self._responses.items() if response is offer)
        return await self._fetch.run(url, self._context_for, request, offer)

    def store(self, request: Request) -> None:
        self._files.store_request(request)

    async def wait(self, request: Request, wait: Wait) -> None:
        if wait.why and _CLOCK.monotonic() >= self._log_at:
            self._log_at = _CLOCK.monotonic() + _LOG_INTERVAL_S
            if request.joins:
                awaited = self._contacts - self._responses.keys() or self._contacts
                log_wait(self._note, sorted(awaited), wait.why, self._problems)
            else:
                fields = {"why": wait.why, "cause": request.cause, "unreachable": self._problems}
                logger.warning("the repair is waiting", extra=fields)
        await asyncio.sleep(wait.pause_s)


def _give_up(files: RepairDirectory, request: Request, refusal: GiveUp) -> NoReturn:
    if refusal.is_duplicate:
        files.mark_as_duplicate()
    failed = DuplicateMember if refusal.is_elsewhere else MemberFailed
    kind = MemberRemoved if refusal.is_removed else failed
    raise kind(f"{request.cause}. The member cannot be repaired: {refusal.why}")


def start_over(config: ServerConfig, files: RepairDirectory, join: Join) -> None:
    """Set any old files aside, and create the directory of an empty member."""
    old, has_peers = files.identity(), config.cluster.peers is not None
    identity = Identity(
        cluster_id=join.cluster_id,
        member_id=join.member_id,
        birth=new_birth(_ENTROPY),
        initial_members="" if old is None else old.initial_members,
        # A node with --peers may join a cluster so new that its version has not risen yet.
        founding_version=config.versions.version_max if has_peers else join.cluster_version,
    )
    aside = files.start_over(identity, join.membership, config.limits, _ENTROPY)
    fields = {"member": f"{join.member_id:x}", "set-aside": str(aside or "")}
    if has_peers and aside is None:
        fields = {"member": f"{join.member_id:x}", "cluster": f"{join.cluster_id:x}"}
        logger.info("the node is a new member", extra=fields)
    else:
        logger.warning("the member was replaced, and restarts to catch up", extra=fields)
    if aside is not None:
        _warn_of_space(aside, config.limits.reserve_bytes)


def _warn_of_space(aside: Path, reserve_bytes: int) -> None:
    used, free = size_bytes(aside), shutil.disk_usage(aside).free
    if free < used + reserve_bytes:
        logger.warning(
            "the disk may be too small for both the damaged files and a new copy. If the member "
            "reports no disk space, move or remove the damaged files; it then continues",
            extra={"set-aside": str(aside), "bytes": used, "free-bytes": free},
        )


def _listed_in(responses: Iterable[Response], request: Request) -> set[str]:
    return {
        url
        for response in responses
        if response.holder or (request.joins and response.verdict is Verdict.NOT_A_MEMBER)
        for member, urls in response.membership.peer_urls.items()
        if member != response.holder
        for url in urls
    }
