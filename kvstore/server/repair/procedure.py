"""Repairs a member: asks its peers until one sends a keyspace, or the leader replaces the member.

No member runs meanwhile, and the client ports are closed, so that clients fail over at once.
"""

import asyncio
import contextlib
import logging
import os
import shutil
import signal
from collections.abc import AsyncIterator, Iterable
from dataclasses import replace
from pathlib import Path
from typing import Final, NoReturn

from kvstore.backend.damage import NEXT_STEP
from kvstore.backend.directory_lock import lock_directory
from kvstore.base.clock import SystemClock
from kvstore.base.entropy import SystemEntropy
from kvstore.base.errors import (
    DamagedDataDirectory,
    DataLost,
    DuplicateMember,
    MemberFailed,
    MemberRemoved,
    MemberReplaced,
    ProtocolError,
)
from kvstore.base.etcd_ids import cluster_id, member_id
from kvstore.base.ids import ClusterId, MemberId
from kvstore.base.urls import url_texts
from kvstore.member.bootstrap import Identity, OpenedMember, new_birth, store_identity
from kvstore.member.repair.donor import WaitingDonor
from kvstore.member.repair.messages import CAUSE_CHARACTERS_MAX, NOBODY, Request, Response
from kvstore.member.repair.requester import (
    Fetch,
    GiveUp,
    Join,
    Requester,
    Store,
    Wait,
    has_run_before,
    is_stored_at_once,
    successor_of,
)
from kvstore.member.repair.responder import CONFIRMATION_S_MAX
from kvstore.raft.journal import FIRST_INDEX
from kvstore.server.config.settings import ServerConfig
from kvstore.server.net.sockets import ListeningSockets
from kvstore.server.repair.directory import COPIES_MAX, SET_ASIDE, RepairDirectory, size_bytes
from kvstore.server.repair.fetching import KeyspaceFetch, storage_of
from kvstore.server.repair.place_file import PlaceFile
from kvstore.server.tls_setup import make_tls
from kvstore.transport.callers import noting_callers
from kvstore.transport.discovery import ContextFor, ask_for_repair

logger = logging.getLogger(__name__)

_CONNECT_S: Final = 2.0
_FIRST_LOG_S: Final = 5.0
_LOG_INTERVAL_S: Final = 30.0
_ENTROPY: Final = SystemEntropy()


def check_files(config: ServerConfig) -> None:
    """Check, before a start, for an unfinished repair and for data without an identity.

    Raises:
        DataLost, DamagedDataDirectory: the member must be repaired.
    """
    files = RepairDirectory(config.data_dir, config.wal_directory)
    if _has_asked_with_other_flags(config, files):
        with _locked(files):
            files.forget_request()
    if files.record.exists():
        raise DataLost(
            f"{files.record} holds an unfinished repair. Remove that file only to start on the "
            "old data, if no other copy is left"
        )
    identity = files.member / "identity.json"
    is_lost = not identity.exists() and files.has_data()
    if is_lost and config.cluster.repairs_itself and _contacts(config, files):
        raise DamagedDataDirectory(f"{identity} is missing, though there is data")


def _has_asked_with_other_flags(config: ServerConfig, files: RepairDirectory) -> bool:
    """Whether an empty directory has asked for another place, as after a wrong --name."""
    stored = files.stored_request()
    if stored is None or stored.new or stored.old or files.has_data():
        return False
    return set(stored.peer_urls).isdisjoint(_request_by_flags(config).peer_urls)


async def check_first_start(config: ServerConfig, context_for: ContextFor) -> list[Response]:
    """Ask the peers whether the member of an empty data directory has run; return their responses.

    Raises:
        DataLost: it has.
    """
    files = RepairDirectory(config.data_dir, config.wal_directory)
    request, contacts = _request_by_flags(config), _contacts(config, files)
    if not (config.cluster.repairs_itself and contacts):
        return []
    responses, _ = await ask_peers(contacts, request, context_for)
    if has_run_before([*responses.values()], request.derived):
        lost = DataLost(f"{config.data_dir} is empty, but its member has already been bootstrapped")
        # Stored now: after a restart, the peers that know this may be unreachable.
        with _locked(files):
            files.store_request(replace(request, cause=_cause(lost)))
            files.store_peers(contacts)
        raise lost
    return [*responses.values()]


