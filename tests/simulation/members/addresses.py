"""Where members listen, and an operator who tells the cluster so, with mistakes.

Two members are connected while one of them can dial the other: its own connection then serves both.
"""

from kvstore.base.ids import MemberId
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import Answer, Status
from tests.simulation.members.clients import Recorder

_PATIENCE_S = 0.5


def address_of(founder: MemberId) -> str:
    """Return where a founder listens."""
    return f"http://m{founder}:2380"


class Addresses:
    """The true addresses, beside those that the cluster knows.

    One founder's address is always right: over it the others stay in touch, however wrong theirs
    are. If members come and go, that one may be removed; then only one other is ever wrong.
    """

    def __init__(self, recorder: Recorder) -> None:
        self._recorder = recorder
        self._world = recorder.world
        self._machines = recorder.cluster.machines
        self._note = recorder.cluster.oracle.note
        self._true = {member: address_of(member) for member in self._machines}
        founders = sorted(self._machines)
        self._moving = founders[-1:] if recorder.cluster.profile.has_operator else founders[1:]
        self._typos = 0
        self.are_right = True
        """Whether the cluster knew the true addresses when it was last asked to the end."""

    def can_connect(self, one: MemberId, two: MemberId) -> bool:
        """Whether one of two members, both alive, can dial the other."""
        return self._can_dial(one, two) or self._can_dial(two, one)

    def change(self) -> None:
        """Tell the cluster a wrong address of a member, or its true one."""
        if not self._moving:
            return
        member = self._world.rng.choice(self._moving)
        url = self._true[member]
        if self._world.rng.random() < 0.6:
            self._typos += 1
            url = f"http://typo-{self._typos}:2380"
        self._update(member, url)

    def correct(self) -> None:
        """Tell the cluster what it has wrong, until it knows all; `are_right` then."""
        self.are_right = False

        def listed(answer: Answer) -> None:
            if not isinstance(answer, Status):
                known = rpc_pb2.MemberListResponse.FromString(answer).members
                wrong = [
                    MemberId(member.ID)
                    for member in known
                    if member.ID in self._true and self._true[member.ID] not in member.peerURLs
                ]
                if not wrong:
                    self.are_right = True
                    return
                self._update(wrong[0], self._true[wrong[0]])
            self._world.after(_PATIENCE_S, self.correct)

        request = rpc_pb2.MemberListRequest(linearizable=True)
        self._recorder.send("mover", "/etcdserverpb.Cluster/MemberList", request, listed)

    def _can_dial(self, one: MemberId, two: MemberId) -> bool:
        known = self._machines[one].node.member.roster.peers.get(two, ())
        return not known or two not in self._true or self._true[two] in known

    def _update(self, member: MemberId, url: str) -> None:
        def updated(answer: Answer) -> None:
            is_refused = isinstance(answer, Status)
            self._note(f"refused: {answer.text}" if is_refused else "done: MemberUpdate")

        request = rpc_pb2.MemberUpdateRequest(ID=member, peerURLs=[url])
        self._recorder.send("mover", "/etcdserverpb.Cluster/MemberUpdate", request, updated)
