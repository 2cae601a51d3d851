"""A world that runs one step at a time, for a caller that decides on each step as it goes.

The run has a thread of its own, which takes turns with the caller's. So the caller stays outside
of the simulation, with real clocks and files.
"""

import asyncio
import threading
from collections.abc import Callable
from dataclasses import dataclass
from queue import SimpleQueue
from typing import Any

from kvstore.simulation.faults import Plan
from kvstore.simulation.workers import Worker
from kvstore.simulation.world import Run, World, simulate


@dataclass(frozen=True, slots=True)
class _Step:
    function: Callable[[], Any]
    in_worker: bool


class Ended(Exception):
    """The run has failed, so a step has no result."""


class SteppedWorld:
    """One run. Its first worker lives throughout, and takes the steps that can suffer faults."""

    world: World
    worker: Worker[None]

    def __init__(self, plan: Plan, *, members: int, time_limit: float) -> None:
        self.run: Run | None = None
        """What happened, once it has ended."""
        self._steps: SimpleQueue[_Step | None] = SimpleQueue()
        self._results: SimpleQueue[Any] = SimpleQueue()
        self._crash: BaseException | None = None

        def main() -> None:
            try:
                self.run = simulate(self._serve, plan, members=members, time_limit=time_limit)
            except BaseException as error:  # raised in the caller's thread
                self._crash = error
            self._results.put(Ended)

        self._thread = threading.Thread(target=main, name="kvstore-simulation", daemon=True)
        self._thread.start()
        self._result()

    @property
    def is_running(self) -> bool:
        return self.run is None and self._crash is None

    def step(self, function: Callable[[], Any], *, in_worker: bool) -> Any:
        """Return the result of an async or plain function, run by the worker or by the test.

        Raises:
            Ended: the run has failed; see `run`.
        """
        if not self.is_running:
            raise Ended
        self._steps.put(_Step(function, in_worker))
        return self._result()

    def close(self) -> None:
        """End the run, unless it has ended."""
        self._steps.put(None)
        self._thread.join()

    def _result(self) -> Any:
        try:
            result = self._results.get()
        except BaseException as error:  # such as Ctrl-C; the simulation must not outlive it
            if hasattr(self, "world"):
                self.world.loop.failed(error)
            self.close()
            raise
        if result is Ended:
            self._thread.join()
            raise self._crash or Ended
        return result

    async def _serve(self, world: World) -> None:
        requests: asyncio.Queue[Callable[[], Any]] = asyncio.Queue()
        responses: asyncio.Queue[Any] = asyncio.Queue()

        async def work() -> None:
            while True:
                responses.put_nowait(await world.loop.call(await requests.get()))

        self.world, self.worker = world, world.start(work())
        self._results.put(None)
        while (step := self._next_step()) is not None:
            if step.in_worker:
                requests.put_nowait(step.function)
                result = await responses.get()
            else:
                result = await world.loop.call(step.function)
            self._results.put(result)

    def _next_step(self) -> _Step | None:
        self.world.loop.is_between_steps = True
        try:
            return self._steps.get()
        finally:
            self.world.loop.is_between_steps = False