async def check_not_replaced(config: ServerConfig) -> None:
    """Ask the peers whether a removed member has a successor, as after a start without its volume.

    Such a directory is not repaired: it may be the wrong one, and would evict that successor.

    Raises:
        MemberReplaced: it has one.
    """
    files = RepairDirectory(config.data_dir, config.wal_directory)
    identity = files.identity()
    if identity is None:
        return
    request = replace(_request_by_flags(config), cluster_id=identity.cluster_id, derived=NOBODY)
    tls = await make_tls(config.listen, config.data_dir, SystemClock())
    responses, _ = await ask_peers(_contacts(config, files), request, tls.context_for_peer)
    if successor := successor_of(identity.member_id, [*responses.values()]):
        raise MemberReplaced(
            f"{config.data_dir} belongs to member {identity.member_id:x}, which member "
            f"{successor:x} has replaced at the same peer URL, as happens after a start without "
            f"this volume. Start with the data directory of {successor:x}, or move "
            f"{files.member} and any --wal-dir away and start again, to be repaired"
        )


def renew_unused_birth(data_dir: Path, opened: OpenedMember) -> Identity:
    """Give a member a new birth ID if its log has no term; return its identity.

    Such a member has never published the old one, unless it has lost both log and keyspace. Then
    the old one would let it vote as if it had never had them.
    """
    if not opened.journal.term and opened.journal.last_index == FIRST_INDEX:
        opened.identity = replace(opened.identity, birth=new_birth(_ENTROPY))
        store_identity(data_dir, opened.identity)
    return opened.identity


async def repair(config: ServerConfig, failure: MemberFailed) -> bool:
    """Repair the member; return True to start it again, or False after a signal.

    Raises:
        MemberFailed: there is no repair, for the reason in the message.
    """
    files = RepairDirectory(config.data_dir, config.wal_directory)
    with _locked(files):
        stored = files.stored_request()
        request = stored or _request_after(failure, config, files)
        if stored is None and is_stored_at_once(failure):
            files.store_request(request)
        contacts = _contacts(config, files)
        if why := _not_attempted_because(config, files, request, contacts):
            failure.add_note(f"There is no automatic repair: {why}.")
            raise failure
        logger.error("the member's data is unusable: repairing it", extra={"cause": request.cause})
        with _until_signal():
            storage = None if stored else storage_of(config, files)
            log = storage.intact_log(failure) if storage else None
            fetch = KeyspaceFetch(config, files, storage, log) if storage and log else None
            requester = Requester(
                replace(request, name=config.name),
                failure,
                _ENTROPY,
                log,
                is_copy=PlaceFile(config.data_dir).is_copy(),
            )
            donor = WaitingDonor(storage, failure) if storage else None
            async with _listening(config, requester, donor) as context_for:
                join = await _negotiate(files, requester, contacts, fetch, context_for)
            if join:
                _start_over(config, files, join)
            return True
    return False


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
        known = contacts | _listed_in(responses.values()) - set(request.peer_urls)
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
                    fields = {"why": why, "cause": request.cause, "unreachable": problems}
                    logger.warning("the repair is waiting", extra=fields)
                await asyncio.sleep(pause_s)


def _give_up(files: RepairDirectory, request: Request, refusal: GiveUp) -> NoReturn:
    if refusal.is_duplicate:
        files.mark_as_duplicate()
    failed = DuplicateMember if refusal.is_elsewhere else MemberFailed
    kind = MemberRemoved if refusal.is_removed else failed
    raise kind(f"{request.cause}. The member cannot be repaired: {refusal.why}")


def _start_over(config: ServerConfig, files: RepairDirectory, join: Join) -> None:
    old = files.identity()
    identity = Identity(
        cluster_id=join.cluster_id,
        member_id=join.member_id,
        birth=new_birth(_ENTROPY),
        initial_members="" if old is None else old.initial_members,
        founding_version=join.cluster_version,
    )
    aside = files.start_over(identity, join.membership, config.limits, _ENTROPY)
    fields = {"member": f"{join.member_id:x}", "set-aside": str(aside or "")}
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


