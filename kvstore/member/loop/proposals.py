"""Tracks this member's write requests from their arrival to their response.

A request is first queued, then packed into a batch, and gets its response when this member applies
that batch. A batch is sent at most once. Its requests return to the front of the queue only when it
can never be applied: the leader has refused it, or the log has passed it by. The latter shows for a
*bound* batch, which a leader appends only in the term that it names, and never after a later batch
of this member. If the outcome of a batch cannot be learned, its requests fail with
`OutcomeUnknown`.
"""

from collections import deque
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple, Protocol

from kvstore.apply import Outcome, joined
from kvstore.apply.command import (
    BATCH_OVERHEAD_BYTES,
    OPERATION_OVERHEAD_BYTES,
    BatchId,
    encode_batch,
    stored_kind,
)
from kvstore.base.errors import (
    NotLeader,
    OutcomeUnknown,
    ProposalLeaderLost,
    ProposalTimedOut,
    RpcError,
    TooManyRequests,
)
from kvstore.base.ids import MemberId, Term
from kvstore.base.limits import Limits
from kvstore.member.failures import fail_request
from kvstore.member.loop.forwarding import ANY_TERM

_new: Final = tuple.__new__
"""Builds a named tuple faster than calling its class."""

Done = Callable[[Outcome], None]
DoneEach = Callable[[int, Sequence[Outcome]], None]
"""Called with the position of the first completed request, and the outcomes from there on.

If it raises an unexpected exception, it is called again with the resulting error.
"""
Payer = Callable[[int, list[float]], None]
"""Called with the position of a request, and the time that apply took for each from there on."""


class BatchObserver(Protocol):
    """Follows this member's batches, for tracing."""

    def sent(self, sequence: int) -> None: ...

    def responding(self, sequence: int | None) -> None:
        """The responses until the next call belong to this batch, or to none."""
        ...


class _Requests:
    """Requests of one kind that arrived together. They may be split across batches."""

    __slots__ = (
        "addresses", "bytes", "deadline", "done", "first", "kind", "leader_only", "payer",
        "payloads",
    )  # fmt: skip

    def __init__(  # noqa: PLR0913, PLR0917
        self,
        kind: int,
        payloads: list[bytes],
        done: DoneEach,
        first: int,
        deadline: float,
        leader_only: bool,  # noqa: FBT001
        addresses: list[str] | None,
        payer: Payer | None,
    ) -> None:
        """`first` is the position of `payloads[0]` among the requests that share `done`."""
        self.kind = kind
        self.payloads = payloads
        self.done = done
        self.payer = payer
        self.first = first
        self.deadline = deadline
        self.leader_only = leader_only
        self.addresses = addresses
        """The client's address for each of the requests that share `done`."""
        self.bytes = sum(map(len, payloads))

    def respond(self, outcomes: Sequence[Outcome]) -> None:
        """Pass the outcomes to the callback."""
        try:
            self.done(self.first, outcomes)
        except Exception as cause:  # does not affect the log or the keyspace
            fail_request(self._fail, cause)

    def fail(self, error: RpcError) -> None:
        """Fail all requests with `error`."""
        self.respond([error] * len(self.payloads))

    def _fail(self, error: RpcError) -> None:
        self.done(self.first, [error] * len(self.payloads))

    def split(self, count: int) -> "tuple[_Requests, _Requests]":
        """Split into the first `count` requests and the rest."""
        first, payloads = self.first, self.payloads
        return self._part(payloads[:count], first), self._part(payloads[count:], first + count)

    def _part(self, payloads: list[bytes], first: int) -> "_Requests":
        return _Requests(
            self.kind,
            payloads,
            self.done,
            first,
            self.deadline,
            self.leader_only,
            self.addresses,
            self.payer,
        )


def first_number(incarnation: int) -> int:
    """Return the first sequence number for the requests that a member sends to its peers.

    It differs between incarnations, because responses to the previous process may still arrive.
    """
    return incarnation >> 8


class _Batch(NamedTuple):
    requests: list[_Requests]
    sent_to: MemberId
    term: Term


