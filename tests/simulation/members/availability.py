"""Checks that a single fault in a healthy cluster fails no request, and causes only a short pause.

Among overlapping faults no member can be called healthy, so this runs after the cluster has
converged. It uses a separate RNG, so that it does not change the history before that.
"""

from random import Random

from kvstore.base.cluster_version import BOUND_BATCHES
from kvstore.base.errors import ProposalConnectionLost, ProposalLeaderLost, TooManyRequests
from kvstore.base.ids import MemberId
from kvstore.simulation.fakes.peer_network import SimNetwork
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.clients import Recorder
from tests.simulation.members.records import Fate, Operation, Request

FAULTS = ("dead leader", "dead follower", "frozen leader", "moved leader", "reset link")
_VOTERS_MIN = 3
_STEPS_MAX = 30
"""Messages and syncs in a row: an election, and a write of each member in an entry of its own."""
_REDIAL_S = 0.25
_UNKNOWN = (ProposalConnectionLost.message, ProposalLeaderLost.message)


class Availability:
    """The availability checks of one run."""

    def __init__(self, seed: int, recorder: Recorder, network: SimNetwork) -> None:
        self._random = Random(f"availability {seed}")
        self._recorder = recorder
        self._cluster = recorder.cluster
        self._network = network
        self._puts = 0

    def check(self, leader: Machine) -> None:
        """Inject one fault, with requests before and after it on each member that it spares."""
        cluster, sim, profile = self._cluster, self._recorder.sim, self._cluster.profile
        ids = sorted(leader.node.member.consensus.membership.voters)
        if len(ids) < _VOTERS_MIN:
            return
        sim.run(sim.now + 2 * profile.timing.election_s)  # early elections are that far apart
        voters: list[Machine] = [cluster.machines[voter] for voter in ids]
        fault = self._random.choice((FAULTS[0], *FAULTS))
        follower = self._random.choice([voter for voter in voters if voter is not leader])
        victim = {"dead leader": leader, "frozen leader": leader, "dead follower": follower}.get(
            fault
        )
        keyspaces = {voter.id: voter.node.member.machine for voter in voters if voter is not victim}
        # Taken now, because the next leader may raise the version.
        is_bound = {at: each.cluster_version >= BOUND_BATCHES for at, each in keyspaces.items()}
        step_s = profile.delay_s[1] + profile.disk_s[1] + profile.iteration_s
        bound_s = self._detection_s(fault) + _STEPS_MAX * step_s + 2 * profile.client_delay_s[1]

        operations = self._submit(list(keyspaces), bound_s)
        sim.run(sim.now + self._random.uniform(0.0, profile.client_delay_s[1] + 2 * step_s))
        sim.log("availability:", fault)
        self._inject(fault, leader, follower, bound_s)
        operations += self._submit(list(keyspaces), bound_s)
        sim.run(sim.now + bound_s)

        for operation in operations:
            before = keyspaces[MemberId(operation.member)]
            after = cluster.machines[MemberId(operation.member)].node.member.machine
            # A snapshot hides outcomes, and so does a leader that may ignore a batch's term.
            may_be_unknown = after is not before or not is_bound[MemberId(operation.member)]
            # Some profiles allow only three unapplied entries.
            excuses = (TooManyRequests.message, *(_UNKNOWN if may_be_unknown else ()))
            if operation.fate is not Fate.OK and operation.why not in excuses:
                cluster.oracle.fail("availability", f"{bound_s:.2f} s after a {fault}: {operation}")
        cluster.oracle.record(f"available beside a {fault}")
        if victim is not None:
            victim.restart()

    def _detection_s(self, fault: str) -> float:
        """Return how long members may wait for timers. A closed link needs no election timeout."""
        profile, timing = self._cluster.profile, self._cluster.profile.timing
        waits_s = {
            "frozen leader": 2 * timing.election_s + timing.heartbeat_s,
            "reset link": _REDIAL_S + timing.read_retry_s,
        }
        return (waits_s.get(fault, 0.0) + timing.heartbeat_s) / (1 - profile.drift)

    def _inject(self, fault: str, leader: Machine, follower: Machine, duration_s: float) -> None:
        if fault == "dead leader":
            leader.kill()
        elif fault == "dead follower":
            follower.kill()
        elif fault == "frozen leader":
            leader.pause(duration_s)
        elif fault == "moved leader":
            leader.node.member.consensus.transfer_leadership(follower.id)
            leader.node.member.schedule_iteration()
        else:
            self._network.break_link(leader.id, follower.id)

    def _submit(self, members: list[MemberId], bound_s: float) -> list[Operation]:
        timeout_s = 2 * bound_s  # the bound decides, not the client
        recorded = self._recorder.records.operations
        first = len(recorded)
        for member in members:
            self._puts += 1
            requests: list[Request] = [
                rpc_pb2.PutRequest(key=b"available", value=b"available.%d" % self._puts),
                rpc_pb2.RangeRequest(key=b"available"),
            ]
            for request in requests:
                self._recorder.submit(
                    "available", request, lambda _: None, member=member, timeout_s=timeout_s
                )
        return recorded[first:]
