"""Hypothesis strategies for puts and transactions, with and without a plan."""

from hypothesis import strategies as st

from kvstore.base.errors import RpcError
from kvstore.rpc import kv_checks
from kvstore.wire.pb import rpc_pb2
from tests.support.storage.slices import finished

_COMPARE = rpc_pb2.Compare
_OPERANDS = ("version", "create_revision", "mod_revision", "value", "lease")
"""The operand field of each compare target."""
GRANTED, MISSING = 5, 2**62 + 7
"""Lease IDs."""
OPS_MAX = 3
KEYS = st.sampled_from([b"a", b"b", b"c", b"long" * 12, b"longer" * 40])
VALUES = st.sampled_from([b"", b"x", b"y" * 50, b"z" * 300, b"w" * 20_000])
NUMBERS = st.sampled_from([0, 1, 2, 3, 5, 130, 2**40])
LEASES = st.sampled_from([0, 0, 0, GRANTED, GRANTED, MISSING])


@st.composite
def compares(draw: st.DrawFn, keys: st.SearchStrategy[bytes] = KEYS) -> rpc_pb2.Compare:
    target = draw(st.sampled_from(_COMPARE.CompareTarget.values()))
    compare = rpc_pb2.Compare(
        key=draw(keys),
        target=target,
        result=draw(st.sampled_from(_COMPARE.CompareResult.values())),
    )
    name = draw(st.sampled_from([_OPERANDS[target], None]))
    if name == "value":
        compare.value = draw(st.sampled_from([b"", b"x", b"y" * 50]))
    elif name is not None:
        setattr(compare, name, draw(NUMBERS))
    return compare


PUTS = st.builds(rpc_pb2.PutRequest, key=KEYS, value=VALUES, lease=LEASES, prev_kv=st.booleans())
DELETES = st.builds(rpc_pb2.DeleteRangeRequest, key=KEYS, prev_kv=st.booleans())
READ_OPERATIONS = st.builds(
    rpc_pb2.RequestOp,
    request_range=st.builds(rpc_pb2.RangeRequest, key=KEYS, serializable=st.booleans()),
)
OPERATIONS = st.one_of(
    st.builds(rpc_pb2.RequestOp, request_put=PUTS),
    st.builds(rpc_pb2.RequestOp, request_delete_range=DELETES),
    READ_OPERATIONS,
)


def changed_key(operation: rpc_pb2.RequestOp) -> bytes:
    return operation.request_put.key or operation.request_delete_range.key


def changing_each_key_once(branch: list[rpc_pb2.RequestOp]) -> list[rpc_pb2.RequestOp]:
    """Drop repeated changes of a key, which validation would refuse."""
    first = {changed_key(operation): operation for operation in reversed(branch)}
    return [
        operation
        for operation in branch
        if not changed_key(operation) or first[changed_key(operation)] is operation
    ]


BRANCHES = st.lists(OPERATIONS, max_size=4).map(changing_each_key_once)


@st.composite
def planned(draw: st.DrawFn) -> rpc_pb2.TxnRequest:
    """Draw a write transaction that has a plan."""
    request = rpc_pb2.TxnRequest(
        compare=draw(st.lists(compares(), max_size=3)),
        success=draw(BRANCHES),
        failure=draw(BRANCHES),
    )
    if draw(st.booleans()):  # the failure branch that Kubernetes sends, or a variant of it
        reads = [
            rpc_pb2.RequestOp(request_range={"key": compare.key}) for compare in request.compare
        ]
        place = draw(st.integers(0, 2 * len(reads)))
        reads[place : place + draw(st.integers(0, 1))] = draw(st.lists(OPERATIONS, max_size=1))
        del request.failure[:]
        request.failure.extend(reads)
    if not any(map(changed_key, [*request.success, *request.failure])):
        request.success.add(request_put=draw(PUTS))
    return request


PLANNED = planned()


@st.composite
def any_txn(draw: st.DrawFn) -> rpc_pb2.TxnRequest:
    """Draw a transaction with a plan, and add a feature that plans may not support."""
    request = draw(PLANNED)
    key = draw(KEYS)
    what = draw(st.integers(0, 9))
    if what == 0:
        request.compare.add(key=key, range_end=b"\0")
        return request
    if what == 1:
        request.compare.add(key=key, version=-1)
        return request
    more = draw(st.sampled_from([request.success, request.failure])).add()
    match what:
        case 2:
            more.request_range.key, more.request_range.range_end = key, b"q"
        case 3:
            more.request_range.key, more.request_range.revision = key, draw(st.integers(-1, 9))
        case 4:
            more.request_put.key, more.request_put.ignore_value = key, True
        case 5:
            more.request_put.key, more.request_put.ignore_lease = key, True
        case 6:
            more.request_delete_range.key, more.request_delete_range.range_end = key, b"\0"
        case 7:
            more.request_txn.CopyFrom(draw(PLANNED))
        case 8:
            more.request_range.key, more.request_range.count_only = key, True
        case _:
            more.request_put.key, more.request_put.value = b"k" * 600, b"x"
    return request


def is_proposed(request: rpc_pb2.TxnRequest) -> bool:
    """Whether a transaction passes the slow path's validation and is proposed."""
    try:
        finished(kv_checks.check_txn(request, OPS_MAX))
    except RpcError:
        return False
    return not kv_checks.is_read_only(request)


RANGES = st.lists(READ_OPERATIONS, max_size=3)
READS = st.builds(
    rpc_pb2.TxnRequest, compare=st.lists(compares(), max_size=3), success=RANGES, failure=RANGES
)
