"""Applying plans in a batch gives the same results as the slow path."""

import tracemalloc
from itertools import groupby

import pytest
from google.protobuf.message import DecodeError, Message
from hypothesis import given
from hypothesis import strategies as st

from kvstore.apply import Outcome, PutReplies, Reply, StateMachine, joined
from kvstore.apply.command import BatchId, OperationKind, as_user, encode_batch, encode_entry
from kvstore.apply.deferred import MeasuredBody
from kvstore.apply.fast.planning import plan_put, plan_txn
from kvstore.apply.fast.replies import PlanReplies
from kvstore.apply.mapped_txn import mapped_txns
from kvstore.apply.txn import read_txn
from kvstore.auth import Identity
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.backend.schema import Tree
from kvstore.base.errors import AuthRevisionOld, PermissionDenied
from kvstore.base.ids import LogIndex, MemberId, Term
from kvstore.mvcc import Counts, ReadView, meta
from kvstore.mvcc.fast.batch import WriteBatch
from kvstore.mvcc.fast.plan import READ, Plan, Step, execute
from kvstore.rpc import kv_checks
from kvstore.rpc.fast import requests
from kvstore.simulation.oracle import with_previous
from kvstore.wire.pb import auth_pb2, rpc_pb2
from kvstore.wire.protobuf import message_field
from tests.support.storage.entries import batch_of
from tests.support.storage.slices import finished
from tests.unit.apply.transactions import (
    DELETES,
    GRANTED,
    KEYS,
    OPS_MAX,
    PLANNED,
    PUTS,
    READS,
    any_txn,
    compares,
    is_proposed,
)

Step_ = tuple[OperationKind, bytes]


@st.composite
def proposed_txn(draw: st.DrawFn) -> rpc_pb2.TxnRequest:
    """Draw a transaction that would be proposed."""
    request = draw(any_txn())
    return request if is_proposed(request) else draw(PLANNED)


REQUESTS = st.one_of(
    READS.map(lambda request: (OperationKind.TXN, request.SerializeToString())),
    PLANNED.map(lambda request: (OperationKind.TXN, request.SerializeToString())),
    proposed_txn().map(lambda request: (OperationKind.TXN, request.SerializeToString())),
    PUTS.map(lambda request: (OperationKind.PUT, request.SerializeToString())),
    DELETES.map(lambda request: (OperationKind.DELETE_RANGE, request.SerializeToString())),
    st.just(
        (OperationKind.LEASE_REVOKE, rpc_pb2.LeaseRevokeRequest(ID=GRANTED).SerializeToString())
    ),
)


def applied(batches: list[list[Step_]], *, has_fast_paths: bool = True) -> tuple[object, ...]:
    """Return the observable results and state after applying these batches."""
    backend = MemoryBackend()
    machine = StateMachine(backend, has_fast_paths=has_fast_paths)
    seen = apply(machine, batches)
    txn = backend.begin_read()
    trees = [list(txn.scan(tree)) for tree in Tree]
    return repr(seen), trees, machine.store.revision


def with_body(outcome: Outcome, view: ReadView) -> Outcome:
    """Return an outcome with its deferred reads resolved."""
    if not isinstance(outcome, Reply) or not outcome.parts:
        return outcome
    body = MeasuredBody(view, 0)
    finished(body.measure(outcome.parts))
    return Reply(outcome.revision, b"".join(body.pieces()))


def apply(machine: StateMachine, batches: list[list[Step_]]) -> list[object]:
    """Apply the batches; return their results."""
    lease = rpc_pb2.LeaseGrantRequest(ID=GRANTED, TTL=60).SerializeToString()
    seen: list[object] = []
    for batch in [[(OperationKind.LEASE_GRANT, lease)], *batches]:
        index = LogIndex(machine.applied.index + 1)
        applying = machine.begin_apply(0, len(batch))
        groups = [
            (kind, [payload for _, payload in group])
            for kind, group in groupby(batch, lambda step: step[0])
        ]
        encoded = encode_batch(BatchId(MemberId(7), 1, index), groups)
        for _ in applying.apply(index, Term(1), encode_entry([encoded])):
            pass
        result = applying.commit()
        view = machine.store.peek()
        outcomes = [with_body(outcome, view) for outcome in joined(result.batches[0][1])]
        view.close()
        seen.append((outcomes, with_previous(result.changes), result.counts))
    return seen


