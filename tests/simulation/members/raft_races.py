"""Races that random faults hardly ever line up, staged at the end of some seeds.

They start from three healthy voters and leave one, so they follow all other checks of the members.
A race whose setup fails is not recorded, which a long run notices.
"""

from collections.abc import Callable
from random import Random

from kvstore.base.errors import RpcError
from kvstore.base.ids import LogIndex
from kvstore.member.changes import Change, ChangeKind
from kvstore.raft.raft import Raft
from tests.simulation.members.hosts import Host, Site

_SHARE_OF_SEEDS = 1 / 2
_VOTERS = 3
_POLL_S = 0.002
_SETUP_TIMEOUT_S = 8.0
_RECOVERY_TIMEOUT_S = 120.0
_LAG_ENTRIES_MAX = 30


def _raft(host: Host) -> Raft:
    return host.node.member.consensus


class RaftRaces:
    """The races of one run."""

    def __init__(self, seed: int, site: Site) -> None:
        self._is_enabled = Random(f"raft races {seed}").random() < _SHARE_OF_SEEDS
        self._site = site
        self._sim = site.sim
        self._oracle = site.oracle

    def run(self) -> None:
        """Stage each race in turn, if this seed has them."""
        hosts = [host for host in self._site.hosts.values() if host.is_alive]
        voters = _raft(hosts[0]).membership.voters
        if self._is_enabled and len(hosts) == _VOTERS and voters == {host.id for host in hosts}:
            self._overtake_a_snapshot(*self._settled(hosts))
            leader, *followers = self._settled(hosts)
            if self._hurry_a_new_leader(leader, followers):
                self._cut_a_removal_short(*self._settled(followers))

    def _overtake_a_snapshot(self, leader: Host, successor: Host, lagging: Host) -> None:
        """While a snapshot waits for the disk, a leader with a longer log sends later entries."""
        network, limits = self._site.network, self._site.profile.limits
        lag = limits.snapshot_entries + limits.retained_entries + 1
        if lag > _LAG_ENTRIES_MAX:
            return
        for host in (successor, lagging):
            host.hold_keyspace(_RECOVERY_TIMEOUT_S)
        network.cut(leader.id, lagging.id)
        for _ in range(lag):
            self._append(leader)
        self._reaches(lambda: leader.journal.oldest_index > lagging.journal.last_index)
        network.heal()
        if self._reaches(lambda: lagging.has_unsynced_snapshot) and leader.leads:
            index = leader.journal.last_index
            _raft(leader).transfer_leadership(successor.id)
            if self._reaches(lambda: _raft(lagging).committed > index):
                self._oracle.record("snapshot overtaken by the log")
        for host in (successor, lagging):
            host.hold_keyspace(0.0)
        self._await(lambda: not lagging.has_unsynced_snapshot, "a snapshot stays unsynced")

    def _hurry_a_new_leader(self, leader: Host, followers: list[Host]) -> bool:
        """Ask a leader that has not heard of the last commit for a read and for a removal.

        Returns whether its predecessor has been removed.
        """
        index = self._append(leader)
        if not self._reaches(lambda: _raft(leader).commit_index >= index):
            return False
        for follower in followers:
            self._site.network.cut(leader.id, follower.id, loses_all=True)
        self._await(lambda: any(host.leads for host in followers), "no successor is elected")
        successor = next(host for host in followers if host.leads)
        if _raft(successor).commit_index < index:
            self._oracle.record("read before a leader's first commit")
        results: list[LogIndex | RpcError] = []
        _raft(successor).read_index(results.append)
        self._remove(successor, leader)
        self._await(lambda: bool(results), "a read gets no response")
        if isinstance(results[0], int) and results[0] < index:
            self._oracle.fail("no_stale_read", f"{successor.id} reads at {results[0]} < {index}")
        return self._reaches(lambda: leader.id in successor.node.member.cluster.applied.removed)

    def _cut_a_removal_short(self, leader: Host, follower: Host) -> None:
        """Of two voters, only the removed one has its removal, so no other can be elected."""
        leader.hold_disk(_SETUP_TIMEOUT_S)
        self._remove(leader, follower)
        if not self._reaches(lambda: follower.id in follower.journal.membership.removed):
            return
        leader.cut_power()
        leader.restart()
        if follower.id in leader.journal.membership.voters:
            self._oracle.record("removal only on the removed member")
        self._settled([leader])

    def _append(self, leader: Host) -> LogIndex:
        leader.node.member.schedule_iteration()
        return _raft(leader).propose_noop()

    def _remove(self, leader: Host, host: Host) -> None:
        change = Change(kind=ChangeKind.REMOVE, member=host.id)
        leader.post(0.0, leader.node.reconfiguration.offer, change)

    def _settled(self, hosts: list[Host]) -> list[Host]:
        """Wait until these hosts have applied the log of a leader among them, which comes first."""

        def is_settled() -> bool:
            return any(
                leader.node.reconfiguration.is_idle_leader
                and all(_raft(host).applied_index == leader.journal.last_index for host in hosts)
                for leader in hosts
            )

        self._await(is_settled, f"{[host.id for host in hosts]} do not agree on a leader's log")
        return sorted(hosts, key=lambda host: not host.node.reconfiguration.is_idle_leader)

    def _await(self, condition: Callable[[], bool], failure: str) -> None:
        if not self._reaches(condition, _RECOVERY_TIMEOUT_S):
            self._oracle.fail("convergence", failure)

    def _reaches(self, condition: Callable[[], bool], timeout_s: float = _SETUP_TIMEOUT_S) -> bool:
        end = self._sim.now + timeout_s
        while not condition() and self._sim.now < end:
            self._sim.run(self._sim.now + _POLL_S)
        return condition()