async def ask_peers(
    urls: Iterable[str], request: Request, context_for: ContextFor
) -> tuple[dict[str, Response], list[str]]:
    """Send a request to all URLs at once; return the responses by URL, and why others gave none."""

    async def ask(url: str) -> Response | str:
        try:
            async with asyncio.timeout(_CONNECT_S + CONFIRMATION_S_MAX):
                data = await ask_for_repair(url, context_for, request.encode(), _CONNECT_S)
            return Response.decode(data)
        except EOFError:
            return f"{url}: closed the connection: it is under repair, or of an earlier release"
        except (OSError, ProtocolError, ValueError) as problem:
            return f"{url}: {str(problem) or type(problem).__name__}"

    asked = sorted(urls)
    results = dict(zip(asked, await asyncio.gather(*map(ask, asked)), strict=True))
    responses = {url: result for url, result in results.items() if isinstance(result, Response)}
    return responses, [result for result in results.values() if isinstance(result, str)]


def _listed_in(responses: Iterable[Response]) -> set[str]:
    return {
        url
        for response in responses
        if response.holder
        for member, urls in response.membership.peer_urls.items()
        if member != response.holder
        for url in urls
    }


def _contacts(config: ServerConfig, files: RepairDirectory) -> set[str]:
    members = config.cluster.initial_members
    listed = {url for name in members if name != config.name for url in url_texts(members[name])}
    return (listed | set(files.peers())) - set(config.listen.advertised_peer_urls)


def _derived_id(config: ServerConfig, name: str) -> MemberId:
    return member_id(url_texts(config.cluster.initial_members[name]), token=config.cluster.token)


def peer_urls_by_flags(config: ServerConfig) -> tuple[str, ...]:
    """Return the advertised peer URLs, with their aliases in --initial-cluster."""
    aliases = url_texts(config.cluster.initial_members.get(config.name, ()))
    return tuple(sorted({*config.listen.advertised_peer_urls, *aliases}))


def _request_by_flags(config: ServerConfig) -> Request:
    cluster = config.cluster
    derived = cluster_id(_derived_id(config, name) for name in cluster.initial_members)
    is_new = cluster.state == "new" and bool(cluster.initial_members.get(config.name))
    return Request(
        cluster_id=derived if cluster.state == "new" else ClusterId(0),
        derived=_derived_id(config, config.name) if is_new else NOBODY,
        peer_urls=peer_urls_by_flags(config),
    )


def _request_after(failure: MemberFailed, config: ServerConfig, files: RepairDirectory) -> Request:
    request = replace(_request_by_flags(config), cause=_cause(failure))
    identity = files.identity()
    if identity is None:
        # With discovery, the flags do not give the cluster's ID.
        is_unknown = config.cluster.discovery.is_wanted
        return replace(request, cluster_id=ClusterId(0)) if is_unknown else request
    request = replace(request, cluster_id=identity.cluster_id, derived=NOBODY)
    if type(failure) is DataLost:  # the directory is new, so its ID says nothing
        return request
    return replace(request, old=identity.member_id, birth=identity.birth)


def _cause(failure: MemberFailed) -> str:
    return str(failure).removesuffix(f". {NEXT_STEP}")[:CAUSE_CHARACTERS_MAX]


def _locked(files: RepairDirectory) -> contextlib.ExitStack:
    for directory in (files.member.parent, files.member):
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    held = contextlib.ExitStack()
    held.callback(os.close, lock_directory(files.member))
    return held


def _until_signal() -> contextlib.AbstractContextManager[None]:
    """Let SIGTERM and SIGINT end the block quietly."""
    task = asyncio.current_task()
    assert task is not None
    for number in (signal.SIGTERM, signal.SIGINT):
        task.get_loop().add_signal_handler(number, task.cancel)
    return contextlib.suppress(asyncio.CancelledError)
