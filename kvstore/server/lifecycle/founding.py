"""With `--peers`, prepares the data directory of a member: founds a cluster, or finds one.

`kvstore.server.lifecycle.candidate` makes the decisions. The file `member/listed` has the list with
which the directory last started.
"""

import asyncio
import logging
import ssl
from collections.abc import Iterable
from dataclasses import replace
from typing import Final, NoReturn

from kvstore.base.atomic_file import write_atomically
from kvstore.base.clock import SystemClock
from kvstore.base.entropy import SystemEntropy
from kvstore.base.errors import ForeignDataDirectory, PeersDisagree
from kvstore.base.ids import ClusterId, MemberId
from kvstore.member import Member
from kvstore.member.config import PeersConfig
from kvstore.member.repair.messages import Request, Response
from kvstore.raft.consensus import Membership
from kvstore.server.config.settings import ServerConfig
from kvstore.server.lifecycle import repair
from kvstore.server.lifecycle.asking import NoteWait, ask_peer, listening, log_wait, problem_text
from kvstore.server.lifecycle.candidate import (
    Candidate,
    Enter,
    Leaderless,
    Mistakes,
    Refuse,
    Silence,
    Survey,
    WaitFor,
    check_cluster,
    survey_request,
    urls_of,
    waiting_response,
)
from kvstore.server.lifecycle.directory import RepairDirectory
from kvstore.server.lifecycle.requester import Join, new_member_id
from kvstore.transport.discovery import ContextFor

logger = logging.getLogger(__name__)

_CLOCK: Final = SystemClock()
_EAGER_S: Final = 4.0
_EAGER_PAUSE_S: Final = 0.25
_PAUSE_S: Final = 1.0
_LEADERLESS_PAUSE_S: Final = 2.0
_LOG_INTERVAL_S: Final = 30.0
_JOINS: Final = "the node has no data"


def needs_survey(config: ServerConfig) -> bool:
    """Whether the directory of a node with --peers has no cluster, or is new to its list."""
    if (peers := config.cluster.peers) is None:
        return False
    files = RepairDirectory(config.data_dir, config.wal_directory)
    if _is_candidate(files):
        return True
    if files.identity() is None or files.stored_request() or config.cluster.is_forced_alone:
        return False
    return not files.listed.exists() or files.listed.read_bytes() != _list_text(peers)


async def find_cluster(config: ServerConfig, note: NoteWait) -> None:
    """Wait until the directory is a member's, or holds a request to join.

    Raises:
        PeersDisagree, ForeignDataDirectory: the configuration is wrong. No data was changed.
    """
    peers, files = config.cluster.peers, RepairDirectory(config.data_dir, config.wal_directory)
    assert peers is not None
    with files.locked():
        is_candidate, identity = _is_candidate(files), files.identity()
        if identity is not None and not is_candidate:
            is_alone = not files.peers()
            await _check_cluster(config, peers, identity.cluster_id, note, is_alone=is_alone)
        write_atomically(files.listed, _list_text(peers))
        if is_candidate:
            await _found_or_find(config, peers, files, note)


def _is_candidate(files: RepairDirectory) -> bool:
    if (stored := files.stored_request()) is not None:
        return stored.surveys
    return not (files.record.exists() or files.has_data() or files.has_identity())


def _list_text(peers: PeersConfig) -> bytes:
    return "".join(f"{url}\n" for url in peers.listed).encode()


async def _found_or_find(
    config: ServerConfig, peers: PeersConfig, files: RepairDirectory, note: NoteWait
) -> None:
    stored = files.stored_request()
    # A directory from another address may be a copy, whose ID the original uses.
    if stored is None or stored.peer_urls != (peers.url,):
        stored = replace(survey_request(peers, new_member_id(SystemEntropy())), cause=_JOINS)
        files.store_request(stored)
    candidate, pacing = Candidate(peers, stored.new, _CLOCK.monotonic()), _Pacing(note)

    def serve(data: bytes, is_trusted: bool) -> bytes | None:  # noqa: FBT001
        response = candidate.serve(Request.decode(data), _CLOCK.monotonic(), is_trusted=is_trusted)
        return None if response is None else response.encode()

    def called_by(membership: Membership) -> None:
        candidate.on_called(membership, _CLOCK.monotonic())

    async with listening(config, serve, called_by=called_by) as context_for:
        while True:
            survey = await _survey(candidate.contacts, candidate.begin_survey(), context_for)
            # Nothing is awaited until the port closes, so a member never responds as a candidate.
            match candidate.step(survey, _CLOCK.monotonic()):
                case Join() as join:
                    repair.start_over(config, files, join)
                    return
                case Enter(cluster):
                    files.store_peers(candidate.contacts)
                    request = Request(cluster_id=cluster, peer_urls=(peers.url,), cause=_JOINS)
                    files.store_request(request)
                    return
                case Refuse(why):
                    raise PeersDisagree(why)
                case WaitFor() as wait:
                    await pacing.wait(wait, survey)


async def _check_cluster(
    config: ServerConfig, peers: PeersConfig, cluster: ClusterId, note: NoteWait, *, is_alone: bool
) -> None:
    mistakes, pacing = Mistakes(peers), _Pacing(note)

    def serve(data: bytes, _is_trusted: bool) -> bytes | None:  # noqa: FBT001
        return waiting_response(cluster).encode() if Request.decode(data).surveys else None

    async with listening(config, serve) as context_for:
        while True:
            survey = await _survey(peers.others, survey_request(peers), context_for)
            step = check_cluster(cluster, survey, is_alone=is_alone)
            if step is None:
                return
            if isinstance(step, Refuse):
                raise ForeignDataDirectory(f"{config.data_dir}: {step.why}")
            if refusal := mistakes.refusal(survey, _CLOCK.monotonic()):
                raise PeersDisagree(refusal.why)
            await pacing.wait(step, survey)


