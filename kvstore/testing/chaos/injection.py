"""Injects the faults of a schedule into a cluster."""

import tempfile
from collections.abc import Mapping, Sequence
from itertools import permutations
from pathlib import Path
from typing import TypeVar

from kvstore.testing.chaos.schedule import LEADER, FaultKind, ScheduledFault
from kvstore.testing.cluster import Cluster
from kvstore.testing.errors import FaultUnavailable
from kvstore.testing.member import Member
from kvstore.testing.member_clock import MemberClock
from kvstore.testing.program import Program
from kvstore.testing.slow_disk import require_slow_disk
from kvstore.testing.small_disk import SmallDisk

Node = TypeVar("Node")

_WANT_A_PROCESS = frozenset({FaultKind.PAUSE, FaultKind.SLOW_DISK})


def missing_faults(program: Program) -> Mapping[FaultKind, str]:
    """Return the kinds of faults that this machine or `program` does not support, with reasons."""
    missing = {}
    with tempfile.TemporaryDirectory() as scratch:
        for kind, attempt in (
            (FaultKind.SKEW, lambda: MemberClock(Path(scratch) / "clock", program)),
            (FaultKind.FULL_DISK, lambda: SmallDisk(Path(scratch) / "disk", size_mib=1).close()),
            (FaultKind.SLOW_DISK, lambda: require_slow_disk(program)),
        ):
            try:
                attempt()
            except FaultUnavailable as why:
                missing[kind] = str(why)
    return missing


def target_of(cluster: Cluster, fault: ScheduledFault) -> Member:
    """Return the member that the fault targets."""
    if fault.member != LEADER:
        return cluster.members[fault.member - 1]
    return cluster.leader_now() or cluster.members[0]


def inject(cluster: Cluster, fault: ScheduledFault, member: Member) -> None:
    """Inject `fault` into `member`; `Cluster.heal` reverts it."""
    if not member.is_running and fault.kind in _WANT_A_PROCESS:
        return  # an earlier fault of the same step has killed it
    match fault.kind:
        case FaultKind.KILL:
            member.kill()
        case FaultKind.KILL_ALL:
            cluster.kill()
        case FaultKind.PAUSE:
            member.pause()
        case FaultKind.ISOLATE | FaultKind.DEAF | FaultKind.MUTE | FaultKind.BRIDGE:
            for source, target in cut_directions(fault.kind, member, cluster.members):
                cluster.cut(source, target)
        case FaultKind.SLOW_DISK:
            member.slow_disk(fault.amount)
        case FaultKind.FULL_DISK:
            member.fill_disk()
        case FaultKind.SKEW:
            member.skew(fault.amount)


def cut_directions(
    kind: FaultKind, member: Node, members: Sequence[Node]
) -> list[tuple[Node, Node]]:
    """Return the directions that the fault cuts: pairs of sender and receiver."""
    ways = list(permutations(members, 2))
    match kind:
        case FaultKind.DEAF:
            return [way for way in ways if way[1] == member]
        case FaultKind.MUTE:
            return [way for way in ways if way[0] == member]
        case FaultKind.BRIDGE:
            return [way for way in ways if member not in way]
        case _:
            return [way for way in ways if member in way]


def describe(fault: ScheduledFault, member: Member, *, is_leader: bool) -> str:
    """Describe the fault in one line."""
    who = "all" if fault.kind is FaultKind.KILL_ALL else member.name
    role = " (the leader)" if is_leader and fault.kind is not FaultKind.KILL_ALL else ""
    amount = {
        FaultKind.SKEW: f" by {fault.amount:+g} s",
        FaultKind.SLOW_DISK: f" by {fault.amount:g} s per fsync",
    }.get(fault.kind, "")
    return f"{fault.kind.value} {who}{role}{amount}"
