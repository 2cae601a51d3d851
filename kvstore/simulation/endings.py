"""Ends each fault in progress: when its time is up, at its cue, or when all are healed."""

from kvstore.simulation.cluster import Undo
from kvstore.simulation.fakes.simulator import Simulator
from kvstore.simulation.faults import Cue
from kvstore.simulation.triggers import Trigger


class Endings:
    """Calls each `Undo` once."""

    def __init__(self, sim: Simulator) -> None:
        self._sim = sim
        self._pending: dict[object, tuple[Undo, Cue | None]] = {}

    def __bool__(self) -> bool:
        """Whether a fault is in progress."""
        return bool(self._pending)

    def add(self, delay_s: float, undo: Undo, until: Cue | None = None) -> None:
        """Call `undo` after `delay_s` at the latest."""
        key = object()
        self._pending[key] = undo, until
        self._sim.after(delay_s, self._end, key)

    def request_arrived(self, trigger: Trigger) -> None:
        """End the faults that wait for this request."""
        for key, (_, until) in self._pending.items():
            if until is not None and trigger.begins(until):
                self._sim.after(until.delay_s, self._end, key)

    def end_all(self) -> None:
        """End all faults, oldest first."""
        while self._pending:
            self._end(next(iter(self._pending)))

    def _end(self, key: object) -> None:
        if key in self._pending:
            undo, _ = self._pending.pop(key)
            undo()
