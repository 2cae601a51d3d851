"""The text of `/metrics`."""

import asyncio

from kvstore.base.errors import Code
from kvstore.rpc.call import StreamMethod, UnaryMethod
from kvstore.server.metrics.registry import as_go_writes
from kvstore.server.metrics.rpcs import RpcCollector
from kvstore.wire.grpc.tallies import Tallies

UNARY = UnaryMethod(lambda call, _: call.fail(1, ""))
PUT, WATCH = "/etcdserverpb.KV/Put", "/etcdserverpb.Watch/Watch"


def test_integer_values_and_bounds_have_no_decimal_point() -> None:
    text = b'a 1.0\na -7.0\na 0.5\nb{le="1.0"} 2.0\nb{le="0.5"} 1.5e+06\n# TYPE a untyped\n'
    assert as_go_writes(text) == (
        b'a 1\na -7\na 0.5\nb{le="1"} 2\nb{le="0.5"} 1.5e+06\n# TYPE a counter\n'
    )


def test_client_supplied_labels_are_not_reformatted() -> None:
    text = b'a{client_api_version="3.0",x="le=\\"1.0\\" 2.0"} 1\n'
    assert as_go_writes(text) == text


def test_calls_are_added_up_by_method_and_the_others_are_zero() -> None:
    tallies = Tallies()
    for version in ("3.5", "3.6"):
        tally = tallies.of(PUT, version, is_stream=False)
        tally.started += 3
        tally.sent += 2
        tally.ended[Code.RESOURCE_EXHAUSTED] += 1
    methods = {PUT: UNARY, WATCH: StreamMethod(lambda _: asyncio.Future())}  # type: ignore[arg-type]
    lines = RpcCollector(methods, tallies, ()).rows().decode().splitlines()

    put = 'grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} '
    watch = 'grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} '
    for line in (
        "grpc_server_started_total{" + put + "6",
        "grpc_server_msg_received_total{" + put + "6",
        "grpc_server_msg_sent_total{" + put + "4",
        'grpc_server_handled_total{grpc_code="OK",' + put + "4",
        'grpc_server_handled_total{grpc_code="ResourceExhausted",' + put + "2",
        'grpc_server_handled_total{grpc_code="Unknown",' + put + "0",
        "grpc_server_started_total{" + watch + "0",
        'grpc_server_handled_total{grpc_code="Canceled",' + watch + "0",
    ):
        assert line in lines
    assert len(lines) == 4 * 2 + 2 * (3 + len(Code))