@pytest.mark.slow
@given(st.lists(st.lists(REQUESTS, min_size=1, max_size=6), min_size=1, max_size=4))
def test_the_batch_path_matches_the_slow_path(
    batches: list[list[Step_]],
) -> None:
    assert applied(batches) == applied(batches, has_fast_paths=False)


def step_of(kind: OperationKind, request: Message) -> Step_:
    return kind, request.SerializeToString()


def grant(key: bytes, access: str) -> Step_:
    permission = auth_pb2.Permission(permType=access, key=key)
    request = rpc_pb2.AuthRoleGrantPermissionRequest(name="role", perm=permission)
    return step_of(OperationKind.AUTH_ROLE_GRANT_PERMISSION, request)


ENABLE_AUTH = [
    step_of(OperationKind.AUTH_ROLE_ADD, rpc_pb2.AuthRoleAddRequest(name="role")),
    *(
        step
        for user, role in (("root", "root"), ("user", "role"))
        for step in (
            step_of(OperationKind.AUTH_USER_ADD, rpc_pb2.AuthUserAddRequest(name=user)),
            step_of(
                OperationKind.AUTH_USER_GRANT_ROLE,
                rpc_pb2.AuthUserGrantRoleRequest(user=user, role=role),
            ),
        )
    ),
    grant(b"a", "READWRITE"),
    grant(b"b", "WRITE"),
    grant(b"c", "READ"),
    grant(b"long" * 12, "READWRITE"),
    (OperationKind.AUTH_ENABLE, b""),
]
AUTH_REVISION = 10
"""The auth revision after `ENABLE_AUTH`."""
ROOT, USER = Identity("root", 99), Identity("user", 99)
"""Identities that no change of roles in these tests makes stale."""


def by(user: Identity, step: Step_) -> Step_:
    return OperationKind.AS_USER, as_user(user, *step)


SIMPLE_PUTS = st.builds(rpc_pb2.PutRequest, key=KEYS, value=st.just(b"x")).map(
    lambda request: step_of(OperationKind.PUT, request)
)
AUTH_CHANGES = st.one_of(
    st.builds(grant, KEYS, st.sampled_from(["READ", "WRITE", "READWRITE"])),
    st.sampled_from(
        [
            (OperationKind.AUTH_DISABLE, b""),
            (OperationKind.AUTH_ENABLE, b""),
            step_of(OperationKind.AUTH_USER_DELETE, rpc_pb2.AuthUserDeleteRequest(name="user")),
        ]
    ),
)
IDENTITIES = st.sampled_from(
    [USER, USER, USER, ROOT, Identity("user", AUTH_REVISION), Identity("unknown", 99)]
)
RUNS = st.one_of(
    st.builds(
        lambda user, steps: [by(user, step) for step in steps],
        IDENTITIES,
        st.one_of(st.lists(SIMPLE_PUTS, max_size=3), st.lists(REQUESTS, max_size=3)),
    ),
    st.one_of(
        AUTH_CHANGES.map(lambda step: [by(ROOT, step)]), SIMPLE_PUTS.map(lambda step: [step])
    ),
)


@given(st.lists(RUNS, min_size=1, max_size=8))
def test_the_batch_path_matches_the_slow_path_while_users_and_permissions_change(
    runs: list[list[Step_]],
) -> None:
    batches = [ENABLE_AUTH, [step for run in runs for step in run]]

    assert applied(batches) == applied(batches, has_fast_paths=False)


