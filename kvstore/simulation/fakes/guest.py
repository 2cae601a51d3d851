"""Lets a thread that is already running take part in a simulation, and leave it between steps."""

import contextlib
import contextvars
import threading
from collections.abc import Callable, Iterator
from typing import NoReturn

from kvstore.simulation.fakes.threads import (
    MAIN_THREAD,
    Killed,
    SimThread,
    ThreadLoop,
    entered,
    here,
)

_HANDOVER_S = 0.2


class Guest(SimThread):
    """A simulated thread whose real one belongs to someone else. It keeps its turn while away."""

    def __init__(
        self, loop: ThreadLoop, real: threading.Thread, ended: Callable[[SimThread], object]
    ) -> None:
        context = contextvars.copy_context()
        super().__init__(loop, _nothing, name=MAIN_THREAD, context=context, ended=ended)
        self.real = self.handle = real
        self.is_away = True
        self.is_guest = True

    def arrive(self) -> None:
        """Wait for the first turn."""
        self._go.acquire()

    def leave(self) -> None:
        """Give up the turn for good."""
        self.is_done = True
        if not self._is_abandoned:
            self._back.release()

    @contextlib.contextmanager
    def present(self) -> Iterator[None]:
        """Be a thread of the simulated process during the block."""
        active = threading._active  # type: ignore[attr-defined]  # noqa: SLF001  # for current_thread()
        with contextlib.ExitStack() as undo:
            undo.callback(active.pop, self.number)
            active[self.number] = self.handle
            for variable, value in self.context.items():
                undo.callback(variable.reset, variable.set(value))
            undo.enter_context(entered(self.loop))
            undo.callback(setattr, self, "is_away", True)  # noqa: FBT003
            here.thread, self.is_away = self, False
            yield

    @contextlib.contextmanager
    def away(self) -> Iterator[None]:
        """Within `present`, use the real world during the block."""
        self.is_away = True
        try:
            with entered(None):
                yield
        finally:
            self.is_away = False

    def _hand_back(self) -> None:
        try:
            super()._hand_back()
        except BaseException as error:  # such as Ctrl-C, while another thread has the turn
            self.loop.failed(error)
            # If it has been resumed, it may or may not have taken the turn already.
            self._go.acquire(timeout=-1 if self._is_parked else _HANDOVER_S)
            raise Killed from error

    def _die(self) -> NoReturn:
        raise Killed


def _nothing() -> None:
    """Do nothing: a guest runs its own code."""
