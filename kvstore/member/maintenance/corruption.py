"""Detects corruption by comparing the members' keyspaces at one applied index.

    request  := "q" number (u64) revision, or negated index (i64)
    response := "h" number (u64) found (u8) hash (u32) hashed, compacted, current (i64 each)
    verdict  := "d"

`found` is 0 if the member does not have that state. An earlier release takes a negated index for a
revision, and returns it as `hashed`. It is then asked for the leader's revision at that index, and
counts only if it has the same compact revision, or is ahead of the leader.

The leader compares every `--corrupt-check-time`, and after a compaction every
`--compact-hash-check-time`. It raises the CORRUPT alarm for members whose revision, compact
revision or hash differs from a majority of the voters, or for member 0 if no majority agrees. With
`InitialCorruptCheck` a member checks itself once before it serves clients.

That alarm stops all writes. So if only read replicas differ, the leader sends them the verdict
instead, and they stop to be repaired.
"""

import logging
from collections.abc import Callable, Mapping
from dataclasses import replace
from struct import Struct

from kvstore.apply import Outcome
from kvstore.apply.alarms import CORRUPT
from kvstore.apply.command import OperationKind
from kvstore.base.errors import ProtocolError, ReplicaDiffers, RpcError
from kvstore.base.ids import LogIndex, MemberId
from kvstore.member.config import CorruptionConfig
from kvstore.member.loop.proposals import first_number
from kvstore.member.maintenance.hashing import Hasher, HashResponse, Job
from kvstore.member.member import Member
from kvstore.mvcc import HashResult
from kvstore.raft.consensus import Membership
from kvstore.transport.session import Channel
from kvstore.wire.pb import rpc_pb2

logger = logging.getLogger(__name__)

_REQUEST = Struct("<cQq")
_RESPONSE = Struct("<cQBIqqq")
_REQUEST_KIND = b"q"
_RESPONSE_KIND = b"h"
_DIFFERS = b"d"
NO_MEMBER = MemberId(0)

States = Mapping[MemberId, HashResult | None]
"""The compared members' states. None is one that is only known to differ from the leader's."""


def contradicted(membership: Membership, states: States) -> set[MemberId]:
    """Return the members that differ from a majority of the voters; `NO_MEMBER` if none agrees.

    Learners have no say, because they may have copied a wrong leader. Read replicas do not even
    put the others in doubt.
    """
    distinct = set(states.values())
    if len(distinct) <= 1:
        return set()
    for state in distinct - {None}:
        agreeing = {member for member, other in states.items() if other == state}
        if membership.has_majority(agreeing):
            return states.keys() - agreeing
    others = {states[member] for member in states.keys() - membership.read_replicas}
    return {NO_MEMBER} if len(others) > 1 else set()


class _Round:
    """A comparison in progress."""

    def __init__(
        self, members: set[MemberId], index: LogIndex | None, compared: Callable[["_Round"], None]
    ) -> None:
        self.waiting = members
        self.index = index
        """The applied index to compare at; None to compare at this member's revision."""
        self.by_revision = set(members) if index is None else set()
        """The members that are asked for a revision."""
        self.deadline = float("inf")
        self.compared = compared
        self.responses: dict[MemberId, HashResponse] = {}

    def states(self, own: MemberId) -> dict[MemberId, HashResult | None]:
        """Return the hashes that are comparable with that of `own`, which is among them."""
        mine = self.responses[own].hash
        return {
            member: response.hash
            for member, response in self.responses.items()
            if mine is not None
            and response.hash is not None
            and (member not in self.by_revision or response.hash[1:] == mine[1:])
        }


