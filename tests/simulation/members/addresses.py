"""Peer addresses, and an operator who updates them, sometimes wrongly.

Two members are connected as long as either can dial the other: one connection serves both.
"""

from kvstore.base.ids import MemberId
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult, Status
from tests.simulation.members.clients import Recorder

_RETRY_S = 0.5


def address_of(member: MemberId) -> str:
    """Return the peer URL of an initial member."""
    return f"http://m{member}:2380"


class Addresses:
    """The members' real addresses, as opposed to those that the cluster has stored.

    One initial member's address is always correct, which keeps the others reachable. If the
    membership changes, that member may be removed, so then only one address is ever wrong.
    """

    def __init__(self, recorder: Recorder) -> None:
        self._recorder = recorder
        self._sim = recorder.sim
        self._machines = recorder.cluster.machines
        self._record = recorder.cluster.oracle.record
        self._true = {member: address_of(member) for member in self._machines}
        initial = sorted(self._machines)
        self._moving = initial[-1:] if recorder.cluster.profile.has_operator else initial[1:]
        self._typos = 0
        self.are_right = True
        """Whether the last completed check found all stored addresses correct."""

    def can_connect(self, one: MemberId, two: MemberId) -> bool:
        """Whether either of two running members can dial the other."""
        return self._can_dial(one, two) or self._can_dial(two, one)

    def change(self) -> None:
        """Update a member's peer URL to a wrong address, or to its real one."""
        if not self._moving:
            return
        member = self._sim.rng.choice(self._moving)
        url = self._true[member]
        if self._sim.rng.random() < 0.6:
            self._typos += 1
            url = f"http://typo-{self._typos}:2380"
        self._update(member, url)

    def correct(self) -> None:
        """Fix wrong addresses until none is left, then set `are_right`."""
        self.are_right = False

        def listed(result: CallResult) -> None:
            if not isinstance(result, Status):
                known = rpc_pb2.MemberListResponse.FromString(result).members
                wrong = [
                    MemberId(member.ID)
                    for member in known
                    if member.ID in self._true and self._true[member.ID] not in member.peerURLs
                ]
                if not wrong:
                    self.are_right = True
                    return
                self._update(wrong[0], self._true[wrong[0]])
            self._sim.after(_RETRY_S, self.correct)

        request = rpc_pb2.MemberListRequest(linearizable=True)
        self._recorder.send("mover", "/etcdserverpb.Cluster/MemberList", request, listed)

    def _can_dial(self, one: MemberId, two: MemberId) -> bool:
        known = self._machines[one].node.member.cluster.peers.get(two, ())
        return not known or two not in self._true or self._true[two] in known

    def _update(self, member: MemberId, url: str) -> None:
        def updated(result: CallResult) -> None:
            is_refused = isinstance(result, Status)
            self._record(f"refused: {result.text}" if is_refused else "done: MemberUpdate")

        request = rpc_pb2.MemberUpdateRequest(ID=member, peerURLs=[url])
        self._recorder.send("mover", "/etcdserverpb.Cluster/MemberUpdate", request, updated)
