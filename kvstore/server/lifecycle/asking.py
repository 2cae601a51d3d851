"""What a member that is not running asks its peers, and whom."""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from dataclasses import replace
from typing import Final

from kvstore.backend.damage import NEXT_STEP
from kvstore.base.clock import SystemClock
from kvstore.base.errors import (
    DataLost,
    MemberFailed,
    MemberRemoved,
    MemberSuperseded,
    ProtocolError,
)
from kvstore.base.etcd_ids import cluster_id, member_id
from kvstore.base.ids import ClusterId, MemberId
from kvstore.base.urls import url_texts
from kvstore.member.repair.messages import CAUSE_CHARACTERS_MAX, NOBODY, Request, Response
from kvstore.member.repair.responder import CONFIRMATION_S_MAX
from kvstore.raft.consensus import Membership
from kvstore.server.config.settings import ServerConfig
from kvstore.server.lifecycle.candidate import LISTEN_S, urls_of
from kvstore.server.lifecycle.directory import RepairDirectory
from kvstore.server.net.sockets import ListeningSockets
from kvstore.server.tls_setup import make_tls
from kvstore.transport.callers import ServeRepair, noting_callers
from kvstore.transport.discovery import ContextFor, ask_for_repair

logger = logging.getLogger(__name__)

NoteWait = Callable[[str], None]
"""Gets for whom the process waits, and why."""
_CONNECT_S: Final = 2.0


def log_wait(note: NoteWait, peers: Sequence[str], why: str, unreachable: Sequence[str]) -> None:
    """Tell the log and the supervisor of a node with --peers for whom it waits."""
    fields = {"peers": peers, "why": why, "unreachable": unreachable}
    logger.warning("waiting for peers", extra=fields)
    note(f"{', '.join(peers)} ({'; '.join([why, *unreachable])})")


@contextlib.asynccontextmanager
async def listening(
    config: ServerConfig,
    serve: ServeRepair,
    *,
    dialed_as: Callable[[MemberId], None] | None = None,
    called_by: Callable[[Membership], None] | None = None,
) -> AsyncIterator[ContextFor]:
    """Listen on the peer port while no member runs; yield the contexts for dialing the peers.

    With `dialed_as`, a port that is taken is no error: this process may be a duplicate.
    """
    tls = await make_tls(config.listen, config.data_dir, SystemClock())
    urls = config.listen.peer_urls
    async with noting_callers(
        url_texts(urls),
        ListeningSockets(urls, {}).at,
        tls.peers,
        dialed_as or (lambda _member: None),
        serve,
        called_by=called_by,
        must_listen=dialed_as is None,
    ):
        yield tls.context_for_peer


async def peers_that_dial(config: ServerConfig) -> set[str]:
    """Listen for the members of a cluster that has this process's URL; return their URLs."""
    own, found = set(peer_urls_by_flags(config)), set[str]()

    def called_by(membership: Membership) -> None:
        if own & (urls := urls_of(membership, membership.members)):
            found.update(urls - own)

    async with listening(config, lambda _request, _is_trusted: None, called_by=called_by):
        await asyncio.sleep(LISTEN_S)
    return found


async def ask_peer(url: str, request: Request, context_for: ContextFor) -> Response | Exception:
    """Send a request; return the response, or why there is none."""
    try:
        async with asyncio.timeout(_CONNECT_S + CONFIRMATION_S_MAX):
            data = await ask_for_repair(url, context_for, request.encode(), _CONNECT_S)
        return Response.decode(data)
    except (EOFError, OSError, ProtocolError, ValueError) as problem:
        return problem


def problem_text(url: str, problem: Exception) -> str:
    """Describe why a peer gave no response."""
    if isinstance(problem, EOFError) and url.startswith("http:"):
        return (
            "closed the connection: it has a secret or TLS certificates and this node has none, "
            "or it is under repair, or of an earlier release"
        )
    if isinstance(problem, EOFError):
        return "closed the connection: it is under repair, or of an earlier release"
    return str(problem) or type(problem).__name__


