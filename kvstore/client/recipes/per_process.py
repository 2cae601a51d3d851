"""State that a forked child must not share with its parent."""

import os
from collections.abc import Callable
from typing import Generic, TypeVar

State = TypeVar("State")


class PerProcess(Generic[State]):
    """One result of `create` for each process. The parent's may hold locks that never open."""

    def __init__(self, create: Callable[[], State]) -> None:
        self._create = create
        self._states: dict[int, State] = {}

    def get(self) -> State:
        """Return this process's state. It is thread-safe."""
        pid = os.getpid()
        if pid not in self._states:
            self._states.setdefault(pid, self._create())
        return self._states[pid]
