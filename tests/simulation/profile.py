"""A seed's parameters: sizes, speeds and fault rates, biased toward extremes."""

from dataclasses import dataclass
from random import Random


@dataclass(frozen=True, slots=True, kw_only=True)
class Profile:
    """The parameters of one seed. Rates are per virtual second, for the whole cluster."""

    voters: int
    heartbeat_s: float
    election_s: float
    tick_s: float
    iteration_s: float
    """How long a member collects messages before its next iteration."""
    delay_s: tuple[float, float]
    leftovers: float
    unordered: bool
    drift: float
    disk_s: tuple[float, float]
    real_log: bool
    checkpoint: float
    """The probability of a checkpoint after applying an entry."""
    proposals: float
    burst: int
    reads: float
    command_bytes: int
    message_bytes: int
    window_bytes: int
    compactions: float
    retained_entries: int
    faults: float
    weights: dict[str, int]
    transfers: float
    memberships: float
    crash_points: float
    """The probability of a power cut at each step of installing a snapshot."""
    vote_crashes: float
    """The probability of a power cut right after sending a vote."""
    change_crashes: float
    """The probability that a leader loses power with a membership change only its peers have."""

    @classmethod
    def draw(cls, rng: Random) -> "Profile":
        """Draw a profile."""
        heartbeat = rng.choice((0.15, 0.5, 0.5))
        unordered = rng.random() < 0.1
        return cls(
            voters=rng.choice((1, 3, 3, 3, 3, 5)),
            heartbeat_s=heartbeat,
            election_s=heartbeat * rng.choice((5, 5, 10)),
            tick_s=heartbeat * rng.choice((0.5, 1.0, 1.0, 1.0)),
            iteration_s=rng.choice((0.0002, 0.005, 0.02)),
            delay_s=rng.choice(((0.0002, 0.002), (0.001, 0.02), (0.001, heartbeat / 4))),
            leftovers=rng.choice((0.0, 0.5, 1.0)),
            unordered=unordered,
            drift=rng.choice((0.0, 0.05, 0.3)),
            disk_s=rng.choice(((0.0001, 0.002), (0.001, 0.03))),
            real_log=rng.random() < 0.25,
            checkpoint=rng.choice((0.02, 0.3, 1.0)),
            proposals=rng.choice((1.0, 3.0)),
            burst=rng.choice((4, 8, 16)),
            reads=rng.choice((0.5, 1.5)),
            command_bytes=rng.choice((0, 0, 100)),
            message_bytes=rng.choice((150, 400, 65536) if unordered else (1, 150, 400, 65536)),
            window_bytes=rng.choice((200, 2000, 65536)),
            compactions=rng.choice((0.2, 2.0)),
            retained_entries=rng.choice((0, 3, 20)),
            faults=rng.choice((0.15, 0.4, 1.0)),
            weights={
                "crash": rng.choice((1, 3)),
                "crash_all": rng.choice((0, 1)),
                "partition": rng.choice((0, 1, 2)),
                "break": rng.choice((0, 1, 3)),
                "stall": rng.choice((0, 1, 4)),
                "slow_disk": rng.choice((0, 1)),
                "pause": rng.choice((0, 1)),
                "old_leader": rng.choice((0, 0, 1)),
            },
            transfers=rng.choice((0.0, 0.3)),
            memberships=rng.choice((0.0, 0.0, 0.3, 1.0)),
            crash_points=rng.choice((0.0, 0.2)),
            vote_crashes=rng.choice((0.0, 0.0, 0.1)),
            change_crashes=rng.choice((0.0, 0.3)),
        )
