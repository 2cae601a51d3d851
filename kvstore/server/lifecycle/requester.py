"""The decisions of a member whose data is damaged or gone. No I/O.

`negotiate` sends `Requester.request` to all peers, passes their responses to `step`, and does what
that returns, through the `Peers` of a real or a simulated process.
"""

from collections.abc import Sequence
from dataclasses import replace
from operator import attrgetter
from typing import Final, NamedTuple, Protocol

from kvstore.base.clock import Clock
from kvstore.base.cluster_version import READ_REPLICAS
from kvstore.base.entropy import Entropy
from kvstore.base.errors import (
    BirthRefused,
    ClusterVersionTooLow,
    CorruptKeyspace,
    CorruptWal,
    DamagedDataDirectory,
    DataLost,
    DiskEmptied,
    KeyspaceUnreadable,
    MemberRemoved,
    TooManyReadReplicas,
)
from kvstore.base.ids import ClusterId, MemberId
from kvstore.base.limits import READ_REPLICAS_MAX
from kvstore.base.urls import url
from kvstore.member.repair.messages import NOBODY, Request, Response, Verdict
from kvstore.member.repair.recipient import IntactLog
from kvstore.raft.consensus import Membership

REPAIRABLE: Final = (CorruptWal, CorruptKeyspace, DamagedDataDirectory, DataLost)
"""Failures that prove this member's own data wrong. An I/O error or `Diverged` does not."""
OBSTACLE_TIMEOUT_S: Final = 15.0
"""How long an obstacle must last to be final. A dead peer's link times out well before."""
_DNS_CACHE_S: Final = 30.0
"""How long peers may still dial a host name's old address, as after a pod's restart."""
_ID_BITS: Final = 64
_SOON_S: Final = 0.1
_PAUSE_S: Final = 1.0
_NO_QUORUM: Final = (
    "Start the other members, and wait for any that are fetching a keyspace. If a majority cannot "
    "come back, start the healthy member that is furthest ahead with --force-new-cluster, or "
    "restore a backup"
)
_DUPLICATE: Final = (
    "the member is running and connected, so this process is a duplicate. Check --name and the "
    "peer URLs"
)
_ELSEWHERE: Final = (
    "no peer reaches this process at the member's peer URL, so it may be a duplicate. If the "
    "member has moved here, run `kvstorectl member update`, and start it again. If peers cannot "
    "dial it, replace it by hand"
)
_MAY_BE_READABLE: Final = (
    "no leader with a quorum responds. The data may be intact: check the disk, and start the "
    "member again"
)
_TWO_CLUSTERS: Final = (
    "a peer knows this member with another data directory. If that peer is left from an earlier "
    "cluster with the same flags, stop it, and restart this member"
)


class Wait(NamedTuple):
    """Ask again after a pause. `why` is for the log, and empty while the repair progresses."""

    pause_s: float
    why: str = ""


class Store(NamedTuple):
    """Store the request durably, and ask again."""

    request: Request


class Fetch(NamedTuple):
    """Fetch the keyspace that this response offers, and start with it under the same ID."""

    offer: Response


class Join(NamedTuple):
    """Set the old files aside, and start empty as this member."""

    cluster_id: ClusterId
    member_id: MemberId
    membership: Membership
    cluster_version: int = 0
    """Lets the new keyspace have checksums from its first write."""


class GiveUp(NamedTuple):
    """Stop, and leave the files as they are."""

    why: str
    is_removed: bool = False

    @property
    def is_duplicate(self) -> bool:
        """Whether the directory must not ask again: it would evict the member at its restart."""
        return self.why == _DUPLICATE

    @property
    def is_elsewhere(self) -> bool:
        """Whether the process is not where its member is."""
        return self.why in {_DUPLICATE, _ELSEWHERE}


Step = Wait | Store | Fetch | Join | GiveUp


def new_member_id(entropy: Entropy) -> MemberId:
    """Return a random member ID."""
    return MemberId(entropy.bits(_ID_BITS) or 1)


def has_run_before(responses: Sequence[Response], own: MemberId) -> bool:
    """Whether an empty data directory has lost a member's data, rather than never had any.

    `own` is the ID that a first start would derive from the flags; 0 if it would ask for one.
    """
    ours = [reply for reply in responses if reply.verdict is not Verdict.OTHER_CLUSTER]
    return any(
        reply.verdict in {Verdict.ABSENT, Verdict.CONNECTED} or own in reply.membership.removed
        for reply in [reply for reply in ours if reply.is_confirmed] or ours
    )


