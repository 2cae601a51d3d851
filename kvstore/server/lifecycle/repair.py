"""Repairs a member: asks its peers until one sends a keyspace, or the leader replaces the member.

No member runs meanwhile, and the client ports are closed, so that clients fail over at once.
"""

import asyncio
import contextlib
import logging
import shutil
import signal
from collections.abc import AsyncIterator, Iterable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Final, NoReturn

from kvstore.base.clock import SystemClock
from kvstore.base.entropy import SystemEntropy
from kvstore.base.errors import (
    DuplicateMember,
    MemberFailed,
    MemberRemoved,
)
from kvstore.base.urls import url_texts
from kvstore.member.bootstrap import Identity, new_birth
from kvstore.member.repair.donor import WaitingDonor
from kvstore.member.repair.messages import Request, Response, Verdict
from kvstore.server.config.settings import ServerConfig
from kvstore.server.lifecycle.asking import (
    WAITING_FOR_PEERS,
    ask_peers,
    peers_to_ask,
    request_after,
)
from kvstore.server.lifecycle.candidate import waiting_response
from kvstore.server.lifecycle.directory import COPIES_MAX, SET_ASIDE, RepairDirectory, size_bytes
from kvstore.server.lifecycle.fetching import KeyspaceFetch, storage_of
from kvstore.server.lifecycle.place_file import PlaceFile
from kvstore.server.lifecycle.requester import (
    Fetch,
    GiveUp,
    Join,
    Requester,
    Store,
    Wait,
    is_stored_at_once,
)
from kvstore.server.net.sockets import ListeningSockets
from kvstore.server.tls_setup import make_tls
from kvstore.transport.callers import noting_callers
from kvstore.transport.discovery import ContextFor

logger = logging.getLogger(__name__)

_FIRST_LOG_S: Final = 5.0
_LOG_INTERVAL_S: Final = 30.0
_ENTROPY: Final = SystemEntropy()


async def repair(config: ServerConfig, failure: MemberFailed) -> bool:
    """Repair the member; return True to start it again, or False after a signal.

    Raises:
        MemberFailed: there is no repair, for the reason in the message.
    """
    files = RepairDirectory(config.data_dir, config.wal_directory)
    with files.locked(), until_signal():
        await run_repair(config, files, failure)
        return True
    return False


async def run_repair(config: ServerConfig, files: RepairDirectory, failure: MemberFailed) -> None:
    """Like `repair`, for a caller that holds the directory's lock and handles signals."""
    stored = files.stored_request()
    request = stored or request_after(failure, config, files)
    if stored is None and is_stored_at_once(failure):
        files.store_request(request)
    contacts = peers_to_ask(config, files)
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
    async with _listening(config, requester, donor) as context_for:
        join = await _negotiate(files, requester, contacts, fetch, context_for)
    if join:
        start_over(config, files, join)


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


@contextlib.asynccontextmanager
async def _listening(
    config: ServerConfig, requester: Requester, donor: WaitingDonor | None
) -> AsyncIterator[ContextFor]:
    """Tell `requester` whom the peers dial at this process; yield the contexts for dialing them."""
    tls = await make_tls(config.listen, config.data_dir, SystemClock())
    urls = config.listen.peer_urls
    sockets = ListeningSockets(urls, {})

    def serve(request: bytes, is_trusted: bool) -> bytes | None:  # noqa: FBT001
        if Request.decode(request).surveys:
            return waiting_response(requester.request.cluster_id).encode()
        return donor.serve(request, is_trusted) if donor else None

    try:
        async with noting_callers(
            url_texts(urls), sockets.at, tls.peers, requester.on_dialed, serve
        ):
            yield tls.context_for_peer
    finally:
        if donor:
            donor.close()


async def _negotiate(
    files: RepairDirectory,
    requester: Requester,
    contacts: set[str],
    fetch: KeyspaceFetch | None,
    context_for: ContextFor,
) -> Join | None:
    """Return the member's successor; None if the member is to start again under its ID."""
    clock = SystemClock()
    # An ordinary election must not prompt the advice to force a new cluster.
    log_at = clock.monotonic() + _FIRST_LOG_S

    while True:
        request = requester.request
        responses, problems = await ask_peers(contacts, request, context_for)
        known = contacts | _listed_in(responses.values(), request) - set(request.peer_urls)
        if known != contacts:
            contacts = known  # the leader may be among the new ones
            continue
        match requester.step([*responses.values()], clock.monotonic()):
            case Fetch(offer):
                assert fetch is not None
                url = next(url for url, response in responses.items() if response is offer)
                if await fetch.run(url, context_for, request, offer):
                    return None
            case Join() as join:
                return join
            case Store(to_store):
                files.store_request(to_store)
            case GiveUp() as refusal:
                _give_up(files, request, refusal)
            case Wait(pause_s, why):
                if why and clock.monotonic() >= log_at:
                    log_at = clock.monotonic() + _LOG_INTERVAL_S
                    _log_wait(request, why, contacts - responses.keys() or contacts, problems)
                await asyncio.sleep(pause_s)


def _log_wait(request: Request, why: str, awaited: set[str], problems: list[str]) -> None:
    fields = {"why": why, "cause": request.cause, "unreachable": problems}
    if request.joins:
        logger.warning(WAITING_FOR_PEERS, extra={"peers": sorted(awaited), **fields})
    else:
        logger.warning("the repair is waiting", extra=fields)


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


@contextlib.contextmanager
def until_signal() -> Iterator[None]:
    """Let SIGTERM and SIGINT end the block quietly."""
    task = asyncio.current_task()
    assert task is not None
    for number in (signal.SIGTERM, signal.SIGINT):
        task.get_loop().add_signal_handler(number, task.cancel)
    try:
        with contextlib.suppress(asyncio.CancelledError):
            yield
    finally:
        for number in (signal.SIGTERM, signal.SIGINT):
            task.get_loop().remove_signal_handler(number)
