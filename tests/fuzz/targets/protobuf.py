"""The hand-written protobuf decoders, against the protobuf library and the slow path's checks."""

from random import Random

from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import DecodeError
from google.protobuf.unknown_fields import UnknownFieldSet

from kvstore.apply.deep_txn import decode_deep_txn
from kvstore.apply.mapped_txn import mapped_txns, without_map
from kvstore.apply.requests import are_simple_puts, single_range_keys, split_simple_puts
from kvstore.base.errors import TooManyOperations
from kvstore.mvcc import key_value
from kvstore.mvcc.fast.plan import DELETE, READ, Step
from kvstore.rpc import kv_checks
from kvstore.rpc.fast import requests as fast
from kvstore.rpc.load.request_keys import keys_of
from kvstore.wire import protobuf, request_id
from kvstore.wire.pb import kv_pb2
from kvstore.wire.pb.rpc_pb2 import Compare, PutRequest, RangeRequest, RequestOp, TxnRequest
from kvstore.wire.protobuf import encode_varint, message_field
from tests.fuzz.inputs import Refused, padded, unless
from tests.fuzz.messages import filled
from tests.support.storage.slices import finished

PARSERS = (
    "wire/protobuf.py",
    "wire/request_id.py",
    "apply/requests.py",
    "apply/*_txn.py",
    "apply/fast/planning.py",
    "mvcc/key_value.py",
    "rpc/fast/requests.py",
    "rpc/load/request_keys.py",
)
_OPS_MAX = 128
_OPERANDS = ("version", "create_revision", "mod_revision", "value", "lease")


def single_key(*parts: bytes) -> bool:
    """The parts are a batch of puts, or of ranges."""
    batch = request_id.without_ids(list(parts))
    if is_fast := are_simple_puts(batch):
        for raw, (key, value) in zip(batch, split_simple_puts(batch), strict=True):
            assert PutRequest.FromString(raw) == PutRequest(key=key, value=value)
            kv_checks.check_put(PutRequest.FromString(raw))
    for is_serializable, find in ((False, single_range_keys), (True, fast.serializable_range_keys)):
        if (keys := find(batch)) is not None:
            expected = [RangeRequest(key=key, serializable=is_serializable) for key in keys]
            assert list(map(kv_checks.parse_range, batch)) == expected
            is_fast = True
    for raw in batch:
        named = keys_of("/etcdserverpb.KV/Put", raw)
        if (plan := fast.checked_put_plan(raw)) is not None:
            put = PutRequest.FromString(raw)
            kv_checks.check_put(put)
            assert list(map(_operation, plan.steps)) == [RequestOp(request_put=put)]
            assert named == (put.key, b"")
    return is_fast or plan is not None


def _single_key_seeds():
    for key in (b"k", b"k" * 130):
        for request in (
            PutRequest(key=key, value=key),
            PutRequest(key=key, value=b"v", lease=2**62, prev_kv=True),
            RangeRequest(key=key),
            RangeRequest(key=key, serializable=True),
        ):
            yield [request.SerializeToString()]
    yield [padded(request_id.TAG, request_id.ID_BYTES) + b"\x0a\x01k"]


def transaction(*parts: bytes) -> bool:
    """A part is two field numbers that wrap it (or 0), a number of copies, and the content."""
    raw = b""
    for part in parts:
        (outer, inner, copies), content = padded(part, 3), part[3:]
        for number in filter(None, (inner % 8, outer % 4)):
            content = message_field(number, content)
        raw += content * {17: 17, 255: 257}.get(copies, 1)
    keys_of("/etcdserverpb.KV/Txn", raw)
    expected = unless(DecodeError, TxnRequest.FromString, raw)
    if (plan := fast.checked_txn_plan(raw, _OPS_MAX)) is not None:
        finished(kv_checks.check_txn(expected, _OPS_MAX))
        assert list(map(_operation, plan.steps)) == list(expected.success)
        assert list(map(_operation, plan.steps_otherwise())) == list(expected.failure)
        for ours, theirs in zip(plan.conditions, expected.compare, strict=True):
            assert (ours.key, b"") == (theirs.key, theirs.range_end)
            assert (ours.target, ours.relation) == (theirs.target, theirs.result)
            operand = ours.value if ours.target == Compare.VALUE else ours.number
            assert operand == getattr(theirs, _OPERANDS[ours.target])
        assert plan.is_write != kv_checks.is_read_only(expected)
        assert plan.is_serializable == kv_checks.is_serializable(expected)
        assert fast.cost_of_plan(plan) == finished(kv_checks.txn_cost(expected))
    deep = unless((DecodeError, TooManyOperations), decode_deep_txn, raw)
    assert deep is not None or plan is None
    if deep is not None and expected is not None:
        deep.DiscardUnknownFields()
        expected.DiscardUnknownFields()
        assert deep == expected
    if (mapped := mapped_txns([raw])) is not None and expected is not None:
        assert without_map(*mapped) == raw
        assert (len(expected.compare), len(expected.success)) == (1, 1)
    return plan is not None


