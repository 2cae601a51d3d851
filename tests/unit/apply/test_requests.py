import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from kvstore.apply.requests import (
    are_simple_puts,
    decode_put,
    single_range_keys,
    split_simple_puts,
)
from kvstore.rpc.fast.requests import serializable_range_keys
from kvstore.wire.pb import rpc_pb2

keys = st.binary(min_size=1, max_size=200)
values = st.one_of(st.binary(max_size=300), st.integers(16_370, 16_400).map(bytes))


def simple_put(raw: bytes) -> tuple[bytes, bytes] | None:
    """Return the key and value of a simple put, or None for any other request."""
    if not are_simple_puts([raw]):
        return None
    return split_simple_puts([raw])[0]


@given(keys, values)
def test_a_simple_put_is_decoded_as_the_library_decodes_it(key: bytes, value: bytes) -> None:
    raw = rpc_pb2.PutRequest(key=key, value=value).SerializeToString()

    found = simple_put(raw)

    if found is not None:
        assert found == (key, value)
    assert decode_put(raw)[:2] == (key, value)


@pytest.mark.parametrize("key_bytes", [3, 127, 128, 479])
def test_the_most_common_put_is_a_simple_put(key_bytes: int) -> None:
    raw = rpc_pb2.PutRequest(key=b"k" * key_bytes, value=b"x" * 5000).SerializeToString()

    assert simple_put(raw) == (b"k" * key_bytes, b"x" * 5000)


def test_one_put_of_another_shape_leaves_all_of_them_to_the_library() -> None:
    simple = rpc_pb2.PutRequest(key=b"a", value=b"1").SerializeToString()
    leased = rpc_pb2.PutRequest(key=b"b", value=b"2", lease=7).SerializeToString()

    assert are_simple_puts([simple, simple])
    assert not are_simple_puts([simple, leased])


requests = st.builds(
    rpc_pb2.PutRequest,
    key=keys,
    value=values,
    lease=st.integers(-5, 5),
    prev_kv=st.booleans(),
    ignore_value=st.booleans(),
    ignore_lease=st.booleans(),
)


@given(requests)
def test_a_put_with_any_other_field_is_left_to_the_library(request: rpc_pb2.PutRequest) -> None:
    raw = request.SerializeToString()
    others = (request.lease, request.prev_kv, request.ignore_value, request.ignore_lease)

    assert decode_put(raw) == (request.key, request.value, *others)
    if any(others):
        assert simple_put(raw) is None


@given(st.binary(max_size=64))
@example(b"\x0a\x00\x12\x00")
@example(b"\x0a\x01a\x12\x80")
@example(b"\x0a\x85" + bytes(133))
def test_manual_decoding_of_arbitrary_bytes_matches_the_library(raw: bytes) -> None:
    found = simple_put(raw)
    if found is not None:
        assert decode_put(raw)[:2] == found
    keys = single_range_keys([raw])
    if keys is not None:
        assert rpc_pb2.RangeRequest.FromString(raw) == rpc_pb2.RangeRequest(key=keys[0])
    keys = serializable_range_keys([raw])
    if keys is not None:
        expected = rpc_pb2.RangeRequest(key=keys[0], serializable=True)
        assert rpc_pb2.RangeRequest.FromString(raw) == expected


@given(st.binary(min_size=1, max_size=127) | st.binary(min_size=128, max_size=600))
def test_a_single_key_range_is_decoded_manually(key: bytes) -> None:
    raw = rpc_pb2.RangeRequest(key=key).SerializeToString()
    serializable = rpc_pb2.RangeRequest(key=key, serializable=True).SerializeToString()

    assert single_range_keys([raw, raw]) == [key, key]
    assert serializable_range_keys([serializable, serializable]) == [key, key]
    assert single_range_keys([serializable]) is None
    assert single_range_keys([raw, serializable]) is None
    assert serializable_range_keys([serializable, raw]) is None