class Proposals:
    """The queued requests and in-flight batches of this member."""

    def __init__(self, member: MemberId, incarnation: int, limits: Limits) -> None:
        self._member = member
        self._incarnation = incarnation
        self._limits = limits
        self._waiting: deque[_Requests] = deque()
        self.waiting_bytes = 0
        self.sequence = first_number(incarnation)
        """The sequence number of the most recent batch."""
        self._sent: dict[int, _Batch] = {}
        """In the order of their sequences, and so of their terms."""
        self._applied_sequence = 0
        self.observer: BatchObserver | None = None
        self.failed = 0
        """The number of requests that timed out or ended with an unknown outcome."""

    @property
    def outstanding(self) -> int:
        """The number of requests that have no response yet."""
        waiting = sum(len(request.payloads) for request in self._waiting)
        return waiting + sum(
            len(request.payloads) for batch in self._sent.values() for request in batch.requests
        )

    @property
    def has_waiting(self) -> bool:
        """Whether any requests are queued."""
        return bool(self._waiting)

    @property
    def pending(self) -> int:
        """The number of batches in flight."""
        return len(self._sent)

    def add(  # noqa: PLR0913
        self,
        kind: int,
        payloads: list[bytes],
        done: DoneEach,
        *,
        deadline: float,
        leader_only: bool = False,
        addresses: list[str] | None = None,
        payer: Payer | None = None,
    ) -> None:
        """Queue requests. `done` gets one outcome for each, by `deadline` at the latest.

        Raises:
            TooManyRequests: the queue is over its size limit.
        """
        if self.waiting_bytes > self._limits.forwarded_bytes_max:
            raise TooManyRequests
        requests = _Requests(kind, payloads, done, 0, deadline, leader_only, addresses, payer)
        self._waiting.append(requests)
        self.waiting_bytes += requests.bytes

    def take_batch(
        self, sent_to: MemberId, *, capacity: int, term: Term = ANY_TERM
    ) -> bytes | None:
        """Pack queued requests into a batch for `sent_to`: as many as fit, but at least one."""
        waiting = self._waiting
        if not waiting:
            return None
        capacity -= BATCH_OVERHEAD_BYTES
        operations_left = self._limits.entry_operations_max
        taken: list[_Requests] = []
        while waiting and operations_left > 0:
            requests = waiting[0]
            fitting = _fitting(requests, operations_left, capacity)
            if fitting == 0 and not taken:
                fitting = 1
            if fitting < len(requests.payloads):
                if fitting == 0:
                    break
                requests, waiting[0] = requests.split(fitting)
                capacity = 0
            else:
                waiting.popleft()
            taken.append(requests)
            operations_left -= fitting
            self.waiting_bytes -= requests.bytes
            capacity -= requests.bytes + fitting * OPERATION_OVERHEAD_BYTES
        self.sequence += 1
        self._sent[self.sequence] = _new(_Batch, (taken, sent_to, term))
        if self.observer is not None:
            self.observer.sent(self.sequence)
        batch_id = _new(BatchId, (self._member, self._incarnation, self.sequence))
        return encode_batch(batch_id, _grouped(taken), _addresses(taken))

    def take_fence(self, sent_to: MemberId, term: Term) -> bytes | None:
        """Return an empty batch, which settles those in flight in `term`; None without any."""
        if all((batch.sent_to, batch.term) != (sent_to, term) for batch in self._sent.values()):
            return None
        self.sequence += 1
        return encode_batch(BatchId(self._member, self._incarnation, self.sequence), [])

    def is_own(self, batch_id: BatchId) -> bool:
        """Whether this incarnation of this member created the batch."""
        return batch_id.origin == self._member and batch_id.incarnation == self._incarnation

    def charge(self, sequence: int, seconds: list[float]) -> None:
        """Pass on the time that the leading requests of a pending batch took to apply."""
        if sequence not in self._sent:
            return
        end = 0
        for requests in self._sent[sequence].requests:
            start, end = end, end + len(requests.payloads)
            if requests.payer is not None and (own := seconds[start:end]):
                requests.payer(requests.first, own)

    def applied(self, batch_id: BatchId, outcomes: Sequence[Sequence[Outcome]]) -> None:
        """Respond to the requests of an applied batch, if it is this member's and still pending."""
        if not self.is_own(batch_id):
            return
        self._applied_sequence = batch_id.sequence
        if batch_id.sequence not in self._sent:
            return
        if self.observer is not None:
            self.observer.responding(batch_id.sequence)
        self.respond(batch_id.sequence, joined(outcomes))
        if self.observer is not None:
            self.observer.responding(None)

    def respond(self, sequence: int, outcomes: Sequence[Outcome]) -> None:
        """Respond to the requests of this member's batch `sequence`, if it is still pending."""
        batch = self._sent.pop(sequence, None)
        if batch is None:
            return
        if len(batch.requests) == 1 and len(batch.requests[0].payloads) == len(outcomes):
            batch.requests[0].respond(outcomes)
            return
        end = 0
        for requests in batch.requests:
            start, end = end, end + len(requests.payloads)
            requests.respond(outcomes[start:end])
        assert end == len(outcomes), "a batch has the wrong number of outcomes"

    def requeue_passed(self, applied_term: Term) -> bool:
        """Requeue the bound batches that the applied log has passed by; return whether any."""
        passed = []
        for sequence, batch in self._sent.items():
            if batch.term == ANY_TERM:
                continue
            if batch.term >= applied_term and sequence > self._applied_sequence:
                break
            passed.append(sequence)
        for sequence in reversed(passed):
            self.refused(sequence)
        return bool(passed)

    def refused(self, sequence: int) -> None:
        """Requeue the requests of a batch that will never be applied."""
        batch = self._sent.pop(sequence, None)
        if batch is None:
            return
        for requests in reversed(batch.requests):
            if requests.leader_only:  # even if this member leads again: another may have between
                requests.fail(NotLeader())
            else:
                self._waiting.appendleft(requests)
                self.waiting_bytes += requests.bytes

    def reject(self, sequence: int, error: RpcError) -> None:
        """Fail the requests of a batch that was not appended with `error`."""
        batch = self._sent.pop(sequence, None)
        if batch is not None:
            for requests in batch.requests:
                requests.fail(error)

    def reject_waiting(self, selects: Callable[[int, list[bytes]], bool], error: RpcError) -> None:
        """Fail the queued requests for which `selects(kind, payloads)` is true."""
        waiting, self._waiting = self._waiting, deque()
        rejected = []
        for requests in waiting:
            if selects(requests.kind, requests.payloads):
                self.waiting_bytes -= requests.bytes
                rejected.append(requests)
            else:
                self._waiting.append(requests)
        for requests in rejected:
            requests.fail(error)

    def withdraw(self) -> None:
        """Fail the queued leader-only requests, after this member has lost leadership."""
        if not any(requests.leader_only for requests in self._waiting):
            return
        waiting, self._waiting = self._waiting, deque()
        for requests in waiting:
            if requests.leader_only:
                self.waiting_bytes -= requests.bytes
                requests.fail(NotLeader())
            else:
                self._waiting.append(requests)

    def lose(
        self,
        error: type[OutcomeUnknown],
        *,
        sent_to: MemberId | None = None,
        keeps_bound: bool = False,
    ) -> None:
        """Fail the batches sent to `sent_to` (default: all) with an unknown outcome."""
        lost = [
            sequence
            for sequence, batch in self._sent.items()
            if (sent_to is None or batch.sent_to == sent_to)
            and not (keeps_bound and batch.term != ANY_TERM)
        ]
        for sequence in lost:
            for requests in self._sent.pop(sequence).requests:
                self._fail(requests, error())

    def abandon(self, term: Term, linked: frozenset[MemberId]) -> None:
        """Fail the batches with an unknown outcome, unless their leader may be merely silent."""
        for sequence, batch in list(self._sent.items()):
            if ANY_TERM < batch.term < term or batch.sent_to not in linked:
                for requests in self._sent.pop(sequence).requests:
                    self._fail(requests, ProposalLeaderLost())

    def expire(self, now: float) -> None:
        """Fail requests that are past their deadline. Those already sent may still take effect."""
        while self._waiting and self._waiting[0].deadline <= now:
            requests = self._waiting.popleft()
            self.waiting_bytes -= requests.bytes
            self._fail(requests, ProposalTimedOut())
        late = [
            sequence for sequence, batch in self._sent.items() if batch.requests[-1].deadline <= now
        ]
        for sequence in late:
            for requests in self._sent.pop(sequence).requests:
                self._fail(requests, ProposalTimedOut())

    def _fail(self, requests: _Requests, error: RpcError) -> None:
        self.failed += len(requests.payloads)
        requests.fail(error)

    def fail_all(self, error: RpcError) -> None:
        """Fail all requests with `error`, when the member stops."""
        waiting, self._waiting = self._waiting, deque()
        sent, self._sent = self._sent, {}
        self.waiting_bytes = 0
        for batch in sent.values():
            for requests in batch.requests:
                requests.fail(error)
        for requests in waiting:
            requests.fail(error)