@pytest.mark.parametrize("key", [b"a", b"b", b"c", b"d"])
def test_each_part_of_a_plan_needs_the_same_permission_as_on_the_slow_path(key: bytes) -> None:
    put = rpc_pb2.RequestOp(request_put={"key": b"a", "value": b"x"})
    operations = [
        rpc_pb2.RequestOp(request_range={"key": key}),
        *(rpc_pb2.RequestOp(request_put={"key": key, "prev_kv": flag}) for flag in (False, True)),
        rpc_pb2.RequestOp(request_delete_range={"key": key}),
        rpc_pb2.RequestOp(request_delete_range={"key": key, "prev_kv": True}),
        rpc_pb2.RequestOp(request_put={"key": b"a", "lease": GRANTED}),
    ]
    txns = [
        rpc_pb2.TxnRequest(compare=[{"key": key}], success=[put]),
        *(rpc_pb2.TxnRequest(success=[operation]) for operation in operations),
        *(rpc_pb2.TxnRequest(success=[put], failure=[operation]) for operation in operations),
    ]
    leased = step_of(OperationKind.PUT, rpc_pb2.PutRequest(key=b"leased", lease=GRANTED))
    simple = step_of(OperationKind.PUT, rpc_pb2.PutRequest(key=key, value=b"x"))
    steps = [simple, *(step_of(OperationKind.TXN, txn) for txn in txns)]
    batches = [[leased], ENABLE_AUTH, [by(USER, step) for step in steps]]

    assert applied(batches) == applied(batches, has_fast_paths=False)


@pytest.mark.parametrize("ranges", [0, 1, 8, 9, 20])
@pytest.mark.parametrize("foreign", [None, b"0", b"k00x", b"z", b"z" * 600])
def test_a_put_with_a_lease_needs_permission_on_all_keys_of_the_lease(
    ranges: int, foreign: bytes | None
) -> None:
    def leased(key: bytes) -> Step_:
        return step_of(OperationKind.PUT, rpc_pb2.PutRequest(key=key, lease=GRANTED))

    own = [b"k%02d" % number for number in range(ranges)]
    grants = [by(ROOT, grant(key, "WRITE")) for key in own]
    attached = [by(ROOT, leased(key)) for key in [*own, foreign] if key]
    # Root's put ends the run, after which the lease must be checked again.
    puts = [by(USER, leased(b"a")), by(USER, leased(b"b")), by(ROOT, leased(b"c"))]
    batches = [ENABLE_AUTH + grants + attached, [*puts, puts[0]]]

    outcomes, _, _ = apply(StateMachine(MemoryBackend(), has_fast_paths=True), batches)[-1]

    first = PermissionDenied if foreign else Reply
    assert [type(outcome) for outcome in outcomes] == [first, first, Reply, PermissionDenied]
    assert applied(batches) == applied(batches, has_fast_paths=False)


def test_a_change_of_roles_between_proposal_and_apply_refuses_the_later_puts() -> None:
    machine = StateMachine(MemoryBackend(), has_fast_paths=True)
    apply(machine, [ENABLE_AUTH])
    assert machine.auth.revision == AUTH_REVISION
    put = step_of(OperationKind.PUT, rpc_pb2.PutRequest(key=b"a", value=b"x"))
    puts = [by(Identity("user", AUTH_REVISION), put)] * 2
    payloads = [payload for _, payload in [*puts, by(ROOT, grant(b"a", "READ")), *puts]]
    batch = encode_batch(BatchId(MemberId(7), 1, 1), [(OperationKind.AS_USER, payloads)])
    applying = machine.begin_apply(0, len(payloads))
    list(applying.apply(LogIndex(machine.applied.index + 1), Term(1), encode_entry([batch])))

    batched, _, refused = applying.commit().batches[0][1]

    assert isinstance(batched, PutReplies)
    assert [type(outcome) for outcome in refused] == [AuthRevisionOld] * 2


