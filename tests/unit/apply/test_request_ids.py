"""A write with a request ID is applied once, and each copy gets the first one's outcome."""

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore.apply import Reply, StateMachine
from kvstore.apply.command import VERSION, OperationKind
from kvstore.apply.receipts import PREFIX, Receipts
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.backend.schema import Tree
from kvstore.base.cluster_version import REQUEST_IDS
from kvstore.base.errors import LeaseNotFound, PermissionDenied, ResultUnavailable, UnknownRequestId
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.request_id import TAG
from tests.unit.apply.test_batch_path import (
    ENABLE_AUTH,
    REQUESTS,
    ROOT,
    SIMPLE_PUTS,
    USER,
    Step_,
    apply,
    by,
    grant,
    step_of,
)

PUT = step_of(OperationKind.PUT, rpc_pb2.PutRequest(key=b"a", value=b"secret"))
SWAP = step_of(OperationKind.PUT, rpc_pb2.PutRequest(key=b"a", value=b"x", prev_kv=True))


class Store:
    def __init__(self, *limits: int, has_fast_paths: bool = True) -> None:
        self._limits = limits
        self.machine = StateMachine(MemoryBackend(), has_fast_paths=has_fast_paths)
        rise = OperationKind.CLUSTER_VERSION, VERSION.pack(REQUEST_IDS)
        self.apply(rise, (OperationKind.REQUEST_EPOCH, b"e" * 16))
        self.reload()

    def reload(self) -> None:
        self.machine.receipts = Receipts(self.machine.backend.peek(), *self._limits)

    def apply(self, *steps: Step_) -> list:
        return apply(self.machine, [list(steps)])[-1][0]

    def outcome(self, step: Step_) -> object:
        """Return the reply, or the class of the error."""
        return comparable(self.apply(step))[0]

    def identified(self, step: Step_, slot: int = 0, sequence: int = 0, user: str = "") -> Step_:
        ticket = self.machine.receipts.ticket(user)
        return step[0], TAG + ticket + slot.to_bytes(12) + sequence.to_bytes(8) + step[1]

    def receipts(self) -> list[tuple[bytes, bytes]]:
        stored = self.machine.backend.peek().scan(Tree.META)
        return [record for record in stored if record[0].startswith(PREFIX)]


def comparable(outcomes: list) -> list:
    return [outcome if isinstance(outcome, Reply) else type(outcome) for outcome in outcomes]


@pytest.mark.slow
@given(st.lists(REQUESTS | SIMPLE_PUTS, min_size=1, max_size=10))
def test_ids_change_no_outcome_and_copies_get_the_same_on_both_paths(steps) -> None:
    plain, fast, slow = Store(), Store(), Store(has_fast_paths=False)
    expected = comparable(plain.apply(*steps))
    for store in (fast, slow):
        identified = [store.identified(step, slot) for slot, step in enumerate(steps)]
        assert comparable(store.apply(*identified)) == expected
        store.reload()
        assert comparable(store.apply(*identified)) == expected
        assert store.machine.store.revision == plain.machine.store.revision
    assert fast.receipts() == slow.receipts()


@pytest.mark.parametrize("seed", range(3))
def test_a_small_table_stays_bounded_and_applies_nothing_twice(seed: int) -> None:
    rng, fast, slow = Random(seed), Store(5, 3), Store(5, 3, has_fast_paths=False)
    sent: list[Step_] = []
    replies: dict[Step_, Reply] = {}
    for _ in range(60):
        user = USER._replace(name=rng.choice("aaabc"))
        for _ in range(2):
            sent.append(by(user, fast.identified(PUT, rng.randrange(5), len(sent), user.name)))
        batch = rng.choices(sent[-rng.choice((2, 20)) :], k=3)
        outcomes = comparable(fast.apply(*batch))
        slow.reload()
        assert comparable(slow.apply(*batch)) == outcomes
        assert fast.receipts() == slow.receipts()
        assert len(fast.machine.receipts) <= 5
        for step, outcome in zip(batch, outcomes, strict=True):
            assert outcome is UnknownRequestId or replies.setdefault(step, outcome) == outcome
    assert fast.machine.store.revision == 1 + len(replies) > 30


