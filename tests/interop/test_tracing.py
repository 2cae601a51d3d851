"""A real OTLP receiver joins a client's and a member's spans; run by `scripts/tracing.sh`."""

import os

import grpc
import pytest
from opentelemetry.exporter.otlp.proto.grpc.trace_exporter import OTLPSpanExporter
from opentelemetry.instrumentation.grpc import client_interceptor
from opentelemetry.instrumentation.grpc.grpcext import intercept_channel
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

from kvstore.wire.pb import rpc_pb2, rpc_pb2_grpc
from tests.support.clusters.process import KVSTORED, ClusterProcess
from tests.support.ports import free_ports
from tests.support.tools.terminal import Terminal

pytestmark = pytest.mark.skipif(
    not os.environ.get("KVSTORE_OTEL_TUI"), reason="run by tests/interop/scripts/tracing.sh"
)


def test_one_trace_spans_the_client_and_the_member():
    port, http_port = free_ports(2)
    address = f"127.0.0.1:{port}"
    command = ["otel-tui", "--host=127.0.0.1", f"--grpc={port}", f"--http={http_port}"]
    flags = ["--enable-distributed-tracing", f"--distributed-tracing-address={address}"]
    with Terminal([*command, "--disable-internal-metrics"], size=(50, 200)) as receiver:
        receiver.wait_for("Traces")
        provider = TracerProvider(resource=Resource.create({"service.name": "shop"}))
        provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter(address, insecure=True)))
        with (
            ClusterProcess(KVSTORED, flags=flags) as cluster,
            grpc.insecure_channel(cluster.endpoints[0]) as channel,
        ):
            kv = rpc_pb2_grpc.KVStub(intercept_channel(channel, client_interceptor(provider)))
            with provider.get_tracer("shop").start_as_current_span("checkout"):
                kv.Put(rpc_pb2.PutRequest(key=b"order", value=b"1"))
            provider.shutdown()
            receiver.wait_for("checkout")
            assert cluster.members[0].stop() == 0  # which exports its spans
        receiver.type("\r")  # opens the first trace
        timeline = receiver.wait_for("Timeline") + receiver.wait_for("apply")
    for name in ("checkout", "/etcdserverpb.KV/Put", "queue", "commit"):
        assert name in timeline
