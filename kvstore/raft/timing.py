"""The timing of heartbeats and elections."""

from dataclasses import dataclass

_ELECTION_HEARTBEATS_MIN = 5
_ELECTION_S_MAX = 50.0


@dataclass(frozen=True, slots=True, kw_only=True)
class RaftTiming:
    """etcd's --heartbeat-interval and --election-timeout, in seconds.

    A follower campaigns after one to two election timeouts, chosen at random, without contact from
    its leader. A leader steps down after one election timeout without responses from a majority.
    """

    heartbeat_s: float = 0.1
    election_s: float = 1.0

    def __post_init__(self) -> None:
        if problem := self.problem():
            raise ValueError(problem)

    @property
    def read_retry_s(self) -> float:
        """How long a follower waits before it retries a read index request (etcd: 500 ms)."""
        return 5 * self.heartbeat_s

    @property
    def read_timeout_s(self) -> float:
        """How long a read waits for its read index (etcd: 5 s plus two election timeouts)."""
        return 5.0 + 2 * self.election_s

    @property
    def doubt_s(self) -> float:
        """After this silence of the leader, requests that could go elsewhere are held back."""
        return 3 * self.heartbeat_s

    @property
    def cut_off_s(self) -> float:
        """After this silence, clients are sent on: by default, in time to renew a lease of 5 s."""
        return 1.5 * self.election_s

    @property
    def give_up_s(self) -> float:
        """After this silence, every election timer has long run out, and no leader is expected."""
        return 3 * self.election_s

    def problem(self) -> str | None:
        """Return etcd's error message if these values are invalid, or None."""
        heartbeat_ms, election_ms = self.heartbeat_s * 1000, self.election_s * 1000
        if heartbeat_ms <= 0:
            return f"--heartbeat-interval must be >0 (set to {heartbeat_ms:.0f}ms)"
        if election_ms <= 0:
            return f"--election-timeout must be >0 (set to {election_ms:.0f}ms)"
        if _ELECTION_HEARTBEATS_MIN * self.heartbeat_s > self.election_s:
            return (
                f"--election-timeout[{election_ms:.0f}ms] should be at least as 5 times as "
                f"--heartbeat-interval[{heartbeat_ms:.0f}ms]"
            )
        if self.election_s > _ELECTION_S_MAX:
            return (
                f"--election-timeout[{election_ms:.0f}ms] is too long, "
                f"and should be set less than {_ELECTION_S_MAX * 1000:.0f}ms"
            )
        return None