def check_address(config: ServerConfig, member: MemberId, membership: Membership) -> None:
    """Warn of a member that is not at its URL. Refuse an only voter: no peer would stop a copy.

    Raises:
        ForeignDataDirectory: it is the directory of an only voter at another URL.
    """
    peers, stored = config.cluster.peers, membership.peer_urls.get(member, ())
    if peers is None or config.cluster.is_forced_alone or peers.url in stored:
        return
    if membership.voters == {member}:
        raise ForeignDataDirectory(
            f"{config.data_dir} is of a cluster's only voter, at {','.join(stored)}, but this node "
            f"advertises {peers.url}. Nothing was deleted. Restore with "
            f"--initial-advertise-peer-urls={peers.url}, on one node only. If the member has moved "
            "here, start kvstored once without --peers, and run `kvstorectl member update`"
        )
    # Not refused: a member that was updated while it was down learns of that from the leader.
    if why := _misplacement(peers.url, member, membership):
        logger.warning("the node does not advertise its member's peer URL", extra={"why": why})


def why_leaderless(url: str, member: MemberId, membership: Membership) -> str:
    """Explain why the member that advertises `url` may be waiting for the absent voters."""
    return _misplacement(url, member, membership) or (
        f"these are voters, and a leader needs a majority of the {len(membership.voters)} voters. "
        "Start them, even if they are not among the listed peers: a node that stops hands its vote "
        "to one that still runs"
    )


def _misplacement(url: str, member: MemberId, membership: Membership) -> str:
    stored = membership.peer_urls.get(member, ())
    if not stored or url in stored:
        return ""
    cause = f"the data directory is of the member at {','.join(stored)}, but this node is at {url}"
    update = f"run `kvstorectl member update {member:x} --peer-urls {url}` on a running member"
    if url.partition("://")[2] in {known.partition("://")[2] for known in stored}:
        return (
            f"{cause}. A secret or certificates make the scheme https. Start the node with them "
            f"only if the cluster was founded with them. If only this URL is wrong, {update}"
        )
    return (
        f"{cause}. A copy of a directory cannot join: give a new node an empty one. If the member "
        f"has moved here, {update}"
    )


async def watch_isolation(
    member: Member, peers: PeersConfig, context_for: ContextFor, note: NoteWait
) -> NoReturn:
    """Whenever a running member has no leader, log for whom it waits; stop it if it is wrong."""
    interval_s = 2 * member.config.election_timeout_s
    while True:
        await asyncio.sleep(interval_s)
        period, pacing = Leaderless(peers, member.config.cluster_id, member.id), _Pacing(note)
        while member.seconds_without_leader() > interval_s and member.failure is None:
            membership, linked = member.consensus.membership, member.cluster.linked_since
            absent = urls_of(membership, membership.voters - linked.keys() - {member.id})
            survey = await _survey(period.contacts | absent, survey_request(peers), context_for)
            has_met = bool(linked or member.metrics.lost_links)
            if failure := period.failure(survey, _CLOCK.monotonic(), has_met=has_met):
                member.stop(failure)
            why = why_leaderless(peers.url, member.id, membership)
            pacing.log(WaitFor(sorted(absent), why), survey)
            await asyncio.sleep(_LEADERLESS_PAUSE_S)


class _Pacing:
    """Pauses between surveys, and logs for whom the node waits."""

    def __init__(self, note: NoteWait) -> None:
        self._note = note
        self._began_at = _CLOCK.monotonic()
        self._logged = WaitFor()
        self._log_at = self._began_at

    async def wait(self, wait: WaitFor, survey: Survey) -> None:
        self.log(wait, survey)
        is_eager = not wait.peers or _CLOCK.monotonic() < self._began_at + _EAGER_S
        await asyncio.sleep(_EAGER_PAUSE_S if is_eager else _PAUSE_S)

    def log(self, wait: WaitFor, survey: Survey) -> None:
        now = _CLOCK.monotonic()
        if wait.peers and (wait != self._logged or now >= self._log_at):
            self._logged, self._log_at = wait, now + _LOG_INTERVAL_S
            silent = [
                f"{url}: {got.why}" for url, got in survey.items() if isinstance(got, Silence)
            ]
            log_wait(self._note, list(wait.peers), wait.why, silent)


async def _survey(urls: Iterable[str], request: Request, context_for: ContextFor) -> Survey:
    async def ask(url: str) -> Response | Silence:
        result = await ask_peer(url, request, context_for)
        if isinstance(result, Response):
            return result
        # A peer that rejects a client certificate may close the connection without an alert.
        if url.startswith("https:") and isinstance(result, EOFError):
            return Silence("closed the connection without a response", is_rejection=True)
        # A proxy whose backend is down closes the connection during the handshake.
        is_rejection = isinstance(result, ssl.SSLError) and not isinstance(result, ssl.SSLEOFError)
        return Silence(problem_text(url, result), is_rejection)

    asked = sorted(urls)
    return dict(zip(asked, await asyncio.gather(*map(ask, asked)), strict=True))
