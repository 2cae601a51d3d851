"""One apply transaction takes a bounded number of bytes."""

from collections.abc import Callable
from typing import TypeVar

from kvstore.base.limits import KIB, Limits
from kvstore.simulation.machine import Machine
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import CallResult
from tests.support.simulated.member_lab import MemberLab

STEP_BYTES = 2 * KIB
LIMITS = Limits(wal_segment_bytes=256 * KIB, apply_step_bytes=STEP_BYTES)

_Seen = TypeVar("_Seen")


def write(lab: MemberLab, value_bytes: int) -> None:
    """Send a write without waiting for its response."""
    request = rpc_pb2.TxnRequest()
    request.success.add().request_put.CopyFrom(
        rpc_pb2.PutRequest(key=b"k", value=bytes(value_bytes))
    )
    results: list[CallResult] = []
    lab.submit(lab.leader(), "KV/Txn", request, results)


def settled_lab() -> MemberLab:
    lab = MemberLab(3, LIMITS)
    lab.put(lab.leader(), b"k", b"first")
    lab.elapse(1.0)
    return lab


def at_each_step(machine: Machine, probe: Callable[[], _Seen]) -> list[_Seen]:
    """Return a list that collects the result of `probe` after each apply transaction."""
    seen: list[_Seen] = []
    machine.node.member.register(on_applied=lambda: seen.append(probe()))
    return seen


def test_a_follower_that_catches_up_applies_a_step_at_a_time() -> None:
    lab = settled_lab()
    follower = lab.follower()
    member = follower.node.member
    before = member.machine.store.revision
    revisions = at_each_step(follower, lambda: member.machine.store.revision)
    follower.hold_disk(0.3)

    for _ in range(8):
        write(lab, STEP_BYTES)
        lab.elapse(0.02)
    assert member.machine.store.revision == before
    lab.elapse(1.0)

    assert set(revisions) - {before} == set(range(before + 1, before + 9))