def test_an_overlong_length_is_refused_on_arrival_but_applied_if_it_is_in_the_log() -> None:
    put = b"\x0a\x81\x80\x80\x80\x80\x00a\x12\x01x"
    txn = message_field(2, message_field(2, put))
    with pytest.raises(DecodeError):
        rpc_pb2.TxnRequest.FromString(txn)
    canonical = rpc_pb2.TxnRequest(success=[{"request_put": {"key": b"a", "value": b"x"}}])

    assert requests.checked_put_plan(put) is None
    assert requests.checked_txn_plan(txn, OPS_MAX) is None
    assert applied([[(OperationKind.TXN, txn)]]) == applied(
        [[step_of(OperationKind.TXN, canonical)]]
    )


@pytest.mark.parametrize("keyspace_format", [1, 2])
@pytest.mark.parametrize("user", [None, ROOT], ids=["anonymous", "root"])
@pytest.mark.parametrize("action", ["compare", "overwrite"])
def test_a_batch_does_not_hold_the_long_values_that_it_compares_or_replaces(
    action: str, user: Identity | None, keyspace_format: int
) -> None:
    backend, value = MemoryBackend(), bytes(200_000)
    setup = backend.begin_write()
    meta.set_format(setup, keyspace_format)
    setup.commit()
    machine = StateMachine(backend, has_fast_paths=True)
    keys = [b"%02d" % number for number in range(64)]
    fill = [step_of(OperationKind.PUT, rpc_pb2.PutRequest(key=key, value=value)) for key in keys]
    apply(machine, [fill, ENABLE_AUTH] if user else [fill])
    if action == "compare":
        differs = [{"key": key, "target": "VALUE", "result": "NOT_EQUAL"} for key in keys]
        put = {"request_put": {"key": b"z"}}
        txns = [rpc_pb2.TxnRequest(compare=differs[at::4], success=[put]) for at in range(4)]
        steps = [step_of(OperationKind.TXN, txn) for txn in txns]
    else:
        steps = [step_of(OperationKind.PUT, rpc_pb2.PutRequest(key=k, value=b"x")) for k in keys]
    steps = [by(user, step) if user else step for step in steps]
    group = (steps[0][0], [payload for _, payload in steps])
    entry = encode_entry([encode_batch(BatchId(MemberId(7), 1, 1), [group])])

    tracemalloc.start()
    try:
        applying = machine.begin_apply(0, len(steps))
        list(applying.apply(LogIndex(machine.applied.index + 1), Term(1), entry))
        changes = list(applying.commit().changes)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert len(changes) == len(steps)
    assert peak < 5 * len(value)


@pytest.mark.parametrize("lease", [0, GRANTED])
def test_values_near_the_abridging_threshold_are_stored_as_on_the_slow_path(lease: int) -> None:
    puts = [
        rpc_pb2.PutRequest(key=b"%d" % size, value=b"x" * size, lease=lease, prev_kv=True)
        for size in range(440, 480)
    ]
    batch = [(OperationKind.PUT, put.SerializeToString()) for put in puts]

    assert applied([batch, batch]) == applied([batch, batch], has_fast_paths=False)


def test_large_versions_and_long_transactions_are_stored_as_on_the_slow_path() -> None:
    puts = [rpc_pb2.PutRequest(key=b"%d" % number, value=b"x") for number in range(1100)]
    txn = rpc_pb2.TxnRequest(success=[rpc_pb2.RequestOp(request_put=put) for put in puts])
    again = rpc_pb2.PutRequest(key=b"1099", prev_kv=True).SerializeToString()
    batches = [[(OperationKind.TXN, txn.SerializeToString())], [(OperationKind.PUT, again)] * 1100]

    assert applied(batches) == applied(batches, has_fast_paths=False)


