"""The decisions of a node that is started with `--peers`, while it has no leader. No I/O.

A node without data is a *candidate*. It stores a random member ID, and surveys its peers until it
finds their cluster, or until all of them are candidates too. docs/internals/founding.md has the
rules, and why they never found a second cluster.
"""

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Final, NamedTuple

from kvstore.base.errors import ForeignDataDirectory, MemberFailed, PeersDisagree
from kvstore.base.etcd_ids import cluster_id
from kvstore.base.ids import ClusterId, MemberId
from kvstore.member.config import PeersConfig
from kvstore.member.repair.messages import NOBODY, Request, Response, Verdict
from kvstore.raft.consensus import Membership
from kvstore.server.lifecycle.requester import Join, on_removal

MISTAKE_TIMEOUT_S: Final = 5.0
"""How long a mistake in the configuration must show before it ends the process."""
LISTEN_S: Final = 2.0
"""A member that runs dials an absent peer within this time."""
_DIALED_S: Final = 10.0
"""How long a member's call shows that its cluster exists."""


class Silence(NamedTuple):
    """Why a peer gave no response."""

    why: str
    is_rejection: bool = False
    """Whether TLS failed, rather than the network."""


Survey = Mapping[str, Response | Silence]
"""The results of one round of requests, by peer URL."""


class WaitFor(NamedTuple):
    """Survey again after a pause. `peers` is empty if nothing is missing."""

    peers: Collection[str] = ()
    why: str = ""


class Enter(NamedTuple):
    """Ask the leader of this cluster for a place, as in a repair."""

    cluster_id: ClusterId


class Refuse(NamedTuple):
    """Stop, and leave the files as they are."""

    why: str


class Mistakes:
    """Finds the mistakes in the configuration that no wait cures."""

    def __init__(self, config: PeersConfig) -> None:
        self._config = config
        self._recent: dict[str, tuple[float, Response | Silence]] = {}
        """Kept for a while, since a peer that has seen the same mistake exits."""
        self._rejecting: set[str] = set()
        self._since: float | None = None

    def refusal(self, survey: Survey, now: float) -> Refuse | None:
        """Take in a survey; return the refusal once a mistake has lasted."""
        rejecting = {
            url for url, got in survey.items() if isinstance(got, Silence) and got.is_rejection
        }
        # A peer that is killed closes a connection too, but only once.
        informative = _responses(survey).keys() | rejecting & self._rejecting
        self._recent |= {url: (now, survey[url]) for url in informative & self._config.others}
        self._rejecting = rejecting
        recent = {
            url: result
            for url, (at, result) in sorted(self._recent.items())
            if now - at <= 2 * MISTAKE_TIMEOUT_S
        }
        responses = _responses(recent)
        why = self._rejection(recent) or _two_clusters(responses) or self._deadlock(responses)
        if not why:
            self._since = None
        elif self._since is None:
            self._since = now
        elif now - self._since >= MISTAKE_TIMEOUT_S:
            return Refuse(why)
        return None

    def _rejection(self, recent: Survey) -> str:
        if urls := _with_verdict(_responses(recent), Verdict.UNTRUSTED):
            return (
                f"{_text(urls)} cannot trust this node, since the peer port does not verify client "
                "certificates. Use --peer-client-cert-auth and --peer-trusted-ca-file on all nodes"
            )
        failed = [f"{url}: {got.why}" for url, got in recent.items() if isinstance(got, Silence)]
        # Both ends see a failed handshake. The node that most others disagree with is wrong.
        if len(failed) == len(recent) and 2 * len(failed) > len(self._config.others):
            return (
                "the peers reject this node's certificate, or it rejects theirs "
                f"({'; '.join(failed)}). Give all nodes the same secret or CA"
            )
        return ""

    def _deadlock(self, responses: Mapping[str, Response]) -> str:
        config = self._config
        if _with_verdict(responses, Verdict.CANDIDATE) != config.others:
            return ""
        differing = _differing(config, responses)
        # Peers that do not list this node may found a cluster without it.
        is_needed = all(config.url in got.listed for got in differing.values())
        if not (differing and config.is_listed and is_needed):
            return ""
        return f"no cluster can be founded: {_differences(config, differing)}"


