"""Requests on their way through the log: collected, packed, sent once, answered from apply.

A request waits here twice: in `_waiting`, for a turn, and then in a batch, until this member
applies that batch. A batch is sent once and never again; when its fate can no longer be told, its
callers learn that the outcome is unknown. A batch that the leader refused was not in any log, so
its requests go back to the front of the queue.
"""

from collections import deque
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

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
    ProposalTimedOut,
    RpcError,
    TooManyRequests,
)
from kvstore.base.ids import MemberId
from kvstore.base.limits import Limits
from kvstore.member.guarded import fail_request

_new: Final = tuple.__new__
"""Makes a named tuple in a third of the time that calling its class takes."""

Done = Callable[[Outcome], None]
DoneEach = Callable[[int, Sequence[Outcome]], None]
"""Called with the number of the first request that is answered, and the outcomes from it on.

If it raises an unforeseen exception, it is called once more, with the error for its callers.
"""


class _Requests:
    """Requests of one kind that arrived together; they may be answered in parts."""

    __slots__ = ("bytes", "deadline", "done", "first", "kind", "leader_only", "payloads")

    def __init__(  # noqa: PLR0913, PLR0917 - the caller's arguments, and where its payloads begin
        self,
        kind: int,
        payloads: list[bytes],
        done: DoneEach,
        first: int,
        deadline: float,
        leader_only: bool,  # noqa: FBT001 - positional like the others
    ) -> None:
        """`first` is the number of the first payload, as `done` counts."""
        self.kind = kind
        self.payloads = payloads
        self.done = done
        self.first = first
        self.deadline = deadline
        self.leader_only = leader_only
        self.bytes = sum(map(len, payloads))

    def respond(self, outcomes: Sequence[Outcome]) -> None:
        """Answer each with its outcome."""
        try:
            self.done(self.first, outcomes)
        except Exception as cause:  # the log and the keyspace have no part in it
            fail_request(self._fail, cause)

    def fail(self, error: RpcError) -> None:
        """Answer each with `error`."""
        self.respond([error] * len(self.payloads))

    def _fail(self, error: RpcError) -> None:
        self.done(self.first, [error] * len(self.payloads))

    def split(self, count: int) -> "tuple[_Requests, _Requests]":
        """Return the first `count` of them, and the others."""
        first, payloads = self.first, self.payloads
        return self._part(payloads[:count], first), self._part(payloads[count:], first + count)

    def _part(self, payloads: list[bytes], first: int) -> "_Requests":
        return _Requests(self.kind, payloads, self.done, first, self.deadline, self.leader_only)


def first_number(incarnation: int) -> int:
    """Return where a member begins to number what it asks of others.

    Each life of its process begins elsewhere: answers to the former one may still come.
    """
    return incarnation >> 8


class _Batch(NamedTuple):
    requests: list[_Requests]
    sent_to: MemberId


