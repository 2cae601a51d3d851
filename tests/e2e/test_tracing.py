"""A member continues its callers' traces, and logs slow applies."""

import json
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2, trace_service_pb2_grpc

from kvstore.client import Client
from kvstore.wire.pb import rpc_pb2, rpc_pb2_grpc
from tests.support.clusters.process import KVSTORED, ClusterProcess, wait_until

pytestmark = pytest.mark.slow

TIMEOUT_S = 60


class Collector(trace_service_pb2_grpc.TraceServiceServicer):
    def __init__(self):
        self.spans = []
        self.server = grpc.server(ThreadPoolExecutor(1))
        trace_service_pb2_grpc.add_TraceServiceServicer_to_server(self, self.server)
        port = self.server.add_insecure_port("127.0.0.1:0")
        self.flags = [
            "--enable-distributed-tracing",
            f"--distributed-tracing-address=127.0.0.1:{port}",
        ]

    def Export(self, request, context):  # noqa: N802
        for resource in request.resource_spans:
            self.spans += [span for scope in resource.scope_spans for span in scope.spans]
        return trace_service_pb2.ExportTraceServiceResponse()

    def below(self, parent: bytes) -> dict:
        """Wait for the spans of `parent`; return them by name."""

        def children():
            return {span.name: span for span in self.spans if span.parent_span_id == parent}

        wait_until(children, TIMEOUT_S, "no span arrived")
        return children()


@pytest.fixture
def collector(monkeypatch):
    monkeypatch.setenv("OTEL_BSP_SCHEDULE_DELAY", "50")
    collector = Collector()
    collector.server.start()
    yield collector
    collector.server.stop(None).wait()


def parent(number: int, flags: str = "01") -> list[tuple[str, str]]:
    return [("traceparent", f"00-{number:032x}-{number:016x}-{flags}")]


def test_a_write_through_any_member_has_its_phases_in_the_callers_trace(collector):
    with ClusterProcess(KVSTORED, 3, flags=collector.flags) as cluster:
        for number, endpoint in enumerate(cluster.endpoints, 1):
            request = rpc_pb2.PutRequest(key=b"order", value=b"confidential")
            with grpc.insecure_channel(endpoint) as channel:
                rpc_pb2_grpc.KVStub(channel).Put(request, metadata=parent(number))
            put = collector.below(number.to_bytes(8))["etcdserverpb.KV/Put"]
            phases = [collector.below(put.span_id)[name] for name in ("queue", "commit", "apply")]
            starts = [phase.start_time_unix_nano for phase in phases]
            ends = [phase.end_time_unix_nano for phase in phases]
            assert [*starts, put.end_time_unix_nano] == [put.start_time_unix_nano, *ends]
    assert not any(b"confidential" in span.SerializeToString() for span in collector.spans)


def test_every_kind_of_call_follows_its_callers_decision(collector):
    with ClusterProcess(KVSTORED, flags=collector.flags) as cluster:
        (endpoint,) = cluster.endpoints
        with grpc.insecure_channel(endpoint) as channel:
            kv, get = rpc_pb2_grpc.KVStub(channel), rpc_pb2.RangeRequest(key=b"k0")
            for number in range(8):
                kv.Put(rpc_pb2.PutRequest(key=b"k%d" % number, value=bytes(400_000)))
            kv.Range(get, metadata=[*parent(9, "00"), ("tracestate", "not a state")])
            kv.Range(get, metadata=[("traceparent", "nonsense")])
            listed = kv.Range(rpc_pb2.RangeRequest(key=b"k", range_end=b"l"), metadata=parent(1))
            assert len(listed.kvs) == 8
            with pytest.raises(grpc.RpcError):
                kv.Range(rpc_pb2.RangeRequest(key=b"k", revision=99), metadata=parent(2))
            create = rpc_pb2.WatchRequest(create_request=rpc_pb2.WatchCreateRequest(key=b"k"))
            watch = rpc_pb2_grpc.WatchStub(channel).Watch(iter([create]), metadata=parent(3))
            assert next(watch).created
            watch.cancel()
        request = urllib.request.Request(
            f"http://{endpoint}/v3/kv/put", json.dumps({"key": "aw=="}).encode(), dict(parent(4))
        )
        urllib.request.urlopen(request, timeout=TIMEOUT_S).close()
        spans = [collector.below(number.to_bytes(8)) for number in (1, 2, 3, 4)]
        assert "not a state" not in cluster.members[0].log()
    listing, future, watching, putting = (next(iter(named.values())) for named in spans)
    assert (listing.name, listing.status.message) == ("etcdserverpb.KV/Range", "")
    attributes = {pair.key: pair.value.string_value for pair in future.attributes}
    assert attributes["rpc.response.status_code"] == "OUT_OF_RANGE"
    assert (future.status.code, watching.status.code) == (0, 0), "neither is the server's fault"
    assert (watching.name, putting.name) == ("etcdserverpb.Watch/Watch", "etcdserverpb.KV/Put")
    assert {int.from_bytes(span.trace_id) for span in collector.spans} == {1, 2, 3, 4}


def test_calls_without_a_trace_are_sampled_and_a_dead_collector_stops_nothing(collector):
    flags = [*collector.flags, "--distributed-tracing-sampling-rate=1000000"]
    with ClusterProcess(KVSTORED, flags=[*flags, "--warning-apply-duration=1ns"]) as cluster:
        (member,) = cluster.members
        with Client(cluster.endpoints[0]) as client:
            client.put("key", "confidential")
            wait_until(lambda: "etcdserverpb.KV/Put" in collector.below(b""), TIMEOUT_S, "no put")
            collector.server.stop(None).wait()
            client.put("key", "confidential")
        member.wait_for_log("apply request took too long")
        assert member.metric("etcd_server_slow_apply_total") >= 2
        assert member.stop() == 0
        assert "confidential" not in member.log()
