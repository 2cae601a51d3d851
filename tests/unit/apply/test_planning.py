"""Puts and transactions are decoded to plans that mean the same as their messages."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from kvstore.apply.fast.planning import plan_put, plan_txn
from kvstore.mvcc.fast.plan import DELETE, PUT, READ, Plan, Step
from kvstore.rpc import kv_checks
from kvstore.rpc.fast import requests
from kvstore.wire.pb import rpc_pb2
from tests.support.storage.slices import finished
from tests.unit.apply.transactions import (
    _OPERANDS,
    OPS_MAX,
    PLANNED,
    PUTS,
    READS,
    any_txn,
    is_proposed,
)


def as_request(plan: Plan) -> rpc_pb2.TxnRequest:
    """Convert a plan back to a TxnRequest, with every operand set explicitly."""
    request = rpc_pb2.TxnRequest()
    for condition in plan.conditions:
        compare = request.compare.add(
            key=condition.key,
            target=condition.target,  # type: ignore[arg-type]
            result=condition.relation,  # type: ignore[arg-type]
        )
        name = _OPERANDS[condition.target]
        setattr(compare, name, condition.value if name == "value" else condition.number)
    for steps, branch in ((plan.steps, request.success), (plan.steps_otherwise(), request.failure)):
        for step in steps:
            _fill_operation(step, branch.add())
    return request


def _fill_operation(step: Step, operation: rpc_pb2.RequestOp) -> None:
    if step.action == READ:
        operation.request_range.key = step.key
        operation.request_range.serializable = step.is_serializable
    elif step.action == DELETE:
        operation.request_delete_range.key = step.key
        operation.request_delete_range.prev_kv = step.wants_previous
    else:
        assert step.action == PUT
        put = rpc_pb2.PutRequest(key=step.key, value=step.value)
        put.lease, put.prev_kv = step.lease, step.wants_previous
        operation.request_put.CopyFrom(put)


def check_reading(raw: bytes) -> bool:
    """Check that the plan of `raw` matches the library's decoding; return whether there is one."""
    plan = plan_txn(raw)
    if plan is None:
        return False
    expected = rpc_pb2.TxnRequest.FromString(raw)
    for compare in expected.compare:
        if compare.WhichOneof("target_union") is None:  # equivalent to a zero operand
            name = _OPERANDS[compare.target]
            setattr(compare, name, getattr(compare, name))
    assert as_request(plan) == expected
    return True


@pytest.mark.slow
@given(PLANNED)
def test_a_transaction_that_names_its_keys_has_a_plan(request: rpc_pb2.TxnRequest) -> None:
    assert check_reading(request.SerializeToString())


@pytest.mark.slow
@given(any_txn())
def test_a_transaction_with_other_features_is_never_planned_incorrectly(
    request: rpc_pb2.TxnRequest,
) -> None:
    check_reading(request.SerializeToString())


@pytest.mark.slow
@given(PLANNED, st.data())
def test_damaged_transactions_are_never_decoded_incorrectly(
    request: rpc_pb2.TxnRequest, data: st.DataObject
) -> None:
    raw = bytearray(request.SerializeToString())
    for _ in range(data.draw(st.integers(1, 2))):
        raw[data.draw(st.integers(0, len(raw) - 1))] = data.draw(st.integers(0, 255))
    check_reading(bytes(raw))
    check_reading(bytes(raw[: data.draw(st.integers(0, len(raw)))]))


@given(st.binary(max_size=40))
@example(b"")
@example(b"\x0a")
def test_arbitrary_bytes_are_decoded_as_the_library_decodes_them(raw: bytes) -> None:
    check_reading(raw)


@given(PUTS)
def test_a_put_has_the_plan_of_a_transaction_that_holds_it(put: rpc_pb2.PutRequest) -> None:
    plan = plan_put(put.SerializeToString())

    assert plan is not None
    assert as_request(plan) == rpc_pb2.TxnRequest(success=[rpc_pb2.RequestOp(request_put=put)])


@pytest.mark.slow
@given(st.one_of(PLANNED, any_txn()))
def test_a_planned_transaction_passes_validation_and_has_the_same_quota_cost(
    request: rpc_pb2.TxnRequest,
) -> None:
    planned = requests.cost_of_txns(
        [requests.checked_txn_plan(request.SerializeToString(), OPS_MAX)]
    )

    if planned is not None:
        cost, _ = planned
        assert is_proposed(request)
        assert cost == finished(kv_checks.txn_cost(request))


@given(PUTS)
def test_a_put_has_the_quota_cost_of_a_transaction_that_holds_it(put: rpc_pb2.PutRequest) -> None:
    plan = plan_put(put.SerializeToString())
    assert plan is not None
    cost = requests.cost_of_plan(plan)

    txn = rpc_pb2.TxnRequest(success=[rpc_pb2.RequestOp(request_put=put)])
    assert cost == finished(kv_checks.txn_cost(txn))


def reads_of(*keys: bytes, serializable: bool = False) -> list[rpc_pb2.RequestOp]:
    ranges = [rpc_pb2.RangeRequest(key=key, serializable=serializable) for key in keys]
    return [rpc_pb2.RequestOp(request_range=request) for request in ranges]


@pytest.mark.parametrize(
    ("failure", "reads_compared"),
    [
        pytest.param(reads_of(b"a", b"b"), True, id="the compared keys"),
        pytest.param(reads_of(b"b", b"a"), False, id="in another order"),
        pytest.param(reads_of(b"a"), False, id="fewer"),
        pytest.param(reads_of(b"a", b"b", b"c"), False, id="more"),
        pytest.param(reads_of(b"a", b"b", serializable=True), False, id="serializable"),
        pytest.param(
            [*reads_of(b"a"), rpc_pb2.RequestOp(request_delete_range={"key": b"b"})],
            False,
            id="a delete",
        ),
    ],
)
def test_the_failure_branch_is_built_lazily_only_if_it_reads_the_compared_keys(
    failure: list[rpc_pb2.RequestOp], *, reads_compared: bool
) -> None:
    compare = [rpc_pb2.Compare(key=key, version=0) for key in (b"a", b"b")]
    request = rpc_pb2.TxnRequest(compare=compare, failure=failure)

    plan = plan_txn(request.SerializeToString())

    assert plan is not None
    assert plan.reads_compared == reads_compared
    assert as_request(plan) == request


@pytest.mark.slow
@given(st.one_of(READS, PLANNED, any_txn()), st.data())
def test_only_read_only_transactions_get_a_read_only_plan(
    request: rpc_pb2.TxnRequest, data: st.DataObject
) -> None:
    raw = bytearray(request.SerializeToString())
    if raw and data.draw(st.booleans()):
        raw[data.draw(st.integers(0, len(raw) - 1))] = data.draw(st.integers(0, 255))
    plan = plan_txn(bytes(raw))
    if plan is not None and not plan.is_write:
        read = rpc_pb2.TxnRequest.FromString(bytes(raw))
        assert kv_checks.is_read_only(read)
        assert plan.is_serializable == kv_checks.is_serializable(read)
        finished(kv_checks.check_txn(read, plan.longest))


@pytest.mark.parametrize(("target", "count_max"), [("VERSION", 256), ("VALUE", 16)])
def test_a_transaction_with_too_many_compares_is_left_to_the_general_path(target, count_max):
    request = rpc_pb2.TxnRequest(compare=[{"key": b"k", "target": target}] * count_max)
    assert plan_txn(request.SerializeToString()) is not None
    request.compare.add(key=b"k", target=target)
    assert plan_txn(request.SerializeToString()) is None
