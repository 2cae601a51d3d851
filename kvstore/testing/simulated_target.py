"""What a consistency test needs from a simulation. `kvstore.simulation` implements it."""

from abc import ABC, abstractmethod
from contextlib import AbstractContextManager

from kvstore.testing.cluster import Cluster


class Simulation(ABC):
    """The world of one example. Its time stands still while the test is not inside."""

    cluster: Cluster
    has_ended: bool

    @abstractmethod
    def inside(self) -> AbstractContextManager[None]:
        """Run the block in the simulation. If that fails meanwhile, raise its error."""

    @abstractmethod
    def outside(self) -> AbstractContextManager[None]:
        """Within `inside`, run the block in the real world."""

    @abstractmethod
    def close(self) -> None:
        """End the simulation, unless it has ended."""


class SimulatedTarget(ABC):
    """A target that gives each example a new simulation."""

    size: int

    @abstractmethod
    def start(self, seed: int) -> Simulation:
        """Return a simulation in which the members have elected a leader."""
