from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore.backend.backend import SLICE
from kvstore.base.errors import (
    DuplicateKey,
    InvalidRequest,
    InvalidSortOption,
    KeyNotFound,
    KeyNotProvided,
    LeaseProvided,
    RequestRefused,
    TooManyOperations,
    ValueProvided,
)
from kvstore.rpc import kv_checks
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.pb.rpc_pb2 import (
    Compare,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from tests.support.storage.slices import finished

OPS_MAX = 4


def check_txn(request: TxnRequest, ops_max: int) -> int:
    """Validate a transaction to completion; return the number of slices that it took."""
    return 1 + sum(1 for _ in kv_checks.check_txn(request, ops_max))


def txn_cost(request: TxnRequest) -> int:
    return finished(kv_checks.txn_cost(request))


def put(key: bytes) -> RequestOp:
    return RequestOp(request_put=PutRequest(key=key))


def delete(key: bytes, range_end: bytes = b"") -> RequestOp:
    return RequestOp(request_delete_range=DeleteRangeRequest(key=key, range_end=range_end))


def get(key: bytes, *, serializable: bool = False) -> RequestOp:
    return RequestOp(request_range=RangeRequest(key=key, serializable=serializable))


def nested(*success: RequestOp, failure: tuple[RequestOp, ...] = ()) -> RequestOp:
    return RequestOp(request_txn=TxnRequest(success=success, failure=failure))


@pytest.mark.parametrize(
    ("request_", "refusal"),
    [
        (RangeRequest(), KeyNotProvided),
        (RangeRequest(key=b"k", sort_order=3), InvalidSortOption),
        (RangeRequest(key=b"k", sort_target=5), InvalidSortOption),
        (RangeRequest(sort_order=3), KeyNotProvided),
    ],
)
def test_an_invalid_range_reports_its_first_error(
    request_: RangeRequest, refusal: type[RequestRefused]
) -> None:
    with pytest.raises(refusal):
        kv_checks.check_range(request_)


@pytest.mark.parametrize(
    ("request_", "refusal"),
    [
        (PutRequest(value=b"v", ignore_value=True), KeyNotProvided),
        (PutRequest(key=b"k", value=b"v", ignore_value=True, ignore_lease=True), ValueProvided),
        (PutRequest(key=b"k", lease=1, ignore_lease=True), LeaseProvided),
    ],
)
def test_an_invalid_put_reports_its_first_error(
    request_: PutRequest, refusal: type[RequestRefused]
) -> None:
    with pytest.raises(refusal):
        kv_checks.check_put(request_)


def test_malformed_protobuf_is_rejected() -> None:
    for parse in (kv_checks.parse_range, kv_checks.parse_delete_range, kv_checks.parse_txn):
        with pytest.raises(InvalidRequest):
            parse(b"\xff\xff")


@pytest.mark.parametrize(
    ("request_", "refusal"),
    [
        (TxnRequest(success=[put(b"a")] * (OPS_MAX + 1)), TooManyOperations),
        (TxnRequest(compare=[Compare(key=b"a")] * (OPS_MAX + 1)), TooManyOperations),
        (TxnRequest(compare=[Compare()], success=[put(b"")]), KeyNotProvided),
        (TxnRequest(failure=[put(b"")]), KeyNotProvided),
        (TxnRequest(success=[delete(b"")]), KeyNotProvided),
        (TxnRequest(success=[RequestOp()]), KeyNotFound),
        # A nested transaction's limit is the overall limit minus its parent's longest list.
        (
            TxnRequest(success=[get(b"a"), get(b"b"), nested(get(b"c"), get(b"d"))]),
            TooManyOperations,
        ),
    ],
)
def test_an_invalid_transaction_reports_its_first_error(
    request_: TxnRequest, refusal: type[RequestRefused]
) -> None:
    with pytest.raises(refusal):
        check_txn(request_, OPS_MAX)


@pytest.mark.parametrize(
    "operations",
    [
        [put(b"a"), put(b"a")],
        [put(b"b"), delete(b"a", b"c")],
        [delete(b"b"), put(b"b")],
        [put(b"a"), nested(put(b"a"))],
        [nested(put(b"a")), nested(failure=(put(b"a"),))],
        [nested(put(b"b")), delete(b"a", b"c")],
        [nested(delete(b"a", b"c")), put(b"b")],
        [nested(delete(b"a", b"c")), nested(put(b"b"))],
    ],
)
def test_overlapping_writes_in_one_branch_are_rejected(operations: list[RequestOp]) -> None:
    for request in (TxnRequest(success=operations), TxnRequest(failure=operations)):
        with pytest.raises(DuplicateKey):
            check_txn(request, 128)


@pytest.mark.parametrize(
    "operations",
    [
        [delete(b"a", b"c"), delete(b"b")],
        [get(b"a"), put(b"a")],
        # The branches of one nested transaction exclude each other.
        [nested(put(b"a"), failure=(put(b"a"),))],
        # Two overlaps that etcd does not detect either.
        [put(b"b"), delete(b"a", b"\0")],
        [nested(put(b"b")), nested(delete(b"a", b"c"))],
    ],
)
def test_disjoint_writes_are_accepted(operations: list[RequestOp]) -> None:
    check_txn(TxnRequest(success=operations), 128)


def test_the_two_branches_of_a_transaction_may_write_the_same_key() -> None:
    check_txn(TxnRequest(success=[put(b"a")], failure=[put(b"a")]), 128)


def test_a_transaction_is_read_only_if_it_contains_only_ranges() -> None:
    assert kv_checks.is_read_only(TxnRequest())
    assert kv_checks.is_read_only(TxnRequest(success=[get(b"a")], failure=[get(b"b")]))
    assert not kv_checks.is_read_only(TxnRequest(failure=[put(b"a")]))
    assert not kv_checks.is_read_only(TxnRequest(success=[nested(get(b"a"))]))


def test_a_transaction_is_serializable_if_every_range_is() -> None:
    local, barrier = get(b"a", serializable=True), get(b"b")

    assert kv_checks.is_serializable(TxnRequest())
    assert kv_checks.is_serializable(TxnRequest(success=[local]))
    assert not kv_checks.is_serializable(TxnRequest(success=[local], failure=[barrier]))


def test_the_cost_of_a_transaction_is_that_of_its_costlier_branch() -> None:
    cheap = [put(b"k")]
    dear = [nested(put(b"key1"), put(b"key2")), get(b"x"), delete(b"y")]

    assert txn_cost(TxnRequest(success=cheap, failure=dear)) == 2 * (256 + 4)
    assert txn_cost(rpc_pb2.TxnRequest(success=[get(b"x")])) == 0


Writes = tuple[set[bytes], list[tuple[bytes, bytes]]]


def writes_of(operations: Sequence[RequestOp]) -> Writes:
    """A naive model of the overlap check, which compares every put with all earlier writes."""
    puts: set[bytes] = set()
    deletes = [
        (operation.request_delete_range.key, operation.request_delete_range.range_end)
        for operation in operations
        if operation.HasField("request_delete_range")
    ]

    def add_put(key: bytes) -> None:
        if key in puts or any(
            key == start if not end else start <= key < end for start, end in deletes
        ):
            raise DuplicateKey
        puts.add(key)

    for operation in operations:
        if operation.HasField("request_txn"):
            then, otherwise = (
                writes_of(operation.request_txn.success),
                writes_of(operation.request_txn.failure),
            )
            for key in then[0] | otherwise[0]:
                add_put(key)
            deletes += then[1] + otherwise[1]
    for operation in operations:
        if operation.HasField("request_put"):
            add_put(operation.request_put.key)
    return puts, deletes


KEYS = st.sampled_from([b"a", b"b", b"c", b"d", b"e", b"f"])
OPERATIONS = st.recursive(
    st.builds(put, KEYS) | st.builds(delete, KEYS, KEYS | st.sampled_from([b"", b"\0"])),
    lambda inner: st.builds(
        lambda success, failure: nested(*success, failure=failure),
        st.lists(inner, max_size=3),
        st.lists(inner, max_size=3),
    ),
    max_leaves=6,
)


@pytest.mark.slow
@given(st.lists(OPERATIONS, max_size=3))
def test_overlap_detection_matches_the_model(operations: list[RequestOp]) -> None:
    try:
        writes_of(operations)
    except DuplicateKey:
        with pytest.raises(DuplicateKey):
            check_txn(TxnRequest(success=operations), 128)
    else:
        check_txn(TxnRequest(success=operations), 128)


@pytest.mark.parametrize("is_nested", [False, True])
def test_thousands_of_puts_and_deletes_are_checked_in_a_linear_number_of_slices(
    *, is_nested: bool
) -> None:
    count = 3000
    pairs = [(put(b"new/%d" % n), delete(b"old/%d/" % n, b"old/%d0" % n)) for n in range(count)]
    operations = [nested(*pair) for pair in pairs] if is_nested else [*sum(pairs, ())]

    slices = check_txn(TxnRequest(success=operations), 100_000)

    assert 2 * count / SLICE < slices < 8 * count / SLICE
    with pytest.raises(DuplicateKey):
        check_txn(TxnRequest(success=[*operations, put(b"old/1234/k")]), 100_000)
