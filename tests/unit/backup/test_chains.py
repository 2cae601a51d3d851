"""Which of several chains expires, and which is restored. Both go by names, so files are empty."""

import pytest

from kvstore.backup.catalog import list_chains
from kvstore.backup.errors import BadPiece
from kvstore.backup.names import Chain, Changes, Full, Point
from kvstore.backup.planning import Goal, plan_restore
from kvstore.backup.retention import Sweep, sweep
from tests.support.simulated.backup_lab import MemoryTarget

HOUR_MS = 3_600_000
MEMBER, REPLACED = "0000000a", "0000000b"


def begin(
    target: MemoryTarget, hour: int, revision: int, *, writer: str = MEMBER, has_full: bool = True
) -> Chain:
    chain = Chain(hour * HOUR_MS, 1, revision, f"{hour:08x}")
    full = Full(chain, Point(revision, revision, chain.unix_ms), 1, writer)
    target.put(full.part(1), b"")
    if has_full:
        target.put(full.manifest(1), b"")
    return chain


def extend(target: MemoryTarget, chain: Chain, hour: int, revision: int) -> None:
    end = Point(revision, revision, hour * HOUR_MS)
    target.put(str(Changes(chain, chain.revision + 1, end, 2, MEMBER)), b"")


def left_after_sweep(target: MemoryTarget, current: Chain, hour: int) -> list[Chain]:
    """Apply a retention of 24 hours."""
    sweep(target, Sweep(current, frozenset({MEMBER}), 3, hour * HOUR_MS, (hour - 24) * HOUR_MS))
    return list_chains(target)


def test_a_long_idle_chain_stays_while_it_has_the_state_at_the_beginning_of_the_period() -> None:
    target = MemoryTarget()
    older, idle, current = begin(target, 10, 1), begin(target, 20, 5), begin(target, 100, 9)
    assert list_chains(target) == [older, idle, current]
    assert left_after_sweep(target, current, 101) == [idle, current]
    assert left_after_sweep(target, current, 123) == [idle, current]
    assert left_after_sweep(target, current, 124) == [current]


def test_a_chain_expires_though_the_member_that_began_it_was_replaced() -> None:
    target = MemoryTarget()
    foreign, own = begin(target, 10, 1, writer=REPLACED), begin(target, 20, 1, writer=REPLACED)
    extend(target, own, 21, 5)
    current = begin(target, 30, 9)
    assert left_after_sweep(target, current, 100) == [foreign, current]


def test_a_chain_stays_if_the_cluster_has_gone_back_behind_it() -> None:
    target = MemoryTarget()
    ahead, current = begin(target, 10, 9), begin(target, 20, 5)
    assert left_after_sweep(target, current, 100) == [ahead, current]


def test_an_abandoned_chain_neither_blocks_a_restore_nor_stays() -> None:
    target = MemoryTarget()
    continued, abandoned = begin(target, 10, 1), begin(target, 20, 5, has_full=False)
    with pytest.raises(BadPiece, match=f"{abandoned} has no complete full backup"):
        plan_restore(target, Goal())
    extend(target, continued, 21, 9)
    assert plan_restore(target, Goal()).base.full.chain == continued
    assert left_after_sweep(target, continued, 100) == [continued]