def _fitting(requests: _Requests, most: int, capacity: int) -> int:
    """Return how many of `requests`, up to `most`, fit into `capacity` bytes of a batch."""
    payloads = requests.payloads
    count = len(payloads)
    if count <= most and requests.bytes + count * OPERATION_OVERHEAD_BYTES <= capacity:
        return count
    payloads = payloads[:most]
    for count, payload in enumerate(payloads):
        capacity -= len(payload) + OPERATION_OVERHEAD_BYTES
        if capacity < 0:
            return count
    return len(payloads)


def _addresses(taken: list[_Requests]) -> list[str] | None:
    """Return the address of each request, or None if none has any."""
    for requests in taken:
        if requests.addresses is not None:
            break
    else:
        return None
    addresses: list[str] = []
    for requests in taken:
        count = len(requests.payloads)
        if requests.addresses is None:
            addresses += [""] * count
        else:
            addresses += requests.addresses[requests.first : requests.first + count]
    return addresses


def _grouped(requests: Sequence[_Requests]) -> list[tuple[int, list[bytes]]]:
    """Merge consecutive requests of the same kind into (kind, payloads) groups."""
    groups: list[tuple[int, list[bytes]]] = []
    last = -1
    for request in requests:
        if request.kind == last:
            groups[-1][1].extend(request.payloads)
        else:
            last = request.kind
            groups.append((last, request.payloads[:]))
    return [(stored_kind(kind, payloads), payloads) for kind, payloads in groups]