async def ask_peers(
    urls: Iterable[str], request: Request, context_for: ContextFor
) -> tuple[dict[str, Response], list[str]]:
    """Send a request to all URLs at once; return the responses by URL, and why others gave none.

    Once a leader has responded, its read replicas are not waited for: some are usually down.
    """

    async def ask(url: str) -> Response | str:
        result = await ask_peer(url, request, context_for)
        return result if isinstance(result, Response) else f"{url}: {problem_text(url, result)}"

    async with asyncio.TaskGroup() as group:
        tasks = {group.create_task(ask(url)): url for url in sorted(urls)}
        pending, dispensable = set(tasks), set[str]()
        while any(tasks[task] not in dispensable for task in pending):
            done, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
            dispensable.update(url for task in done for url in _replica_urls(task.result()))
        for task in pending:
            task.cancel()
    results = {url: task.result() for task, url in tasks.items() if task not in pending}
    responses = {url: result for url, result in results.items() if isinstance(result, Response)}
    return responses, [result for result in results.values() if isinstance(result, str)]


def _replica_urls(result: Response | str) -> list[str]:
    """Return the peer URLs of the read replicas, if `result` is the response of a leader."""
    if isinstance(result, str) or not result.is_confirmed:
        return []
    membership = result.membership
    return [url for peer in membership.read_replicas for url in membership.peer_urls.get(peer, ())]


def peers_to_ask(config: ServerConfig, files: RepairDirectory) -> set[str]:
    """Return the other members' URLs, from the flags and from the last run."""
    members = config.cluster.initial_members
    listed = {url for name in members if name != config.name for url in url_texts(members[name])}
    if config.cluster.peers is not None:
        listed |= config.cluster.peers.others
    return (listed | set(files.peers())) - set(config.listen.advertised_peer_urls)


def peer_urls_by_flags(config: ServerConfig) -> tuple[str, ...]:
    """Return the advertised peer URLs, with their aliases in --initial-cluster."""
    aliases = url_texts(config.cluster.initial_members.get(config.name, ()))
    return tuple(sorted({*config.listen.advertised_peer_urls, *aliases}))


def request_by_flags(config: ServerConfig) -> Request:
    """Return the request of a member that knows nothing but its flags."""
    cluster = config.cluster
    derived = cluster_id(_derived_id(config, name) for name in cluster.initial_members)
    is_new = cluster.state == "new" and bool(cluster.initial_members.get(config.name))
    return Request(
        cluster_id=derived if cluster.state == "new" else ClusterId(0),
        derived=_derived_id(config, config.name) if is_new else NOBODY,
        peer_urls=peer_urls_by_flags(config),
    )


def request_after(failure: MemberFailed, config: ServerConfig, files: RepairDirectory) -> Request:
    """Return the request of a member that has stopped with `failure`."""
    # The files of a removed member are pruned, but a superseded one may have a write's only copy.
    was_removed = isinstance(failure, MemberRemoved) and not isinstance(failure, MemberSuperseded)
    request = replace(request_by_flags(config), cause=cause_of(failure), was_removed=was_removed)
    identity = files.identity()
    if identity is None:
        # With discovery, the flags do not give the cluster's ID.
        is_unknown = config.cluster.discovery.is_wanted
        return replace(request, cluster_id=ClusterId(0)) if is_unknown else request
    request = replace(request, cluster_id=identity.cluster_id, derived=NOBODY)
    if type(failure) is DataLost:  # the directory is new, so its ID says nothing
        return request
    return replace(request, old=identity.member_id, birth=identity.birth)


def cause_of(failure: MemberFailed) -> str:
    """Describe a failure for the peers' logs."""
    return str(failure).removesuffix(f". {NEXT_STEP}")[:CAUSE_CHARACTERS_MAX]


def _derived_id(config: ServerConfig, name: str) -> MemberId:
    return member_id(url_texts(config.cluster.initial_members[name]), token=config.cluster.token)
