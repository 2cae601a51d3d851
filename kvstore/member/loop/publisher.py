"""Limits the share of the loop's time that watch fan-out takes."""

from collections.abc import Callable, Iterable
from typing import Final

from kvstore.base.clock import Clock
from kvstore.member.interfaces import Scheduler
from kvstore.mvcc import Changes

_SLOW_FAN_OUT_S: Final = 0.0005
_PAUSE_FACTOR: Final = 5
"""The pause after a slow fan-out, as a multiple of its duration."""
_PAUSE_MAX_S: Final = 0.02


class Publisher:
    """Passes applied changes to the watch hub.

    A slow fan-out is followed by a pause of at most 20 ms. Changes applied during the pause are
    buffered, and then published together.
    """

    def __init__(
        self,
        *,
        clock: Clock,
        scheduler: Scheduler,
        apply_deferred: Callable[[], None],
        publish: Callable[[Iterable[Changes]], None],
        has_watchers: Callable[[], bool],
    ) -> None:
        self._clock = clock
        self._scheduler = scheduler
        self._apply = apply_deferred
        self._is_pausing = False
        self._buffered: list[Changes] = []
        self._publish = publish
        self._has_watchers = has_watchers

    @property
    def is_due(self) -> bool:
        """Whether changes should be published immediately: there are watchers, and no pause."""
        return self._has_watchers() and not self._is_pausing

    def publish(self, changes: Iterable[Changes]) -> None:
        """Publish `changes` now, or at the end of the pause."""
        if self._is_pausing:
            self._buffered.extend(changes)
        else:
            self._fan_out(changes)

    def flush(self) -> None:
        """Bring the hub up to the latest committed revision, even during a pause."""
        self._apply()
        if self._buffered:
            buffered, self._buffered = self._buffered, []
            self._fan_out(buffered)

    def _fan_out(self, changes: Iterable[Changes]) -> None:
        started = self._clock.monotonic()
        self._publish(changes)
        took_s = self._clock.monotonic() - started
        if took_s > _SLOW_FAN_OUT_S and not self._is_pausing:
            self._is_pausing = True
            self._scheduler.later(min(_PAUSE_FACTOR * took_s, _PAUSE_MAX_S), self._end_pause)

    def _end_pause(self) -> None:
        self._apply()  # into the buffer, which keeps revisions in order
        self._is_pausing = False
        self.flush()
