"""Bandwidth-limited links in some seeds: as a fault, and as a check of a healthy cluster.

This uses a separate RNG, so that it does not change the histories of other seeds.
"""

from random import Random

from kvstore.base.ids import MemberId
from kvstore.base.limits import KIB
from kvstore.simulation.fakes.peer_network import SimNetwork
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.clients import Recorder
from tests.simulation.members.records import Fate, Operation, Request

_SHARE_OF_SEEDS = 1 / 3
_MEAN_PAUSE_S = 15.0
_VALUE_BYTES = 32 * KIB
_TRANSFER_ELECTIONS = 1.5
"""The time to send a large value between two members, in election timeouts."""


class SlowLinks:
    """The slow links of one run."""

    def __init__(self, seed: int, recorder: Recorder, network: SimNetwork) -> None:
        self._random = Random(f"slow links {seed}")
        self._recorder = recorder
        self._cluster = recorder.cluster
        self._sim = recorder.sim
        self._network = network
        self._is_enabled = self._random.random() < _SHARE_OF_SEEDS
        if self._is_enabled:
            self._schedule_fault()

    def check_large_writes(self, leader: Machine) -> None:
        """Check that slow transfers of large values cause no election and block no read.

        One value is put on the leader, which must succeed. A follower concurrently forwards
        another, ahead of its acknowledgments. That one needs two transfers, and may time out.
        """
        member, oracle = leader.node.member, self._cluster.oracle
        followers = sorted(member.cluster.applied.voters - {leader.id})
        if not self._is_enabled or not followers:
            return
        election_s, term = self._cluster.profile.timing.election_s, member.consensus.term
        transfer_s = _TRANSFER_ELECTIONS * election_s
        for each in self._cluster.machines:
            self._network.limit_bandwidth(each, _VALUE_BYTES / transfer_s)
        puts = self._submit(leader.id, _large_put(leader.id))
        self._submit(followers[0], _large_put(followers[0]))
        self._sim.run(self._sim.now + transfer_s / 10)
        reads = self._submit(leader.id, rpc_pb2.RangeRequest(key=b"k/0"))
        self._sim.run(self._sim.now + 2 * transfer_s + 2 * election_s)
        self._network.heal()

        if member.consensus.term != term or not member.is_leader:
            oracle.fail("slow_link_keeps_leader", f"{leader.id} has lost term {term}")
        if [each.fate for each in (*puts, *reads)] != [Fate.OK, Fate.OK]:
            oracle.fail("slow_link_serves", "; ".join(map(str, (*puts, *reads))) or "no response")
        if reads[0].returned >= puts[0].invoked + transfer_s:
            oracle.fail("slow_link_serves", "a read has waited for a large put")
        oracle.record("large put over a slow link")

    def _submit(self, member: MemberId, request: Request) -> list[Operation]:
        """Send a request. Its operation is appended to the returned list on completion."""
        ended: list[Operation] = []
        self._recorder.submit("large", request, ended.append, member=member)
        return ended

    def _schedule_fault(self) -> None:
        self._sim.after(self._random.expovariate(1 / _MEAN_PAUSE_S), self._fault)

    def _fault(self) -> None:
        if self._cluster.is_quiet:
            return
        self._schedule_fault()
        victim = self._random.choice(sorted(self._cluster.machines))
        self._sim.log("fault: slow_link of", victim)
        self._cluster.oracle.record("fault: slow_link")
        self._network.limit_bandwidth(victim, self._random.choice((1, 4, 16)) * KIB)
        self._sim.after(self._random.uniform(1.0, 8.0), self._end_fault, victim)

    def _end_fault(self, victim: MemberId) -> None:
        if not self._cluster.is_quiet:
            self._network.limit_bandwidth(victim, None)


def _large_put(member: MemberId) -> rpc_pb2.PutRequest:
    return rpc_pb2.PutRequest(key=b"k/0", value=(b"large.%d" % member).ljust(_VALUE_BYTES, b"."))