class CorruptionCheck:
    """Serves the peers' hash requests, and runs the comparisons."""

    def __init__(self, member: Member, config: CorruptionConfig) -> None:
        self._member = member
        self._config = config
        self._hasher = Hasher(member)
        self._next_number = first_number(member.incarnation)
        self._rounds: dict[int, _Round] = {}
        self._hashing_for: dict[MemberId, int] = {}
        """The latest request of each peer. Hashing for an older one is canceled."""
        now = member.clock.monotonic()
        self._due = now + config.interval_s
        self._compaction_due = now + config.compaction_interval_s
        self._compared_compaction = 0
        self._compared_at: dict[MemberId, float] = {}
        member.register(receivers={Channel.HASH: self._receive})

    def compared_at(self) -> dict[MemberId, float]:
        """Return when this process last compared each member with another; Unix time, or 0."""
        members = self._member.cluster.applied.members
        return {member: self._compared_at.get(member, 0.0) for member in sorted(members)}

    def tick(self) -> None:
        """Start the comparisons that are due, and finish those that have timed out."""
        member, config = self._member, self._config
        now = member.clock.monotonic()
        self._hasher.poll()  # a snapshot may have passed the index
        for number, running in list(self._rounds.items()):
            if member.id in running.responses:
                if now >= running.deadline:
                    self._finish(number, running)
            elif running.index is not None and not member.is_leader:
                del self._rounds[number]  # the index may never be reached
        may_start = member.is_leader and not self._rounds
        is_due = config.interval_s > 0 and now >= self._due
        if is_due:
            self._due = now + config.interval_s
        if config.compares_compactions and now >= self._compaction_due:
            self._compaction_due = now + config.compaction_interval_s
            compacted = member.keyspace.compact_revision
            if may_start and compacted > self._compared_compaction:
                self._compared_compaction, is_due = compacted, True
        if may_start and is_due:
            # No follower has applied a later entry, and it learns of one only after the request.
            consensus = member.consensus
            self._compare(consensus.membership.members, consensus.last_index, self._verify)

    def check_itself(self, done: Callable[[bool], None]) -> None:
        """Compare this member's hash with its peers', and call `done` with whether it may serve.

        It may if a majority agrees with it, or if no peer differs. Peers that time out, or cannot
        hash the revision, are ignored.
        """
        member = self._member

        def compared(finished: _Round) -> None:
            # A read replica must be as sure of itself as any member.
            membership = replace(member.consensus.membership, read_replicas=frozenset())
            suspects = contradicted(membership, finished.states(member.id))
            done(suspects.isdisjoint({member.id, NO_MEMBER}))

        membership = member.consensus.membership
        self._compare(membership.members - membership.read_replicas, None, compared)

    # --- comparing

    def _compare(
        self,
        members: frozenset[MemberId],
        index: LogIndex | None,
        compared: Callable[[_Round], None],
    ) -> None:
        member = self._member
        linked = sorted(filter(member.links.is_linked, members - {member.id}))
        number = self._next_number
        self._next_number += 1
        started = member.clock.monotonic()
        running = self._rounds[number] = _Round({member.id, *linked}, index, compared)

        def hashed(response: HashResponse) -> None:
            # Ask for a revision only now, so that the peers have had time to apply it. Their
            # hashing may take as long as it took here.
            now = member.clock.monotonic()
            running.deadline = now + 2 * (now - started) + member.config.request_timeout_s
            for other in sorted(running.by_revision - {member.id}):
                self._ask(other, number, response.current)
            self._on_response(number, member.id, response)

        job = Job(hashed, is_wanted=lambda: number in self._rounds)
        if index is None:
            self._hasher.at_revision(0, job)
            return
        for other in linked:
            self._ask(other, number, -index)
        member.links.flush()  # before later entries, whose channel has priority
        self._hasher.at_index(index, job)

    def _ask(self, other: MemberId, number: int, state: int) -> None:
        self._member.links.send(other, Channel.HASH, _REQUEST.pack(_REQUEST_KIND, number, state))

    def _on_response(self, number: int, sender: MemberId, response: HashResponse) -> None:
        running = self._rounds.get(number)
        if running is None or sender not in running.waiting:
            return
        if response.hash is not None and response.hash.hash_revision < 0:  # an earlier release
            if sender not in running.by_revision and (
                own := running.responses.get(self._member.id)
            ):
                self._ask(sender, number, own.current)
            running.by_revision.add(sender)
            return
        running.waiting.discard(sender)
        running.responses[sender] = response
        if not running.waiting or self._is_decided(running):
            self._finish(number, running)

    def _is_decided(self, running: _Round) -> bool:
        """Whether a difference has shown, and only read replicas have yet to respond."""
        me, membership = self._member.id, self._member.consensus.membership
        return (
            me in running.responses
            and running.waiting <= membership.read_replicas
            and bool(contradicted(membership, running.states(me)))
        )

    def _finish(self, number: int, finished: _Round) -> None:
        del self._rounds[number]
        finished.compared(finished)

    def _verify(self, finished: _Round) -> None:
        """Judge the responses, once a quorum has confirmed this leader."""
        member = self._member

        def confirmed(error: RpcError | None) -> None:
            if error is not None or not member.is_leader:
                return
            keyspace, states = member.keyspace, finished.states(member.id)
            for other in finished.by_revision & finished.responses.keys():
                response = finished.responses[other]
                # Leadership was confirmed after the responses, so no member can be ahead.
                if (
                    response.current > keyspace.revision
                    or response.compacted > keyspace.compact_revision
                ):
                    states[other] = None
            self._judge(states if len(states) > 1 else {})

        member.read(confirmed)

    def _judge(self, states: States) -> None:
        membership = self._member.consensus.membership
        now = self._member.clock.unix()
        self._compared_at = self.compared_at() | dict.fromkeys(states, now)
        suspects = contradicted(membership, states)
        if not suspects:
            skipped = [f"{other:x}" for other in sorted(membership.members - states.keys())]
            fields = {"members": len(states), "not-compared": skipped}
            logger.info("finished corruption check", extra=fields)
            return
        shown = {f"{other:x}": _described(state) for other, state in sorted(states.items())}
        if NO_MEMBER in suspects:
            logger.error(
                "the members' data differ, and no majority agrees: it is unknown which is corrupt",
                extra={"states": shown},
            )
        else:
            corrupt = ",".join(f"{other:x}" for other in sorted(suspects))
            logger.error("the members' data differ", extra={"corrupt": corrupt, "states": shown})
        for other in sorted(suspects):
            if suspects <= membership.read_replicas:
                self._member.links.send(other, Channel.HASH, _DIFFERS)
            else:
                self._raise_alarm(other)

    def _raise_alarm(self, corrupt: MemberId) -> None:
        if (corrupt, CORRUPT) in self._member.keyspace.tables.alarms.raised(CORRUPT):
            return
        request = rpc_pb2.AlarmRequest(
            action=rpc_pb2.AlarmRequest.ACTIVATE, memberID=corrupt, alarm=rpc_pb2.CORRUPT
        )

        def done(outcome: Outcome) -> None:
            if isinstance(outcome, RpcError):
                logger.error("the alarm was not raised", extra={"why": outcome.message})

        self._member.propose(OperationKind.ALARM, request.SerializeToString(), done)

    # --- peer messages

    def _receive(self, sender: MemberId, message: bytes) -> None:
        if message[:1] == _REQUEST_KIND and len(message) == _REQUEST.size:
            _, number, state = _REQUEST.unpack(message)
            self._serve(sender, number, state)
        elif message[:1] == _RESPONSE_KIND and len(message) == _RESPONSE.size:
            _, number, is_found, crc, hashed, compacted, current = _RESPONSE.unpack(message)
            result = HashResult(crc, compacted, hashed) if is_found else None
            self._on_response(number, sender, HashResponse(result, current, compacted))
        elif message == _DIFFERS:
            self._on_verdict(sender)
        else:
            raise ProtocolError("unknown message on the hash channel")

    def _on_verdict(self, sender: MemberId) -> None:
        member = self._member
        # A voter must not give up its log. The next comparison raises the alarm for it.
        if sender == member.consensus.leader and member.cluster.is_read_replica:
            member.stop(ReplicaDiffers("this read replica's data differs from that of the voters"))

    def _serve(self, sender: MemberId, number: int, state: int) -> None:
        self._hashing_for[sender] = number

        def hashed(response: HashResponse) -> None:
            del self._hashing_for[sender]
            result = response.hash
            message = _RESPONSE.pack(
                _RESPONSE_KIND,
                number,
                result is not None,
                0 if result is None else result.crc,
                state if result is None else result.hash_revision,
                response.compacted,
                response.current,
            )
            self._member.links.send(sender, Channel.HASH, message)

        job = Job(hashed, is_wanted=lambda: self._hashing_for.get(sender) == number)
        if state < 0:
            self._hasher.at_index(LogIndex(-state), job)
        else:
            self._hasher.at_revision(state, job)


def _described(state: HashResult | None) -> str:
    if state is None:
        return "ahead of the leader"
    return f"revision {state.hash_revision}, compacted {state.compact_revision}, hash {state.crc}"