def test_plans_that_read_one_long_value_share_it() -> None:
    machine = StateMachine(MemoryBackend())
    put = rpc_pb2.PutRequest(key=b"a", value=b"x" * 20_000)
    apply(machine, [[(OperationKind.PUT, put.SerializeToString())]])
    plan = Plan([], [Step(READ, b"a", wants_previous=False)], [])

    batch = WriteBatch(machine.backend.peek(), 2, Counts())
    first, second = (execute(plan, batch, bool) for _ in range(2))

    assert first.found[0] is not None
    assert first.found[0] is second.found[0]


def test_reads_beyond_the_budget_of_an_apply_transaction_are_deferred() -> None:
    put = rpc_pb2.PutRequest(key=b"a", value=bytes(1_000_000), prev_kv=True).SerializeToString()
    delete = rpc_pb2.DeleteRangeRequest(key=b"a", prev_kv=True).SerializeToString()
    batch = [*[(OperationKind.PUT, put)] * 8, (OperationKind.DELETE_RANGE, delete)]
    machine = StateMachine(MemoryBackend())
    applying = machine.begin_apply(0, len(batch))
    entry = encode_entry([batch_of(BatchId(MemberId(7), 1, 1), batch)])
    list(applying.apply(LogIndex(machine.applied.index + 1), Term(1), entry))

    replies = [
        outcome for outcome in joined(applying.commit().batches[0][1]) if isinstance(outcome, Reply)
    ]

    assert [bool(reply.parts) for reply in replies] == [False] * 6 + [True] * 3
    view = machine.store.peek()
    *_, last_put, deleted = (with_body(reply, view) for reply in replies)
    assert isinstance(last_put, Reply)
    assert isinstance(deleted, Reply)
    assert rpc_pb2.PutResponse.FromString(last_put.body).prev_kv.version == 7
    assert rpc_pb2.DeleteRangeResponse.FromString(deleted.body).prev_kvs[0].version == 8


def test_a_key_with_a_padded_length_is_stored_as_on_the_slow_path() -> None:
    put = b"\x0a\x81\x00a\x12\x01x"
    batch = [(OperationKind.PUT, put)]

    assert plan_put(put) is not None
    assert applied([batch]) == applied([batch], has_fast_paths=False)


@pytest.mark.slow
@given(st.lists(st.lists(REQUESTS, min_size=1, max_size=6), max_size=3), READS)
def test_a_read_only_plan_returns_the_same_response_as_the_slow_path(
    batches: list[list[Step_]], request: rpc_pb2.TxnRequest
) -> None:
    machine = StateMachine(MemoryBackend())
    apply(machine, batches)
    view = machine.store.peek()
    plan = plan_txn(request.SerializeToString())
    assert plan is not None
    assert not plan.is_write
    assert plan.is_serializable == kv_checks.is_serializable(request)
    expected = with_body(finished(read_txn(request, view)), view)
    assert PlanReplies([view.read_plan(plan)], are_txns=True)[0] == expected


SHORT_KEYS = st.sampled_from([b"a", b"b", b"c"])
MAPPED = st.builds(
    rpc_pb2.TxnRequest,
    compare=st.lists(compares(SHORT_KEYS), min_size=1, max_size=1),
    success=st.builds(
        lambda key, value: [{"request_put": {"key": key, "value": value}}],
        SHORT_KEYS,
        st.sampled_from([b"x", b"z" * 300]),
    ),
    failure=st.sampled_from([[], [{"request_range": {"key": b"a"}}]]),
)
"""The transactions that version 0.1.0 writes with a map."""


@pytest.mark.slow
@given(st.lists(MAPPED.map(rpc_pb2.TxnRequest.SerializeToString), min_size=1, max_size=12))
def test_mapped_transactions_of_older_members_apply_like_ordinary_ones(txns: list[bytes]) -> None:
    behind_maps = mapped_txns(txns)
    assert behind_maps is not None

    older = applied([[(OperationKind.MAPPED_TXN, txn) for txn in behind_maps]])

    assert older == applied([[(OperationKind.TXN, txn) for txn in txns]])
