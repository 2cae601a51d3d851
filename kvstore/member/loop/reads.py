"""Linearizable reads: all that wait share one ReadIndex round.

A read that arrives while a round is under way waits for the next one: the confirmation under way
may be older than a write that was acknowledged before the read began (Raft thesis §6.4).
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from kvstore.base.errors import ApplyTooSlow, ReadTimedOut, RpcError
from kvstore.base.ids import LogIndex
from kvstore.member.guarded import fail_request
from kvstore.member.ports import PeerLinks, Scheduler
from kvstore.raft.consensus import ReadIndexCallback

Read = Callable[[RpcError | None], None]
"""Called with None when the keyspace may be read, or with the error that prevents it.

If it raises an unforeseen exception, it is called once more, with the error for its caller.
"""


_RESPONSES_PER_FLUSH: Final = 64
"""After so many answers their clients go on, while this member answers the others."""


class _PendingRead:
    __slots__ = ("deadline", "read")

    def __init__(self, read: Read, deadline: float) -> None:
        self.read = read
        self.deadline = deadline


class _ConfirmedRound:
    __slots__ = ("at", "reads")

    def __init__(self, at: LogIndex, reads: list[_PendingRead]) -> None:
        self.at = at
        self.reads = reads


class Reads:
    """The reads of one member, until they may look at the keyspace."""

    def __init__(  # noqa: PLR0913 - each is one of its collaborators
        self,
        read_index: Callable[[ReadIndexCallback], None],
        applied_index: Callable[[], LogIndex],
        *,
        links: PeerLinks,
        scheduler: Scheduler,
        schedule_turn: Callable[[], None],
        flush_responses: Callable[[], None],
        round_confirmed: Callable[[], None] | None,
    ) -> None:
        self._read_index = read_index
        self._applied_index = applied_index
        self._links = links
        self._scheduler = scheduler
        self._schedule_iteration = schedule_turn
        self._flush_responses = flush_responses
        self._round_confirmed = round_confirmed
        self._is_due = False
        self._joining: list[_PendingRead] = []
        self.newest: Read | None = None
        """The read that joined last, as long as others may still share it."""
        self.round: list[_PendingRead] | None = None
        """The reads of the round that is under way."""
        self._confirmed: list[_ConfirmedRound] = []
        self.failed = 0
        """Reads that no round confirmed in time."""

    @property
    def has_queued(self) -> bool:
        """Whether reads wait for the next round."""
        return bool(self._joining)

    @property
    def is_serving(self) -> bool:
        """Whether reads wait for an index to be applied."""
        return bool(self._confirmed)

    def join(self, read: Read, *, deadline: float) -> None:
        """Let `read` take part in the next round, with all that come in this loop iteration."""
        self._joining.append(_PendingRead(read, deadline))
        self.newest = read
        if self.round is None and not self._is_due:
            self._is_due = True
            self._scheduler.soon(self._advance_due)

    def begin(self) -> None:
        """Begin a round if reads wait and none is under way."""
        if self._joining and self.round is None:
            joined, self._joining, self.newest = self._joining, [], None
            self.round = joined
            self._read_index(partial(self._finish_round, joined))

    def advance(self) -> None:
        """Begin a round and serve reads without a turn, which would cost several times as much."""
        if self._joining:
            self.begin()
            self._links.flush()  # the others work while this member answers
        if self._confirmed:
            self.serve()
            if self._confirmed:
                self._schedule_iteration()  # which applies what they wait for

    def serve(self) -> None:
        """Call the reads whose round is confirmed and whose index is applied."""
        if not self._confirmed:
            return
        applied = self._applied_index()
        while self._confirmed and self._confirmed[0].at <= applied:
            for before, waiting in enumerate(self._confirmed.pop(0).reads):
                try:
                    waiting.read(None)
                except Exception as cause:  # any error ends this read only
                    fail_request(waiting.read, cause)
                if (before + 1) % _RESPONSES_PER_FLUSH == 0:
                    self._flush_responses()

    def expire(self, now: float) -> None:
        """Fail reads at their deadline."""
        self.newest = None  # reads that come from now on have a later deadline
        before = len(self._joining)
        self._joining = _expire(self._joining, now, ReadTimedOut)
        self.failed += before - len(self._joining)
        if self.round is not None and all(read.deadline <= now for read in self.round):
            # Its answer may never come; a later one is ignored, and a new round may begin.
            expired, self.round = self.round, None
            _expire(expired, now, ReadTimedOut)
            self.failed += len(expired)
        self._confirmed = [
            _ConfirmedRound(confirmed.at, alive)
            for confirmed in self._confirmed
            if (alive := _expire(confirmed.reads, now, ApplyTooSlow))
        ]

    def fail_all(self, error: RpcError) -> None:
        """Answer everything with `error`, because this member stops."""
        waiting = [*self._joining, *(self.round or [])]
        for confirmed in self._confirmed:
            waiting += confirmed.reads
        self._joining, self.round, self._confirmed = [], None, []
        self.newest = None
        for read in waiting:
            _fail(read.read, error)

    def _advance_due(self) -> None:
        self._is_due = False
        self.advance()

    def _finish_round(self, joined: list[_PendingRead], result: LogIndex | RpcError) -> None:
        if self.round is not joined:
            return
        self.round = None
        if isinstance(result, int):
            self._confirmed.append(_ConfirmedRound(result, joined))
            if self._round_confirmed is not None:
                self._round_confirmed()
        else:
            for waiting in joined:
                _fail(waiting.read, result)


def _fail(read: Read, error: RpcError) -> None:
    try:
        read(error)
    except Exception as cause:  # as above
        fail_request(read, cause)


def _expire(reads: list[_PendingRead], now: float, error: type[RpcError]) -> list[_PendingRead]:
    if all(waiting.deadline > now for waiting in reads):
        return reads
    for waiting in reads:
        if waiting.deadline <= now:
            _fail(waiting.read, error())
    return [waiting for waiting in reads if waiting.deadline > now]
