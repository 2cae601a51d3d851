"""JSON requests are parsed as by etcd's gateway; expectations were recorded from etcd 3.7."""

import base64
import json
from collections.abc import Iterator

import pytest
from google.protobuf.json_format import MessageToJson
from google.protobuf.message import Message
from hypothesis import given
from hypothesis import strategies as st

from kvstore.rpc.gateway.message_text import json_of
from kvstore.rpc.gateway.protojson import read_message
from kvstore.rpc.gateway.routes import ROUTES
from kvstore.wire.pb import rpc_pb2


def read(text: str, message: Message) -> Message:
    def whole() -> Iterator[int]:
        end = yield from read_message(text, 0, message)
        assert end == len(text)

    assert all(work > 0 for work in whole())
    return message


def range_request(text: str) -> rpc_pb2.RangeRequest:
    request = rpc_pb2.RangeRequest()
    read(text, request)
    return request


@pytest.mark.parametrize(
    ("text", "key"),
    [
        ("", b""),
        ("YQ==", b"a"),
        ("YQ", b"a"),
        ("YWI", b"ab"),
        ("ab==", b"i"),
        ("_-8=", b"\xff\xef"),
        ("_-8", b"\xff\xef"),
        ("/+8=", b"\xff\xef"),
        (r"YWJj\n", b"abc"),
        (r"YW\r\nJj", b"abc"),
    ],
)
def test_base64_may_be_url_safe_and_unpadded(text: str, key: bytes) -> None:
    assert range_request(f'{{"key":"{text}"}}').key == key


@pytest.mark.parametrize(
    "value",
    [
        '"app.name"',
        '"a b"',
        '"a"',
        '"abcde"',
        '"YQ="',
        '"YWI=="',
        '"YWJj===="',
        '"===="',
        '"="',
        '"/-8="',
        '"YQ==YQ=="',
        '" YQ=="',
        r'"YQ==\n"',
        r'"YWI\n"',
        '"é"',
        r'"\ud800"',
        "1",
        "true",
        '["YQ=="]',
        "{}",
    ],
)
def test_invalid_base64_is_rejected_in_every_bytes_field(value: str) -> None:
    fields = [
        (route.request, field.name)
        for route in ROUTES.values()
        for field in route.request.DESCRIPTOR.fields
        if field.type == field.TYPE_BYTES
    ]
    assert len(fields) > 10
    for request, name in fields:
        with pytest.raises(ValueError, match="invalid value for bytes field"):
            read(f'{{"{name}":{value}}}', request())


@pytest.mark.parametrize(
    ("value", "number"),
    [
        ("1", 1),
        ('"1"', 1),
        ("1.0", 1),
        ('"1.0"', 1),
        ("1e3", 1000),
        ("10e-1", 1),
        ("-0", 0),
        ("0e5", 0),
        ("9223372036854775807", (1 << 63) - 1),
        ('"-9223372036854775808"', -(1 << 63)),
        ("null", 0),
    ],
)
def test_a_number_may_be_a_string_and_have_an_exponent(value: str, number: int) -> None:
    assert range_request(f'{{"limit":{value}}}').limit == number


@pytest.mark.parametrize(
    "value",
    [
        "1.5",
        '"+1"',
        '" 1"',
        '"1 "',
        '""',
        '"01"',
        '"0x1"',
        '"1_0"',
        '"a"',
        "9223372036854775808",
        '"-9223372036854775809"',
        "1e19",
        "1e400",
        '"1e999999999999999999999"',
        "1" * 5000,
        "true",
        "[]",
        "{}",
    ],
)
def test_non_integers_and_out_of_range_numbers_are_rejected(value: str) -> None:
    with pytest.raises(ValueError, match="invalid value for int64 field limit"):
        range_request(f'{{"limit":{value}}}')


@pytest.mark.parametrize(
    ("value", "order"),
    [('"DESCEND"', 2), ("2", 2), ("2.0", 2), ("7", 7), ('"descend"', 0), ('"2"', 0), ("null", 0)],
)
def test_an_enum_accepts_names_and_numbers_and_ignores_unknown_names(
    value: str, order: int
) -> None:
    assert range_request(f'{{"sort_order":{value}}}').sort_order == order


def test_both_field_names_are_accepted_and_unknown_fields_are_ignored() -> None:
    request = range_request('{"rangeEnd":"YQ==","keys_only":true,"KEY":1,"other":{"a":[null]}}')
    assert request == rpc_pb2.RangeRequest(range_end=b"a", keys_only=True)


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ('{"success":[],"success":[]}', 'duplicate field "success"'),
        ('{"success":[{"request_range":{},"requestRange":{}}]}', 'duplicate field "requestRange"'),
        ('{"success":[{"request_range":{},"request_put":{}}]}', "RequestOp.request is already set"),
        ('{"success":[null]}', "unexpected token null"),
        ('{"success":{}}', "a list is expected"),
        ("[]", "an object is expected"),
        ("null", "an object is expected"),
        ('{"success":[],}', "syntax error"),
        ("{", "syntax error"),
        ('{"a":NaN}', "NaN is not a valid JSON number"),
        ('{"a":' * 100_000, "max recursion depth"),
        ('{"success":[{"request_txn":' * 60 + "{}" + "}]}" * 60, "max recursion depth"),
    ],
)
def test_json_that_does_not_match_the_message_is_rejected(text: str, says: str) -> None:
    with pytest.raises(ValueError, match=says):
        read(text, rpc_pb2.TxnRequest())


def test_null_leaves_a_field_and_a_oneof_unset() -> None:
    request = rpc_pb2.TxnRequest()
    read('{"compare":[{"version":null,"value":"YQ=="}],"success":null}', request)
    assert request == rpc_pb2.TxnRequest(compare=[rpc_pb2.Compare(value=b"a")])


@given(
    st.builds(
        rpc_pb2.RangeRequest,
        key=st.binary(),
        range_end=st.binary(),
        limit=st.integers(-(1 << 63), (1 << 63) - 1),
        sort_order=st.sampled_from([0, 1, 2]),
        serializable=st.booleans(),
    )
)
def test_json_round_trips(request: rpc_pb2.RangeRequest) -> None:
    assert range_request(json_of(request)) == request
    assert range_request(MessageToJson(request)) == request


@given(st.text(st.sampled_from("Aa9+/-_=\n. "), max_size=9))
def test_base64_is_strict(text: str) -> None:
    """Any accepted text is a valid encoding of the decoded bytes, ignoring newlines."""
    try:
        key = range_request(json.dumps({"key": text})).key
    except ValueError:
        return
    stripped = text.replace("\n", "").rstrip("=").replace("-", "+").replace("_", "/")
    assert len(stripped) == len(base64.b64encode(key).rstrip(b"="))
