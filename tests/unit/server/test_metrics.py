"""The text of `/metrics`."""

import asyncio

from prometheus_client.parser import text_string_to_metric_families

from kvstore.base.errors import Code
from kvstore.base.histogram import Histogram
from kvstore.rpc.call import StreamMethod, UnaryMethod
from kvstore.server.metrics.exposition import text_of
from kvstore.server.metrics.families import counter, gauge, histogram, labelled
from kvstore.server.metrics.rpcs import RpcCollector
from kvstore.wire.grpc.tallies import Tallies

UNARY = UnaryMethod(lambda call, _: call.fail(1, ""))
PUT, WATCH = "/etcdserverpb.KV/Put", "/etcdserverpb.Watch/Watch"


def test_numbers_and_types_are_written_as_go_writes_them() -> None:
    seconds = Histogram((0.5, 1.0))
    seconds.observe(0.75, 2)
    families = [
        gauge("a", "A.", -7),
        counter("b_total", "B.", 1_500_000),
        counter("c", "C.", float("inf")),
        histogram("d", "D.", seconds),
    ]
    assert text_of(families).decode().splitlines() == [
        *("# HELP a A.", "# TYPE a gauge", "a -7"),
        *("# HELP b_total B.", "# TYPE b_total counter", "b_total 1.5e+06"),
        *("# HELP c C.", "# TYPE c counter", "c +Inf"),
        *("# HELP d D.", "# TYPE d histogram", 'd_bucket{le="0.5"} 0', 'd_bucket{le="1"} 2'),
        *('d_bucket{le="+Inf"} 2', "d_count 2", "d_sum 1.5"),
    ]


def test_client_supplied_labels_are_escaped_but_not_reformatted() -> None:
    labels = {"client_api_version": "3.0", "x": 'le="1.0"} 2.0\n\\n é'}
    text = text_of([labelled("a", "Two\nlines.", labels, 1)]).decode()

    (family,) = text_string_to_metric_families(text)
    assert (family.documentation, family.samples[0].labels) == ("Two\nlines.", labels)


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
