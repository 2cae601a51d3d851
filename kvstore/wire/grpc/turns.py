"""Spreads a burst of one connection's stream messages over several iterations of the loop."""

from collections import deque
from collections.abc import Callable
from typing import Final

from kvstore.wire.meters import Meters

MESSAGES_PER_TURN: Final = 256
"""A few milliseconds of new watchers. A turn ends only between two frames."""


class StreamTurns:
    """The input that waits. The connection reads nothing meanwhile, so it is at most one read."""

    def __init__(self, meters: Meters) -> None:
        self.on_backlog: Callable[[], None] | None = None
        """Asks for a call of `take_turn` in the next iteration. Without it, nothing waits."""
        self._meters = meters
        self._backlog: deque[Callable[[], None]] = deque()
        self._turn_began = 0.0
        self.messages = 0
        """Those delivered in this turn."""

    def must_wait(self) -> bool:
        """Whether the connection has used its turn. Each read begins a new one."""
        if self._backlog:
            return True
        if self._turn_began != self._meters.received_at:
            self._turn_began, self.messages = self._meters.received_at, 0
        return self.messages >= MESSAGES_PER_TURN and self.on_backlog is not None

    def add(self, deliver: Callable[[], None]) -> None:
        """Queue input that `must_wait`."""
        assert self.on_backlog is not None
        self._backlog.append(deliver)
        if len(self._backlog) == 1:
            self.on_backlog()

    def take_turn(self) -> bool:
        """Deliver some of the backlog; return whether more is left."""
        self._meters.begin(self._meters.clock())
        self.messages = 0
        while self._backlog and self.messages < MESSAGES_PER_TURN:
            self._backlog.popleft()()
        return len(self._backlog) > 0
