"""Runs each example of a `ConsistencyTest` in a new world.

Hypothesis calls the rules, and keeps its state per thread. So the test's thread joins the world as
a guest for each step, and the world's event loop gets a thread of its own.
"""

import contextlib
import threading
from collections.abc import Iterator
from dataclasses import dataclass

from kvstore.simulation.fakes.guest import Guest
from kvstore.simulation.fakes.threads import Killed
from kvstore.simulation.kit_cluster import KitCluster
from kvstore.simulation.watchdog import interruptible
from kvstore.simulation.world import World, simulate
from kvstore.testing.cluster import MEMBERS_MAX
from kvstore.testing.simulated_target import SimulatedTarget, Simulation


@dataclass(frozen=True)
class SimulatedMembers(SimulatedTarget):
    """A target for `run_consistency_test` on which a failure shrinks and replays."""

    size: int = 3
    time_limit: float = 3600.0
    """The virtual seconds after which an example fails."""

    def __post_init__(self) -> None:
        """Reject a size that a `Cluster` cannot have."""
        if not 1 <= self.size <= MEMBERS_MAX:
            raise ValueError(f"a cluster has 1 to {MEMBERS_MAX} members, not {self.size}")

    def start(self, seed: int) -> Simulation:
        return _Simulation(self, seed)


class _Simulation(Simulation):
    def __init__(self, target: SimulatedMembers, seed: int) -> None:
        self.has_ended = False
        self._host = threading.current_thread()
        self._guest: Guest | None = None
        self._error: BaseException | None = None
        self._is_ready = threading.Event()
        self._thread = threading.Thread(
            target=self._simulate, args=(target, seed), name="kvstore-simulation", daemon=True
        )
        self._thread.start()
        self._is_ready.wait()
        if self._guest is None:
            self.close()
        else:
            self._guest.arrive()

    @contextlib.contextmanager
    def inside(self) -> Iterator[None]:
        assert self._guest is not None
        assert not self.has_ended
        try:
            with interruptible(), self._guest.present():
                yield
        except Killed:
            self.close()
        finally:
            if not self._guest.process.is_alive:  # the block has replaced `Killed`, or caught it
                self.close()

    def outside(self) -> contextlib.AbstractContextManager[None]:
        assert self._guest is not None
        return self._guest.away()

    def close(self) -> None:
        if self.has_ended:
            return
        self.has_ended = True
        if self._guest is not None:
            self._guest.leave()
        self._thread.join()
        if self._error is not None:
            raise self._error from self._error.__cause__

    def _simulate(self, target: SimulatedMembers, seed: int) -> None:
        try:
            run = simulate(self._test, seed, members=target.size, time_limit=target.time_limit)
            self._error = run.error
        except BaseException as error:  # raised by `close`
            self._error = error
        finally:
            self._is_ready.set()

    async def _test(self, world: World) -> None:
        has_left = world.loop.create_future()
        self.cluster = KitCluster(world)
        self._guest = Guest(world.loop, self._host, has_left.set_result)
        self._is_ready.set()
        self._guest.resume()
        await has_left
