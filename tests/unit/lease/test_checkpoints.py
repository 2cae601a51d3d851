from kvstore.backend.backend import WriteTxn
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.base.ids import LeaseId
from kvstore.lease import Lessor
from kvstore.lease.checkpointer import MARKS_MAX, Checkpointer
from kvstore.lease.checkpoints import Checkpoint, decode_checkpoint, encode_checkpoint

LEASE = LeaseId(-7)
IDLE_FOR_A_MINUTE = Checkpoint(2, 60_000, 0, [(LEASE, 0)])


def left_after_a_restart_s(txn: WriteTxn) -> int:
    lessor = Lessor.load(txn)
    lessor.promote(0.0, 0.0)
    left = lessor.time_to_live(LEASE, 0.0)
    assert left is not None
    return left.remaining_s


def test_a_lease_from_before_the_cluster_version_can_be_marked() -> None:
    lessor, txn = Lessor(), MemoryBackend().begin_write()
    lessor.grant(txn, LEASE, 100)
    lessor.apply_checkpoint(txn, decode_checkpoint(encode_checkpoint(IDLE_FOR_A_MINUTE)), 3)
    assert left_after_a_restart_s(txn) == 40


def test_a_mark_does_not_pass_to_a_new_lease_with_the_same_id() -> None:
    lessor, txn = Lessor(), MemoryBackend().begin_write()
    lessor.grant(txn, LEASE, 100, 2)
    lessor.revoke(txn, LEASE)
    lessor.grant(txn, LEASE, 100, 3)
    lessor.apply_checkpoint(txn, IDLE_FOR_A_MINUTE, 3)
    assert left_after_a_restart_s(txn) == 100


def test_voiding_affects_only_earlier_marks() -> None:
    lessor, txn = Lessor(), MemoryBackend().begin_write()
    lessor.grant(txn, LEASE, 100, 2)
    lessor.apply_checkpoint(txn, IDLE_FOR_A_MINUTE, 3)
    lessor.void_marks(txn, 3)
    assert left_after_a_restart_s(txn) == 100
    lessor.apply_checkpoint(txn, Checkpoint(3, 70_000, 0, [(LEASE, 60_000)]), 4)
    assert left_after_a_restart_s(txn) == 90


def test_time_stands_still_until_all_renewed_leases_lose_their_marks() -> None:
    marks = {LeaseId(number + 1): 0 for number in range(MARKS_MAX + 1)}
    checkpointer = Checkpointer(0.0, 0, marks, is_lone=False)
    ttls_s: list[object] = []
    for lease in marks:
        checkpointer.renew(lease, 10, 1.0, ttls_s.append)
    for time_ms in (0, 2000):
        checkpoint = checkpointer.take(2.0, 1, 0)
        assert checkpoint.time_ms == time_ms
        checkpointer.applied(checkpoint)
    assert ttls_s == [10] * len(marks)


def test_an_idle_cluster_logs_the_time_once_a_minute() -> None:
    checkpointer = Checkpointer(0.0, 0, {LEASE: 0}, is_lone=False)
    logged = [checkpointer.take(now, 1, 0) for now in range(7200) if checkpointer.is_due(now)]
    assert sum(checkpoint.time_ms >= 3_600_000 for checkpoint in logged) == 60