class Candidate:
    """A node without data, from its start until it knows its cluster."""

    def __init__(self, config: PeersConfig, member_id: MemberId, now: float) -> None:
        """`member_id` is stored in the data directory, and no member has ever run under it."""
        self._config = config
        self._id = member_id
        self._mistakes = Mistakes(config)
        self.contacts = set(config.others)
        """Whom to survey: the listed peers, and the members that are known of."""
        self._quiet_at = now + LISTEN_S
        self._candidates: dict[str, MemberId] = {}
        """On the founder, all listed peers, if the last survey found them ready to found."""
        self._is_survey_stale = False

    def begin_survey(self) -> Request:
        """Return the request to send to all contacts. Pass the results to `step`."""
        self._is_survey_stale = False
        return replace(survey_request(self._config, self._id), confirms=bool(self._candidates))

    def serve(self, request: Request, now: float, *, is_trusted: bool) -> Response | None:
        """Respond to a peer's survey. A candidate has nothing to say to other requests."""
        if not request.surveys:
            return None
        # The founder relies on this response, so older news of another cluster must not count.
        self._is_survey_stale |= request.confirms and is_trusted
        return Response(
            verdict=Verdict.CANDIDATE if is_trusted else Verdict.UNTRUSTED,
            is_confirmed=False,
            cluster_id=ClusterId(0),
            membership=Membership(),
            holder=self._id,
            listed=self._config.listed,
            voters=self._config.voters,
            is_quiet=now >= self._quiet_at,
        )

    def on_called(self, membership: Membership, now: float) -> None:
        """Note that a member with this membership has dialed this node."""
        if self._config.url in urls_of(membership, membership.members):
            self._quiet_at = now + _DIALED_S
            self._learn(membership)

    def step(self, survey: Survey, now: float) -> WaitFor | Join | Enter | Refuse:
        """Decide on the results of a survey."""
        earlier, self._candidates = self._candidates, {}
        responses = _responses(survey)
        if alias := [url for url, got in responses.items() if self._is_own(got)]:
            return Refuse(
                f"--peers lists this node as {alias[0]}, but it advertises {self._config.url}. "
                "Use the same URL in both"
            )
        if refusal := self._mistakes.refusal(survey, now):
            return refusal
        if self._is_survey_stale:
            return WaitFor()
        if members := {url: got for url, got in responses.items() if got.cluster_id}:
            return self._follow(members)
        if obstacle := self._obstacle(survey, now):
            return obstacle
        self._candidates = {url: responses[url].holder for url in self._config.others}
        self._candidates[self._config.url] = self._id
        # Two equal surveys show that there was one moment at which no listed peer had data.
        return self._found() if self._candidates == earlier else WaitFor()

    def _is_own(self, response: Response) -> bool:
        return response.verdict is Verdict.CANDIDATE and response.holder == self._id

    def _learn(self, membership: Membership) -> None:
        known = urls_of(membership, membership.members)
        self.contacts = set(self._config.others) | known - {self._config.url}

    def _follow(self, members: Mapping[str, Response]) -> WaitFor | Join | Enter:
        listed = {url: got for url, got in members.items() if url in self._config.others}
        if why := _two_clusters(listed or members):
            return WaitFor(sorted(listed or members), why)
        cluster = next(iter((listed or members).values())).cluster_id
        ours = _of_cluster(cluster, members)
        best = max(ours, key=lambda got: (got.is_confirmed, len(got.membership.members)))
        if best.verdict is Verdict.GRANTED:  # the founder has named this node
            return Join(cluster, self._id, best.membership, best.cluster_version)
        if best.membership.members:
            self._learn(best.membership)
        if best.is_confirmed:
            return Enter(cluster)
        running = {url for url, got in members.items() if got.verdict is not Verdict.WAITING}
        why = f"cluster {cluster:x} exists, but no leader with a quorum responds"
        if any(got.verdict is Verdict.CONNECTED for got in ours):  # and that one may be the leader
            why = (
                f"a running member of cluster {cluster:x} already has this node's address, "
                f"{self._config.url}. Give each node its own"
            )
        return WaitFor(sorted(self.contacts - running) or sorted(running), why)

    def _obstacle(self, survey: Survey, now: float) -> WaitFor | None:
        """Return what keeps this node from founding a cluster, if anything does."""
        config, responses = self._config, _responses(survey)
        candidates = _with_verdict(responses, Verdict.CANDIDATE)
        if missing := config.others - candidates:
            return WaitFor(
                sorted(missing), "a cluster is founded only if all listed peers confirm having none"
            )
        listed = {url: responses[url] for url in sorted(config.others)}
        if not config.is_listed:
            return WaitFor([*listed], "--peers does not list this node, so it only joins")
        if differing := _differing(config, listed):
            return WaitFor([*differing], _differences(config, differing))
        if config.url != config.listed[0]:
            return WaitFor([config.listed[0]], "the first of the listed peers founds the cluster")
        if now < self._quiet_at or not all(got.is_quiet for got in listed.values()):
            return WaitFor(
                sorted(self.contacts - candidates), "a member that is not listed may be running"
            )
        return None

    def _found(self) -> Join | Refuse:
        config, candidates = self._config, self._candidates
        if len(set(candidates.values())) < len(candidates):
            return Refuse(f"--peers lists one node twice: {_text(config.listed)}")
        peer_urls = {candidates[url]: (url,) for url in config.listed[: config.voters]}
        membership = Membership(voters=frozenset(peer_urls), peer_urls=peer_urls)
        return Join(cluster_id(peer_urls), self._id, membership)