def successor_of(own: MemberId, responses: Sequence[Response]) -> MemberId:
    """Return the member that has run at the peer URLs of the removed member `own`; 0 if none has.

    `responses` are those to a request that names the URLs, and no member.
    """
    informed = [response for response in responses if own in response.membership.removed]
    holders = (
        response.holder
        for response in [response for response in informed if response.is_confirmed] or informed
        if response.verdict in {Verdict.ABSENT, Verdict.CONNECTED}
    )
    return next(holders, NOBODY)


def on_removal(*, has_entries: bool) -> MemberRemoved | DataLost:
    """Return the failure of a member that a peer refuses as removed.

    One without entries may be an emptied disk that derived the ID of its repaired predecessor.
    """
    if has_entries:
        return MemberRemoved("this member was removed from the cluster")
    return DataLost("the data directory is new, but its member ID was removed from the cluster")


def on_birth_refusal(member: MemberId, *, has_entries: bool) -> DataLost:
    """Return the failure of a member that a peer knows with another data directory."""
    kind = BirthRefused if has_entries else DiskEmptied
    return kind(f"member {member:x} has already been bootstrapped")


def is_stored_at_once(failure: BaseException) -> bool:
    """Whether only a peer could tell of this loss, so that a restart without it would miss it.

    A directory with entries is not barred for its birth ID: the peer may be the one that is wrong.
    """
    return isinstance(failure, DataLost) and not isinstance(failure, BirthRefused)


class Requester:
    """One attempt to be repaired, until the process exits."""

    def __init__(
        self,
        request: Request,
        failure: BaseException,
        entropy: Entropy,
        log: IntactLog | None = None,
        *,
        is_copy: bool = False,
    ) -> None:
        """`request` is the stored one, if there is one. Otherwise, an intact `log` is kept.

        `is_copy`: the data directory was somewhere else when peers last dialed it.
        """
        self.request = replace(request, replaces=NOBODY, dialed_as=NOBODY)
        self._is_copy = is_copy
        self._holder = NOBODY
        if log is not None:
            self.request = replace(self.request, base_index=log.base_index, base_term=log.base_term)
        self._log = log
        self._is_birth_refused = isinstance(failure, BirthRefused)
        self._is_unreadable = isinstance(failure, KeyspaceUnreadable)
        self._entropy = entropy
        self._obstacle = ("", 0.0)
        """The obstacle that the last responses showed, and since when."""

    def on_dialed(self, member: MemberId) -> None:
        """Note that a peer has dialed `member`, and has reached this process."""
        # A peer that lags may still dial a predecessor.
        if not self._holder or self.request.dialed_as != self._holder:
            self.request = replace(self.request, dialed_as=member)

    def step(self, responses: Sequence[Response], now: float) -> Step:
        """Decide on the responses to one round of requests."""
        self.request = replace(self.request, replaces=NOBODY)
        ours = [reply for reply in responses if reply.verdict is not Verdict.OTHER_CLUSTER]
        leader = next((reply for reply in ours if reply.is_confirmed), None)
        if offer := self._best_offer(ours):
            return Fetch(offer)
        # Shared storage fails on several members at once. Only a new start can see it come back.
        is_stranded = self._is_unreadable and leader is None
        if leader is not None and 0 != self.request.dialed_as == leader.holder:
            ours = [leader]  # whatever the others are connected to, it is not at the member's URL
        obstacle = _MAY_BE_READABLE if is_stranded else _obstacle(responses, ours, leader)
        if leader is not None:
            self._holder = leader.holder
            obstacle = obstacle or (_ELSEWHERE if self._is_elsewhere(leader) else "")
        if obstacle:
            if obstacle != self._obstacle[0]:
                self._obstacle = (obstacle, now)
            is_final = now - self._obstacle[1] >= self._timeout_s(obstacle)
            return GiveUp(obstacle) if is_final else Wait(_PAUSE_S / 2)
        self._obstacle = ("", now)
        if leader is None:
            why = "no leader with a quorum responds, or the leader is of an earlier release"
            if self._log is not None and not self.request.new:
                why = f"no peer offers a keyspace that fits this member's log, and {why}"
            if self._is_birth_refused:
                why = f"{_TWO_CLUSTERS}. Otherwise, {why}"
            return Wait(_PAUSE_S, f"{why}. {_NO_QUORUM}")
        return self._follow(leader)

    def _timeout_s(self, obstacle: str) -> float:
        if obstacle != _ELSEWHERE:
            return OBSTACLE_TIMEOUT_S
        has_host_name = not all(url(text).has_bindable_host for text in self.request.peer_urls)
        return OBSTACLE_TIMEOUT_S + _DNS_CACHE_S if has_host_name else OBSTACLE_TIMEOUT_S

    def _best_offer(self, responses: Sequence[Response]) -> Response | None:
        """Prefer the leader, which keeps its log for the time of the transfer."""
        is_duplicate = any(response.verdict is Verdict.CONNECTED for response in responses)
        if self._log is None or self.request.new or is_duplicate:
            return None
        # After --force-new-cluster, the members that it removed have another history.
        barred = self._log.removed | {NOBODY}
        offers = [response for response in responses if response.donor not in barred]
        return max(offers, key=attrgetter("is_confirmed", "offered_index"), default=None)

    def _is_elsewhere(self, leader: Response) -> bool:
        # A copy checks for itself, since the leader may be of an earlier release, or newly started.
        is_vacant = leader.verdict in {Verdict.ABSENT, Verdict.UNSTARTED}
        is_unproven = self._is_copy and is_vacant and self.request.dialed_as != leader.holder
        return is_unproven or leader.verdict is Verdict.ELSEWHERE

    def _follow(self, leader: Response) -> Step:
        request = self.request
        if leader.verdict is Verdict.GRANTED:
            return Join(leader.cluster_id, request.new, leader.membership, leader.cluster_version)
        if leader.verdict is Verdict.NOT_A_MEMBER and not request.joins:
            return GiveUp("the cluster no longer has this member", is_removed=True)
        if leader.verdict is Verdict.NOT_A_MEMBER and leader.holder:
            request = replace(request, old=NOBODY, birth=0, new=NOBODY)  # it was removed
        if leader.verdict is Verdict.UNTRUSTED:
            return GiveUp(
                "the peer port does not verify client certificates, so the leader cannot trust "
                "the request. Use --peer-client-cert-auth, or replace the member by hand"
            )
        if self._is_birth_refused and leader.knows_birth:
            return GiveUp(
                "the leader knows this data directory, but another peer does not: two clusters "
                "have the same ID. Stop the members of the one that you do not want"
            )
        if leader.verdict is Verdict.USED:
            request = replace(request, old=request.new, birth=0, new=NOBODY)
        if not request.new:
            new = new_member_id(self._entropy)
            self.request = replace(request, cluster_id=leader.cluster_id, new=new)
            return Store(self.request)
        self.request = replace(request, replaces=leader.holder)
        why = "" if leader.holder else _why_not_added(leader)
        return Wait(_PAUSE_S / 2, why) if why else Wait(_SOON_S)


