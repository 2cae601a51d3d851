"""Leaves a pause between two entries while a leader is busy with reads.

An entry costs each member as much as dozens of reads, however few writes it holds. So where clients
mix a few writes into many reads, fewer and larger entries leave more time for all.
docs/decisions/reads.md has the figures.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from kvstore.base.clock import Clock
from kvstore.member.ports import Scheduler

FIRST_PART_S: Final = 0.003
"""Of a pause, which begins with an entry and so includes the time of its sync."""
SECOND_PART_S: Final = 0.002
_SHARE_MIN: Final = 1 / 8
"""A pause has helped if each of its parts has brought more than this share of the writes."""
_IN_VAIN_MAX: Final = 2
"""A single pause may be in vain because the machine stalls."""
REST_S: Final = 0.2
_BUSY_READS_PER_S: Final = 32_000
"""Fewer leave the leader time for any number of entries."""
_READS_PER_WRITE_MIN: Final = 4
_WRITES_MIN: Final = 4


class Pacing:
    """Says whether the leader's next entry has to wait.

    Clients that only write gain nothing by a pause: they send their next writes together, as soon
    as they are answered, and then no others come. So after pauses that were in vain there is none
    for a while.
    """

    def __init__(
        self,
        *,
        clock: Clock,
        scheduler: Scheduler,
        waiting_bytes: Callable[[], int],
        go_on: Callable[[], None],
    ) -> None:
        """`waiting_bytes` are those of the writes for the next entry; `go_on` ends each pause."""
        self.reads = 0
        """Reads that were answered together since the last entry; services add theirs."""
        self.is_pausing = False
        self._monotonic = clock.monotonic
        self._scheduler = scheduler
        self._waiting_bytes = waiting_bytes
        self._go_on = go_on
        self._counted_since = self._rests_until = clock.monotonic()
        self._in_vain = 0
        """How many pauses in a row have not helped."""

    def note_entry(self, writes: int) -> None:
        """Note that an entry with so many writes begins; there is no need to without `reads`."""
        now = self._monotonic()
        reads, self.reads = self.reads, 0
        took_s, self._counted_since = now - self._counted_since, now
        if (
            reads >= _BUSY_READS_PER_S * took_s
            and reads >= _READS_PER_WRITE_MIN * writes
            and writes >= _WRITES_MIN
            and now >= self._rests_until
        ):
            self.is_pausing = True
            self._scheduler.later(FIRST_PART_S, self._end_first_part)

    def _end_first_part(self) -> None:
        self._scheduler.later(SECOND_PART_S, partial(self._end_pause, self._waiting_bytes()))

    def _end_pause(self, early_bytes: int) -> None:
        all_bytes = self._waiting_bytes()
        has_helped = min(early_bytes, all_bytes - early_bytes) > _SHARE_MIN * all_bytes
        self._in_vain = 0 if has_helped else self._in_vain + 1
        if self._in_vain >= _IN_VAIN_MAX:
            self._rests_until = self._monotonic() + REST_S
        self.is_pausing = False
        self._go_on()