class Proposals:
    """This member's own requests, from arrival to answer."""

    def __init__(self, member: MemberId, incarnation: int, limits: Limits) -> None:
        self._member = member
        self._incarnation = incarnation
        self._limits = limits
        self._waiting: deque[_Requests] = deque()
        self.waiting_bytes = 0
        self.sequence = first_number(incarnation)
        """The number of the batch that was taken last."""
        self._sent: dict[int, _Batch] = {}
        self.failed = 0
        """Requests that ended without a known outcome, or that no leader took in time."""

    @property
    def unanswered(self) -> int:
        """Number of requests that are not answered yet."""
        waiting = sum(len(one.payloads) for one in self._waiting)
        return waiting + sum(
            len(one.payloads) for batch in self._sent.values() for one in batch.requests
        )

    @property
    def has_waiting(self) -> bool:
        """Whether requests wait for a batch."""
        return bool(self._waiting)

    @property
    def pending(self) -> int:
        """Number of batches that were sent and are not answered yet."""
        return len(self._sent)

    def add(
        self,
        kind: int,
        payloads: list[bytes],
        done: DoneEach,
        *,
        deadline: float,
        leader_only: bool = False,
    ) -> None:
        """Take requests; `done` is called once for each, at `deadline` at the latest.

        Raises:
            TooManyRequests: more bytes wait than the limit allows.
        """
        if self.waiting_bytes > self._limits.forwarded_bytes_max:
            raise TooManyRequests
        requests = _Requests(kind, payloads, done, 0, deadline, leader_only)
        self._waiting.append(requests)
        self.waiting_bytes += requests.bytes

    def take_batch(self, sent_to: MemberId, *, capacity: int) -> bytes | None:
        """Pack waiting requests into a batch for `sent_to`, at least one, as far as they fit."""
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
        self._sent[self.sequence] = _new(_Batch, (taken, sent_to))
        batch_id = _new(BatchId, (self._member, self._incarnation, self.sequence))
        return encode_batch(batch_id, _grouped(taken))

    def is_own(self, batch_id: BatchId) -> bool:
        """Whether this member collected the batch, and has not restarted since."""
        return batch_id.origin == self._member and batch_id.incarnation == self._incarnation

    def applied(self, batch_id: BatchId, outcomes: Sequence[Sequence[Outcome]]) -> None:
        """Answer the callers of a batch, if it is ours and they still wait."""
        if self.is_own(batch_id) and batch_id.sequence in self._sent:
            self.respond(batch_id.sequence, joined(outcomes))

    def respond(self, sequence: int, outcomes: Sequence[Outcome]) -> None:
        """Answer the callers of this member's own batch, if they still wait."""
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
        assert end == len(outcomes), "a batch was answered with another number of outcomes"

    def refused(self, sequence: int) -> None:
        """Send the requests of a refused batch in a new one: no log has the refused one."""
        batch = self._sent.pop(sequence, None)
        if batch is not None:
            self._waiting.extendleft(reversed(batch.requests))
            self.waiting_bytes += sum([requests.bytes for requests in batch.requests])

    def reject(self, sequence: int, error: RpcError) -> None:
        """Refuse the requests of a batch with `error`: it was not appended."""
        batch = self._sent.pop(sequence, None)
        if batch is not None:
            for requests in batch.requests:
                requests.fail(error)

    def reject_waiting(self, selects: Callable[[int, list[bytes]], bool], error: RpcError) -> None:
        """Refuse the waiting requests that `selects` picks by their kind and payloads."""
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
        """Refuse waiting requests that only a leader may make: this member no longer leads."""
        if not any(requests.leader_only for requests in self._waiting):
            return
        waiting, self._waiting = self._waiting, deque()
        for requests in waiting:
            if requests.leader_only:
                self.waiting_bytes -= requests.bytes
                requests.fail(NotLeader())
            else:
                self._waiting.append(requests)

    def lose(self, error: type[OutcomeUnknown], *, sent_to: MemberId | None = None) -> None:
        """Give up the batches sent to `sent_to` (default: all): their outcome is unknown now."""
        lost = [
            sequence
            for sequence, batch in self._sent.items()
            if sent_to is None or batch.sent_to == sent_to
        ]
        for sequence in lost:
            for requests in self._sent.pop(sequence).requests:
                self._fail(requests, error())

    def expire(self, now: float) -> None:
        """Fail requests at their deadline; those already sent may still take effect."""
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
        """Answer everything with `error`, because this member stops."""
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


def _grouped(requests: Sequence[_Requests]) -> list[tuple[int, list[bytes]]]:
    """Return the kind and payloads of each run of `requests` of one kind."""
    groups: list[tuple[int, list[bytes]]] = []
    last = -1
    for one in requests:
        if one.kind == last:
            groups[-1][1].extend(one.payloads)
        else:
            last = one.kind
            groups.append((last, one.payloads[:]))
    return [(stored_kind(kind, payloads), payloads) for kind, payloads in groups]