def test_two_copies_in_one_batch_are_applied_once() -> None:
    store = Store()
    assert store.apply(*[store.identified(PUT)] * 2) == [Reply(2, b"")] * 2


def test_a_copy_that_is_older_than_the_table_is_unknown() -> None:
    store = Store(4, 2)
    first = store.identified(PUT)
    store.apply(first, store.identified(PUT, 1), store.identified(PUT, 2))
    assert store.outcome(first) is UnknownRequestId


def test_a_late_copy_does_not_undo_the_next_write_of_its_slot() -> None:
    store = Store()
    store.apply(store.identified(SWAP, sequence=2))
    assert store.outcome(store.identified(PUT, sequence=1)) is UnknownRequestId


def test_another_request_with_a_used_id_is_not_acknowledged() -> None:
    store = Store()
    store.apply(store.identified(PUT))
    assert store.outcome(store.identified(SWAP)) is UnknownRequestId


def test_a_late_copy_of_a_refused_write_stays_refused() -> None:
    store = Store()
    put = store.identified(step_of(OperationKind.PUT, rpc_pb2.PutRequest(key=b"a", lease=404)))
    store.apply(put, step_of(OperationKind.LEASE_GRANT, rpc_pb2.LeaseGrantRequest(ID=404, TTL=9)))
    assert store.outcome(put) is LeaseNotFound


def test_one_user_does_not_evict_the_receipts_of_another() -> None:
    store = Store(4, 2)
    mine = by(USER, store.identified(PUT, user="user"))
    first = store.outcome(mine)
    for slot in range(10):
        store.apply(by(ROOT, store.identified(PUT, slot, user="root")))
    assert store.outcome(mine) == first


def test_the_id_of_another_user_reveals_nothing() -> None:
    store = Store()
    used, unused = (store.identified(SWAP, slot, user="root") for slot in (0, 1))
    store.apply(*ENABLE_AUTH, by(ROOT, used))
    assert comparable(store.apply(by(USER, used), by(USER, unused))) == [UnknownRequestId] * 2


def test_a_write_is_not_repeated_after_authentication_is_enabled() -> None:
    store = Store()
    put = store.identified(PUT)
    store.apply(put, *ENABLE_AUTH)
    assert store.outcome(by(ROOT, put)) is UnknownRequestId


def test_a_copy_reads_nothing_that_its_user_may_no_longer_read() -> None:
    store = Store()
    swap = by(USER, store.identified(SWAP, user="user"))
    assert b"secret" in store.apply(PUT, *ENABLE_AUTH, swap)[-1].body
    store.apply(by(ROOT, grant(b"a", "WRITE")))
    assert store.outcome(swap) is PermissionDenied


def test_a_large_response_is_repeated_from_a_small_receipt_until_a_compaction() -> None:
    store = Store()
    large = step_of(OperationKind.PUT, rpc_pb2.PutRequest(key=b"a", value=bytes(1 << 20)))
    put, swap = store.identified(large), store.identified(SWAP, 1)
    first = store.apply(put, swap)
    assert store.apply(put, swap) == first
    assert max(len(value) for _, value in store.receipts()) < 40
    store.apply(step_of(OperationKind.COMPACT, rpc_pb2.CompactionRequest(revision=3)))
    assert comparable(store.apply(put, swap)) == [first[0], ResultUnavailable]


def test_a_transaction_with_hundreds_of_results_is_still_applied_once() -> None:
    store = Store()
    success = [{"request_put": {"key": b"a"}}, *[{"request_txn": {}}] * 300]
    txn = store.identified(step_of(OperationKind.TXN, rpc_pb2.TxnRequest(success=success)))
    store.apply(txn)
    assert store.outcome(txn) is ResultUnavailable
    assert store.machine.store.revision == 2


def test_a_second_proposal_does_not_replace_the_epoch() -> None:
    store = Store()
    put = store.identified(PUT)
    assert store.apply((OperationKind.REQUEST_EPOCH, b"f" * 16), put)[1] == Reply(2, b"")


def test_an_older_cluster_version_ignores_an_id_as_older_releases_do() -> None:
    machine = StateMachine(MemoryBackend())
    apply(machine, [[Store().identified(PUT)] * 2])
    assert machine.store.revision == 3
