import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore.apply.command import (
    Batch,
    BatchId,
    OperationKind,
    as_user,
    batch_id_of,
    check_batch,
    decode_as_user,
    decode_entry,
    encode_batch,
    encode_entry,
    stored_kind,
)
from kvstore.apply.mapped_txn import mapped_txns
from kvstore.auth import Identity
from kvstore.base.errors import CorruptWal
from kvstore.base.ids import MemberId
from kvstore.wire.pb import rpc_pb2

numbers = st.integers(0, 2**64 - 1)
batch_ids = st.builds(BatchId, numbers.map(MemberId), numbers, numbers)
ANY_PAYLOAD = set(OperationKind) - {
    OperationKind.AS_USER,
    OperationKind.CLUSTER_VERSION,
    OperationKind.SIMPLE_PUT,
    OperationKind.MAPPED_TXN,
}
operations = st.lists(
    st.tuples(
        st.sampled_from(sorted(ANY_PAYLOAD)).map(int),
        st.lists(st.binary(max_size=300), min_size=1, max_size=4),
    )
)


@pytest.mark.slow
@given(st.lists(st.tuples(batch_ids, operations)))
def test_an_entry_decodes_to_its_batches_in_order(batches: list[tuple[BatchId, list]]) -> None:
    entry = encode_entry([encode_batch(batch_id, content) for batch_id, content in batches])

    assert list(decode_entry(entry)) == [Batch(*batch, []) for batch in batches]


@pytest.mark.slow
@given(batch_ids, operations)
def test_a_batch_id_is_read_without_decoding_the_batch(batch_id: BatchId, content: list) -> None:
    encoded = encode_batch(batch_id, content)

    assert batch_id_of(encoded) == batch_id
    assert check_batch(encoded) == batch_id


@pytest.mark.slow
@given(batch_ids, operations, st.data())
def test_a_truncated_entry_stops_the_member(
    batch_id: BatchId, content: list, data: st.DataObject
) -> None:
    entry = encode_entry([encode_batch(batch_id, content)])
    length = data.draw(st.integers(2, len(entry) - 1))

    with pytest.raises(CorruptWal):
        list(decode_entry(entry[:length]))


@given(st.binary(max_size=200))
def test_bytes_from_a_peer_are_a_whole_batch_or_refused(received: bytes) -> None:
    try:
        check_batch(received)
    except ValueError:
        return
    assert [batch.id for batch in decode_entry(encode_entry([received]))] == [batch_id_of(received)]


@pytest.mark.parametrize(
    ("addresses", "decoded"),
    [
        (["a:1", "a:1", "a:1"], ["a:1"]),
        (["a:1", "", "[::1]:2"], ["a:1", "", "[::1]:2"]),
        (["a:1", "x" * 300, "a:1"], ["a:1", "", "a:1"]),
    ],
)
def test_a_batch_keeps_the_addresses_of_its_clients(addresses, decoded) -> None:
    content = [(1, [b"x", b"y"]), (2, [b"z"])]
    encoded = encode_batch(BatchId(MemberId(1), 2, 3), content, addresses)

    assert list(decode_entry(encode_entry([encoded]))) == [(check_batch(encoded), content, decoded)]
    for position in range(32, len(encoded)):
        for byte in (0, 2, 127, 255):
            damaged = encoded[:position] + bytes([byte]) + encoded[position + 1 :]
            with contextlib.suppress(ValueError):
                check_batch(damaged)
                (batch,) = decode_entry(encode_entry([damaged]))
                assert len(batch.addresses) in {0, 1, 3}


def test_an_entry_of_an_unknown_format_stops_the_member() -> None:
    with pytest.raises(CorruptWal, match="unknown format"):
        list(decode_entry(b"\x03"))


def test_a_batch_with_an_operation_of_unknown_kind_is_refused() -> None:
    encoded = encode_batch(BatchId(MemberId(1), 2, 3), [(99, [b""])])

    with pytest.raises(ValueError, match="99"):
        check_batch(encoded)


@given(st.text(max_size=50), st.integers(1, 2**64 - 1), st.sampled_from(OperationKind), st.binary())
def test_an_operation_wrapped_with_its_user_round_trips(
    name: str, revision: int, kind: OperationKind, payload: bytes
) -> None:
    user = Identity(name, revision)

    assert decode_as_user(as_user(user, kind, payload)) == (user, kind, payload)


