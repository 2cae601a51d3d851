"""Batches linearizable reads into ReadIndex rounds.

A read that arrives during a round waits for the next one: the current round may have started before
a write that was acknowledged before the read arrived (Raft thesis §6.4).
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from kvstore.base.errors import ApplyTooSlow, ReadTimedOut, RpcError
from kvstore.base.ids import LogIndex
from kvstore.member.failures import fail_request
from kvstore.member.interfaces import PeerLinks, Scheduler
from kvstore.raft.consensus import ReadIndexCallback

Read = Callable[[RpcError | None], None]
"""Called with None when the keyspace may be read, or else with an error.

If it raises an unexpected exception, it is called again with the resulting error.
"""


_RESPONSES_PER_FLUSH: Final = 64
"""Flushing early lets these clients continue while the remaining reads are served."""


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
    """The linearizable reads that wait for their round, or for its index to be applied."""

    def __init__(  # noqa: PLR0913
        self,
        read_index: Callable[[ReadIndexCallback], None],
        applied_index: Callable[[], LogIndex],
        *,
        links: PeerLinks,
        scheduler: Scheduler,
        schedule_iteration: Callable[[], None],
        flush_responses: Callable[[], None],
        round_confirmed: Callable[[], None] | None,
    ) -> None:
        self._read_index = read_index
        self._applied_index = applied_index
        self._links = links
        self._scheduler = scheduler
        self._schedule_iteration = schedule_iteration
        self._flush_responses = flush_responses
        self._round_confirmed = round_confirmed
        self._is_due = False
        self._joining: list[_PendingRead] = []
        self.newest: Read | None = None
        """The most recently queued read, as long as other requests may still be merged into it."""
        self.round: list[_PendingRead] | None = None
        """The reads of the round in flight."""
        self._confirmed: list[_ConfirmedRound] = []
        self.failed = 0
        """The number of reads that timed out before their round was confirmed."""

    @property
    def has_queued(self) -> bool:
        """Whether reads wait for the next round."""
        return bool(self._joining)

    @property
    def is_serving(self) -> bool:
        """Whether confirmed reads wait for their index to be applied."""
        return bool(self._confirmed)

    def join(self, read: Read, *, deadline: float) -> None:
        """Queue `read` for the next round."""
        self._joining.append(_PendingRead(read, deadline))
        self.newest = read
        if self.round is None and not self._is_due:
            self._is_due = True
            self._scheduler.soon(self._advance_due)

    def begin(self) -> None:
        """Start a round if reads are queued and no round is in flight."""
        if self._joining and self.round is None:
            joined, self._joining, self.newest = self._joining, [], None
            self.round = joined
            self._read_index(partial(self._finish_round, joined))

    def advance(self) -> None:
        """Start a round and serve reads, without the cost of a full iteration."""
        if self._joining:
            self.begin()
            self._links.flush()  # peers confirm the round while this member responds
        if self._confirmed:
            self.serve()
            if self._confirmed:
                self._schedule_iteration()  # to apply the entries that they wait for

    def serve(self) -> None:
        """Call the reads whose round is confirmed and whose index is applied."""
        if not self._confirmed:
            return
        applied = self._applied_index()
        while self._confirmed and self._confirmed[0].at <= applied:
            for before, waiting in enumerate(self._confirmed.pop(0).reads):
                try:
                    waiting.read(None)
                except Exception as cause:  # any error fails only this read
                    fail_request(waiting.read, cause)
                if (before + 1) % _RESPONSES_PER_FLUSH == 0:
                    self._flush_responses()

    def expire(self, now: float) -> None:
        """Fail reads that are past their deadline."""
        self.newest = None  # later reads must not inherit its deadline
        before = len(self._joining)
        self._joining = _expire(self._joining, now, ReadTimedOut)
        self.failed += before - len(self._joining)
        if self.round is not None and all(read.deadline <= now for read in self.round):
            # The round may never complete. Ignore a late result, so that a new round can start.
            expired, self.round = self.round, None
            _expire(expired, now, ReadTimedOut)
            self.failed += len(expired)
        self._confirmed = [
            _ConfirmedRound(confirmed.at, alive)
            for confirmed in self._confirmed
            if (alive := _expire(confirmed.reads, now, ApplyTooSlow))
        ]

    def fail_all(self, error: RpcError) -> None:
        """Fail all reads with `error`, when the member stops."""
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
    except Exception as cause:  # any error fails only this read
        fail_request(read, cause)


def _expire(reads: list[_PendingRead], now: float, error: type[RpcError]) -> list[_PendingRead]:
    if all(waiting.deadline > now for waiting in reads):
        return reads
    for waiting in reads:
        if waiting.deadline <= now:
            _fail(waiting.read, error())
    return [waiting for waiting in reads if waiting.deadline > now]
