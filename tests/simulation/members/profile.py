"""A seed's parameters: sizes, speeds and fault rates, biased toward extremes."""

from dataclasses import dataclass
from random import Random

from kvstore.base.limits import KIB, MIB, Limits
from kvstore.raft.timing import RaftTiming
from kvstore.simulation.machine import MachineProfile


@dataclass(frozen=True, slots=True, kw_only=True)
class Profile(MachineProfile):
    """The parameters of one seed. Rates are per virtual second."""

    voters: int
    delay_s: tuple[float, float]
    client_delay_s: tuple[float, float]
    leftovers: float
    clients: int
    think_s: float
    """A client's mean pause between two operations."""
    waves_s: float
    """Clients start operations at multiples of this, and so concurrently; 0: independently."""
    watchers: int
    lease_clients: int
    lock_clients: int
    append_clients: int
    has_authentication: bool
    """Whether authentication is enabled early in the run."""
    has_operator: bool
    """Whether the membership changes."""
    has_backups: bool
    """Whether backups are taken, and a new cluster is restored from one in the end."""
    keys: int
    value_bytes: int
    faults: float
    weights: dict[str, int]

    @property
    def publishes_name(self) -> bool:
        return self.has_operator

    @classmethod
    def draw(cls, rng: Random) -> "Profile":
        """Draw a profile."""
        heartbeat = rng.choice((0.15, 0.5, 0.5))
        has_authentication = rng.random() < 1 / 4
        return cls(
            voters=rng.choice((1, 3, 3, 3, 3, 3, 3, 5)),
            timing=RaftTiming(heartbeat_s=heartbeat, election_s=heartbeat * rng.choice((5, 5, 8))),
            iteration_s=rng.choice((0.0001, 0.005, 0.02)),
            ticks=rng.choice((1, 1, 2)),
            delay_s=rng.choice(((0.0002, 0.002), (0.001, 0.02), (0.001, heartbeat / 2))),
            client_delay_s=rng.choice(((0.0001, 0.001), (0.001, 0.05))),
            leftovers=rng.choice((0.0, 0.5, 1.0)),
            message_loss=rng.choice((0.0, 0.0, 0.002, 0.02)),
            drift=rng.choice((0.0, 0.01, 0.05)),
            disk_s=rng.choice(((0.0001, 0.002), (0.001, 0.03))),
            limits=_limits(rng),
            clients=rng.choice((5, 5, 8)),
            think_s=rng.choice((0.3, 0.6)),
            waves_s=rng.choice((0.0, 0.3, 1.0)),
            watchers=rng.choice((1, 3)),
            lease_clients=rng.choice((1, 2, 8)),
            lock_clients=rng.choice((0, 0, 3)),
            append_clients=rng.choice((0, 0, 3)),
            has_authentication=has_authentication,
            has_operator=rng.random() < 1 / 3,
            has_backups=rng.random() < 1 / 4,
            keys=rng.choice((1, 4, 8)),
            value_bytes=rng.choice((0, 0, 40, 700)),
            faults=rng.choice((0.15, 0.25, 0.5)),
            weights={
                "kill": rng.choice((1, 2)),
                "power_cut": rng.choice((1, 2)),
                "power_cut_all": rng.choice((0, 1)),
                "pause": rng.choice((1, 2)),
                "partition": rng.choice((0, 1, 2)),
                "partial_partition": rng.choice((0, 1)),
                "one_way": rng.choice((0, 1, 2)),
                "break": rng.choice((0, 1, 2)),
                "old_leader": rng.choice((0, 1)),
                "stalled_leader": rng.choice((0, 1, 2)),
                "sleeping_leader": rng.choice((0, 0, 1)),
                "late_responses": rng.choice((0, 0, 1)),
                "slow_disk": rng.choice((0, 1)),
                "held_disk": rng.choice((0, 1)),
                "failing_sync": rng.choice((0, 1)),
                "full_disk": rng.choice((0, 0, 1)),
                "transfer": rng.choice((0, 1, 2)),
                "defragment": rng.choice((0, 1)),
                "bit_rot": rng.choice((0, 0, 1)),
                # The operator has no password, so addresses change only without authentication.
                "address": 0 if has_authentication else rng.choice((0, 1, 2)),
            },
            start_cuts=rng.choice((0.0, 0.3)),
            switch_cuts=rng.choice((0.0, 0.3)),
        )


def _limits(rng: Random) -> Limits:
    return Limits(
        entry_bytes_max=rng.choice((100, 4 * MIB)),
        entry_operations_max=rng.choice((1, 3, 4096)),
        entries_in_flight_max=rng.choice((1, 4)),
        unapplied_entries_max=rng.choice((3, 5000)),
        peer_frame_bytes_max=(frame_bytes := rng.choice((200, 1000, 256 * KIB))),
        apply_step_bytes=frame_bytes // 2,
        peer_window_bytes=rng.choice((500, 4 * MIB)),
        wal_segment_bytes=rng.choice((2 * KIB, 8 * KIB, 64 * KIB)),
        retained_entries=rng.choice((0, 5, 50)),
        snapshot_entries=rng.choice((1, 20, 100)),
        checkpoint_wal_bytes=rng.choice((1000, MIB)),
        checkpoint_interval_s=rng.choice((0.5, 5.0)),
        compaction_batch=rng.choice((1, 1000)),
        slice_s=rng.choice((0.0, 0.01)),
        catch_up_revisions_max=rng.choice((1, 10, 1000)),
        watch_unsent_bytes_max=(unsent := rng.choice((300, 4 * MIB))),
        watch_response_bytes_max=unsent // 4,
        journal_bytes_max=8 * unsent,
    )