def _operation(step: Step) -> RequestOp:
    if step.action == READ:
        return RequestOp(request_range={"key": step.key, "serializable": step.is_serializable})
    common = {"key": step.key, "prev_kv": step.wants_previous}
    if step.action == DELETE:
        return RequestOp(request_delete_range=common)
    return RequestOp(request_put=common | {"value": step.value, "lease": step.lease})


def _transaction_seeds():
    key, value = b"\x0a\x01k", b"\x12\x01v"
    for target, name in enumerate(_OPERANDS):
        operand = {name: b"v" if name == "value" else 2**62}
        compare = Compare(key=b"k", target=target, result=target % 4, **operand)
        yield [b"\1\0\1" + compare.SerializeToString(), b"\2\2\1" + key + value, b"\3\1\1" + key]
    yield [b"\2\3\1" + key + b"\x18\x01", b"\3\1\1" + key + b"\x38\x01"]
    for seed in range(4):
        yield Refused([b"\2\4\1" + filled(TxnRequest(), Random(seed)).SerializeToString()])
    yield Refused([b"\3\1\x11" + key])


def any_message(*parts: bytes) -> bool:
    raw = b"".join(parts)
    ours = unless(protobuf.MalformedProtobuf, protobuf.fields, raw)
    if (message := unless(DecodeError, Empty.FromString, raw)) is None:
        return False  # ours also accepts padded tags and lengths, as Go does
    expected = [(f.field_number, f.wire_type, f.data) for f in UnknownFieldSet(message)]
    if any(wire_type == 3 or not number for number, wire_type, _ in expected):
        assert ours is None  # a group, or a number that the library checks only in known types
        return False
    assert expected == [
        (number, wire_type, int.from_bytes(value, "little") if wire_type in {1, 5} else value)
        for number, wire_type, value in ours
    ]
    return True


def stored_key_value(*parts: bytes) -> bool:
    kv = unless(DecodeError, kv_pb2.KeyValue.FromString, b"".join(parts))
    if kv is None or not kv.key or min(kv.create_revision, kv.mod_revision, kv.version) <= 0:
        return False
    kv.DiscardUnknownFields()
    revisions, rest = (kv.create_revision, kv.mod_revision), (kv.version, kv.value, kv.lease)
    stored = key_value.encode_key_value(kv.key, *map(encode_varint, revisions), *rest)
    assert stored == kv.SerializeToString()
    assert key_value.decode_key_value(stored) == (kv.key, *revisions, *rest)
    assert key_value.key_of(stored) == kv.key
    assert key_value.key_field_of(stored) == kv_pb2.KeyValue(key=kv.key).SerializeToString()
    assert key_value.create_revision_of(stored) == kv.create_revision
    kv.value = b""
    assert key_value.without_value(stored) == kv.SerializeToString()
    return True


def _key_value_seeds():
    for lease in (0, -7):
        yield [key_value.encode_key_value(b"key", b"\x01", b"\x81\x01", 2, b"value", lease)]


CHECKS = {
    single_key: _single_key_seeds,
    transaction: _transaction_seeds,
    any_message: _key_value_seeds,
    stored_key_value: _key_value_seeds,
}
