"""The ways in which a simulated test fails."""

from kvstore.simulation.faults import Plan


class NotSimulated(Exception):
    """Code in a simulation used real I/O or a real clock, so its runs could differ."""


class TimeLimitExceeded(AssertionError):
    """The test did not finish within its limit of virtual time."""


class SimulationFailed(AssertionError):
    """A simulated test failed. The message has the faults, the timeline and how to replay it."""

    def __init__(self, message: str, plan: Plan | None = None) -> None:
        super().__init__(message)
        self.plan = plan
        """The shrunk plan with which the test fails."""