class Peers(Protocol):
    """The I/O of a negotiation."""

    async def ask(self, request: Request) -> list[Response]: ...

    async def fetch(self, request: Request, offer: Response) -> bool:
        """Fetch the offered keyspace; return whether the member is to start again."""
        ...

    def store(self, request: Request) -> None: ...

    async def wait(self, request: Request, wait: Wait) -> None: ...


async def negotiate(requester: Requester, peers: Peers, clock: Clock) -> Join | GiveUp | None:
    """Return how the repair ends; None if the member is to start again under its ID."""
    while True:
        request = requester.request
        match requester.step(await peers.ask(request), clock.monotonic()):
            case Fetch(offer):
                if await peers.fetch(request, offer):
                    return None
            case Store(to_store):
                peers.store(to_store)
            case Wait() as wait:
                await peers.wait(request, wait)
            case Join() | GiveUp() as ending:
                return ending


def _why_not_added(leader: Response) -> str:
    """Return why a leader adds no read replica; "" if it is about to."""
    if not leader.admits:
        return (
            "the leader runs without --peers, so it adds no node by itself. Give its members "
            "--peers, or add this one with `kvstorectl member add`"
        )
    if leader.cluster_version < READ_REPLICAS:
        return ClusterVersionTooLow.message
    is_full = len(leader.membership.read_replicas) >= READ_REPLICAS_MAX
    return TooManyReadReplicas.message if is_full else ""


def _obstacle(
    responses: Sequence[Response], ours: Sequence[Response], leader: Response | None
) -> str:
    """Return what prevents the repair for good, if it lasts; "" if nothing does."""
    if responses and not ours:
        return "only members of another cluster respond. Check --initial-cluster and --data-dir"
    if any(reply.verdict is Verdict.CONNECTED for reply in ours):
        return _DUPLICATE
    if leader is None and ours and all(map(_has_no_quorum_left, ours)):
        return (
            "the other members are no majority. Start the healthy one with --force-new-cluster, "
            "then add this one again with an empty data directory"
        )
    return ""


def _has_no_quorum_left(response: Response) -> bool:
    membership = response.membership
    return not membership.has_majority(membership.voters - {response.holder})