class Leaderless:
    """A period in which a running member has no leader, and surveys its peers to learn why."""

    def __init__(self, config: PeersConfig, cluster: ClusterId, member: MemberId) -> None:
        self._config = config
        self._cluster = cluster
        self._member = member
        self._mistakes = Mistakes(config)
        self._foreign_since: float | None = None
        self.contacts = set(config.others)

    def failure(self, survey: Survey, now: float, *, has_met: bool) -> MemberFailed | None:
        """Return why the member must stop, if it must. `has_met`: it has had a link to a peer."""
        ours = _of_cluster(self._cluster, survey)
        for got in ours:
            self.contacts |= urls_of(got.membership, got.membership.voters) - {self._config.url}
        # The voters that this member knows may all have left, so that none of them refuses it.
        if any(got.is_confirmed and self._member in got.membership.removed for got in ours):
            return on_removal(has_entries=True)
        if ours or has_met:
            self._foreign_since = None
            return None
        leaders = {url: got for url, got in _responses(survey).items() if got.is_confirmed}
        if foreign := _foreign(self._cluster, leaders):
            self._foreign_since = now if self._foreign_since is None else self._foreign_since
            is_final = now - self._foreign_since >= MISTAKE_TIMEOUT_S
            return ForeignDataDirectory(foreign.why) if is_final else None
        self._foreign_since = None
        refusal = self._mistakes.refusal(survey, now)
        return None if refusal is None else PeersDisagree(refusal.why)


def survey_request(config: PeersConfig, candidate: MemberId = NOBODY) -> Request:
    """Return the request that asks a peer which cluster it is of."""
    return Request(cluster_id=ClusterId(0), peer_urls=(config.url,), new=candidate, surveys=True)


def waiting_response(cluster: ClusterId) -> Response:
    """Return the response to a survey from a node that is no candidate, and runs no member."""
    return Response(
        verdict=Verdict.WAITING, is_confirmed=False, cluster_id=cluster, membership=Membership()
    )


def check_cluster(own: ClusterId, survey: Survey, *, is_alone: bool) -> WaitFor | Refuse | None:
    """Decide whether a directory that is new to its list may start; None if it may.

    `is_alone`: it knows no other member, so it could serve without ever meeting the listed peers.
    """
    responses = _responses(survey)
    if _of_cluster(own, survey):
        return None
    if foreign := _foreign(own, responses):
        return foreign
    missing = survey.keys() - _with_verdict(responses, Verdict.CANDIDATE)
    if is_alone and missing:
        return WaitFor(sorted(missing), "newly listed peers may be of another cluster")
    return None


def urls_of(membership: Membership, members: Collection[MemberId]) -> set[str]:
    """Return the peer URLs of some members."""
    return {url for member in members for url in membership.peer_urls.get(member, ())}


def _responses(survey: Survey) -> dict[str, Response]:
    return {url: got for url, got in survey.items() if isinstance(got, Response)}


def _of_cluster(cluster: ClusterId, survey: Survey) -> list[Response]:
    return [got for got in _responses(survey).values() if got.cluster_id == cluster]


def _foreign(own: ClusterId, responses: Mapping[str, Response]) -> Refuse | None:
    for url, got in responses.items():
        if got.cluster_id not in {0, own}:
            return Refuse(
                f"the data directory is of cluster {own:x}, but {url} is of cluster "
                f"{got.cluster_id:x}. Nothing was deleted. To join that cluster, move the data "
                "directory away. If you restored this directory, stop the other nodes and empty "
                "theirs instead"
            )
    return None


def _with_verdict(responses: Mapping[str, Response], verdict: Verdict) -> set[str]:
    return {url for url, got in responses.items() if got.verdict is verdict}


def _two_clusters(responses: Mapping[str, Response]) -> str:
    clusters = {got.cluster_id: url for url, got in responses.items() if got.cluster_id}
    if len(clusters) <= 1:
        return ""
    listed = ", ".join(f"{url} is of {cluster:x}" for cluster, url in clusters.items())
    return f"the peers are of different clusters: {listed}. Stop those that do not belong"


def _differing(config: PeersConfig, candidates: Mapping[str, Response]) -> dict[str, Response]:
    own = (config.listed, config.voters)
    return {url: got for url, got in candidates.items() if (got.listed, got.voters) != own}


def _differences(config: PeersConfig, differing: Mapping[str, Response]) -> str:
    theirs = "; ".join(
        f"{url} has --peers={_text(got.listed)} --voters={got.voters}"
        for url, got in differing.items()
    )
    return (
        f"the peer lists differ. This node has --peers={_text(config.listed)} "
        f"--voters={config.voters}; {theirs}. All founders need the same"
    )


def _text(urls: Collection[str]) -> str:
    return ",".join(sorted(urls))
