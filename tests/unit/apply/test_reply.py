from hypothesis import given
from hypothesis import strategies as st

from kvstore.apply.reply import range_kvs
from kvstore.wire.pb import kv_pb2, rpc_pb2

VALUES = st.lists(st.sampled_from([0, 1, 120, 127, 128, 16_383, 70_000]).map(bytes), max_size=6)


@given(VALUES)
def test_spliced_key_values_match_the_protobuf_encoding(values: list[bytes]) -> None:
    kvs = [kv_pb2.KeyValue(key=b"%d" % number, value=value) for number, value in enumerate(values)]
    spliced = range_kvs([kv.SerializeToString() for kv in kvs])
    assert rpc_pb2.RangeResponse.FromString(spliced) == rpc_pb2.RangeResponse(kvs=kvs)