@pytest.mark.parametrize(
    "payload",
    [
        b"",
        as_user(Identity("u", 1), 99, b""),
        as_user(Identity("u", 1), OperationKind.AS_USER, b""),
        as_user(Identity("u", 1), OperationKind.CLUSTER_VERSION, b""),
    ],
    ids=["cut short", "unknown operation", "nested", "cluster version"],
)
def test_a_malformed_as_user_operation_from_a_peer_is_refused(payload: bytes) -> None:
    encoded = encode_batch(BatchId(MemberId(1), 1, 1), [(OperationKind.AS_USER, [payload])])

    with pytest.raises(ValueError):  # noqa: PT011 - any refusal closes the link
        check_batch(encoded)


PUT = rpc_pb2.PutRequest(key=b"k", value=b"v")
TXN = rpc_pb2.TxnRequest(compare=[rpc_pb2.Compare(key=b"k")])
TXN.success.add().request_put.CopyFrom(PUT)


def test_simple_puts_and_mapped_txns_from_a_peer_are_accepted() -> None:
    (mapped,) = mapped_txns([TXN.SerializeToString()]) or []
    simple = [
        (int(OperationKind.SIMPLE_PUT), [PUT.SerializeToString()] * 2),
        (int(OperationKind.MAPPED_TXN), [mapped]),
    ]
    batch_id = BatchId(MemberId(1), 1, 1)

    assert check_batch(encode_batch(batch_id, simple)) == batch_id


@pytest.mark.parametrize(
    ("kind", "payload"),
    [
        (OperationKind.SIMPLE_PUT, rpc_pb2.PutRequest(key=b"k").SerializeToString()),
        (OperationKind.SIMPLE_PUT, b""),
        (OperationKind.MAPPED_TXN, TXN.SerializeToString()),
        (OperationKind.MAPPED_TXN, bytes(30) + TXN.SerializeToString()),
        (OperationKind.MAPPED_TXN, b""),
    ],
)
def test_a_peers_request_that_does_not_match_its_kind_is_refused(
    kind: OperationKind, payload: bytes
) -> None:
    simple = rpc_pb2.PutRequest(key=b"k", value=b"v").SerializeToString()
    payloads = [payload] if kind is OperationKind.MAPPED_TXN else [simple, payload]

    with pytest.raises(ValueError, match=r"malformed simple put|does not match its map"):
        check_batch(encode_batch(BatchId(MemberId(1), 1, 1), [(kind, payloads)]))


@pytest.mark.parametrize(
    ("key_bytes", "kind"), [(127, OperationKind.SIMPLE_PUT), (128, OperationKind.PUT)]
)
def test_a_simple_put_with_a_long_key_is_logged_in_a_form_that_older_members_accept(
    key_bytes: int, kind: OperationKind
) -> None:
    short = rpc_pb2.PutRequest(key=b"k", value=b"v").SerializeToString()
    other = rpc_pb2.PutRequest(key=b"k" * key_bytes, value=b"v").SerializeToString()

    assert stored_kind(OperationKind.SIMPLE_PUT, [short, other]) == kind


COMPARE, SUCCESS = {"key": b"k"}, {"request_put": PUT}


@pytest.mark.parametrize(
    "fields",
    [
        {"success": [{"request_range": {"key": b"k"}}]},
        {"success": [SUCCESS, SUCCESS]},
        {"success": [{"request_put": {"key": b"k", "prev_kv": True}}]},
        {"failure": [SUCCESS]},
        {"compare": [{"key": b"k", "result": 9}]},
        {"compare": [{"key": b"k", "range_end": b"l"}]},
        {"compare": [{"key": b"k", "version": -1}]},
        {"compare": [{"key": b"k", "version": 1, "range_end": b"l"}]},
    ],
)
def test_a_transaction_of_another_shape_has_no_map(fields) -> None:
    request = rpc_pb2.TxnRequest(**{"compare": [COMPARE], "success": [SUCCESS]} | fields)
    assert mapped_txns([request.SerializeToString()]) is None


def test_a_compared_key_that_overruns_its_field_has_no_map() -> None:
    assert mapped_txns([TXN.SerializeToString().replace(b"\x1a\x01k", b"\x1a\x02k")]) is None
