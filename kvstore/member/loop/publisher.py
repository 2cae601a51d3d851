"""Decides how often watchers are told of changes."""

from collections.abc import Callable, Iterable
from typing import Final

from kvstore.base.clock import Clock
from kvstore.member.ports import Scheduler
from kvstore.mvcc import Changes

_LONG_TELLING_S: Final = 0.0005
_PAUSE: Final = 5
"""The pause after telling watchers is this many times as long as the telling."""
_PAUSE_MAX_S: Final = 0.02


class Publishing:
    """Tells the watch hub of changes.

    If telling all watchers takes long, a pause follows, and then they hear of several entries at
    once. So watchers take only a part of the loop's time. Changes that are applied during the pause
    are buffered here; it lasts 20 ms at most.
    """

    def __init__(self, *, clock: Clock, scheduler: Scheduler, apply: Callable[[], None]) -> None:
        """`apply` applies entries that were put off; it is called before a flush."""
        self._clock = clock
        self._scheduler = scheduler
        self._apply = apply
        self._is_pausing = False
        self._buffered: list[Changes] = []
        self.publish: Callable[[Iterable[Changes]], None] | None = None
        self.is_watched: Callable[[], bool] = lambda: False

    @property
    def is_due(self) -> bool:
        """Whether to apply and tell at once: somebody watches, and no pause is under way."""
        return self.is_watched() and not self._is_pausing

    def tell(self, changes: Iterable[Changes]) -> None:
        """Tell watchers of `changes`: now, or at the end of the pause."""
        if self._is_pausing:
            self._buffered.extend(changes)
        else:
            self._publish(changes)

    def flush(self) -> None:
        """Bring the hub up to the newest revision, even during a pause."""
        self._apply()
        if self._buffered:
            buffered, self._buffered = self._buffered, []
            self._publish(buffered)

    def _publish(self, changes: Iterable[Changes]) -> None:
        if self.publish is None:
            return
        started = self._clock.monotonic()
        self.publish(changes)
        took_s = self._clock.monotonic() - started
        if took_s > _LONG_TELLING_S and not self._is_pausing:
            self._is_pausing = True
            self._scheduler.later(min(_PAUSE * took_s, _PAUSE_MAX_S), self._end_pause)

    def _end_pause(self) -> None:
        self._apply()  # into the buffer, so that the order of revisions holds
        self._is_pausing = False
        self.flush()
