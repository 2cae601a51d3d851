"""gRPC's own reflection client, against a real member."""

import queue
import re
from collections.abc import Iterator
from urllib.request import urlopen

import grpc
import pytest
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass
from grpc_reflection.v1alpha import reflection_pb2, reflection_pb2_grpc
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import (
    ProtoReflectionDescriptorDatabase,
)

import kvstore.wire.pb.reflection_v1alpha_pb2  # noqa: F401  # the same names, in the same process
from kvstore.testing import Cluster
from tests.support.clients.any_rpc import METHODS
from tests.support.clusters.process import KVSTORED, ClusterProcess

pytestmark = pytest.mark.slow

SERVICES = {path.split("/")[1] for path in METHODS} | {
    "grpc.health.v1.Health",
    "grpc.reflection.v1.ServerReflection",
    "grpc.reflection.v1alpha.ServerReflection",
    "kvstorepb.ClientLoad",
    "kvstorepb.ClusterVersion",
    "kvstorepb.RateLimits",
    "kvstorepb.ReadReplicas",
    "kvstorepb.RequestIds",
    "kvstorepb.Revisions",
    "kvstorepb.Usage",
}
LIST = reflection_pb2.ServerReflectionRequest(list_services="")


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(1, flags=("--bcrypt-cost=4",)) as started:
        yield started


@pytest.fixture
def channel(cluster: Cluster) -> Iterator[grpc.Channel]:
    with grpc.insecure_channel(cluster.endpoints[0]) as opened:
        yield opened


def call(channel: grpc.Channel, name: str, metadata=(), /, **fields):
    """Call a unary method, knowing only its name."""
    service, _, method = name.partition("/")
    pool = DescriptorPool(ProtoReflectionDescriptorDatabase(channel))
    found = pool.FindServiceByName(service).methods_by_name[method]
    request = GetMessageClass(found.input_type)(**fields)
    response = channel.unary_unary(f"/{name}")(
        request.SerializeToString(), timeout=60, metadata=metadata
    )
    return GetMessageClass(found.output_type).FromString(response)


def test_the_described_methods_are_exactly_the_served_ones(cluster: Cluster, channel) -> None:
    database = ProtoReflectionDescriptorDatabase(channel)
    pool = DescriptorPool(database)
    assert set(database.get_services()) == SERVICES
    described = {
        (name, method.name, method.client_streaming, method.server_streaming)
        for name in SERVICES
        for method in pool.FindServiceByName(name).methods
    }
    with urlopen(f"http://{cluster.endpoints[0]}/metrics") as page:
        series = re.findall(
            r'started_total{grpc_method="(\w+)",grpc_service="(.*)",grpc_type="(\w+)"',
            page.read().decode(),
        )
    served = {
        (name, method, kind == "bidi_stream", kind != "unary") for method, name, kind in series
    }
    assert described == served


def test_both_versions_give_the_same_response(channel) -> None:
    request = reflection_pb2.ServerReflectionRequest(file_containing_symbol="v3lockpb.Lock")
    new, old = (
        list(
            channel.stream_stream(f"/grpc.reflection.{name}.ServerReflection/ServerReflectionInfo")(
                iter([request.SerializeToString()]), timeout=60
            )
        )
        for name in ("v1", "v1alpha")
    )
    assert new == old
    response = reflection_pb2.ServerReflectionResponse.FromString(new[0])
    assert len(response.file_descriptor_response.file_descriptor_proto) == 4


def test_a_client_without_stubs_logs_in_and_writes(channel) -> None:
    call(channel, "etcdserverpb.Auth/UserAdd", name="root", password="secret")
    call(channel, "etcdserverpb.Auth/UserGrantRole", user="root", role="root")
    call(channel, "etcdserverpb.Auth/AuthEnable")
    with pytest.raises(grpc.RpcError, match="user name is empty"):
        call(channel, "etcdserverpb.KV/Put", key=b"k")
    login = call(channel, "etcdserverpb.Auth/Authenticate", name="root", password="secret")
    token = (("token", login.token),)
    call(channel, "etcdserverpb.KV/Put", token, key=b"k", value=b"v")
    assert call(channel, "etcdserverpb.KV/Range", token, key=b"k").kvs[0].value == b"v"
    call(channel, "etcdserverpb.Auth/AuthDisable", token)


def test_it_needs_no_quorum_and_does_not_delay_a_shutdown() -> None:
    cluster = Cluster(2)
    requests: queue.SimpleQueue = queue.SimpleQueue()
    requests.put(LIST)
    try:
        alone = cluster.members[0]
        alone.start()
        with grpc.insecure_channel(cluster.endpoints[0]) as channel:
            responses = reflection_pb2_grpc.ServerReflectionStub(channel).ServerReflectionInfo(
                iter(requests.get, None), wait_for_ready=True, timeout=120
            )
            assert len(next(responses).list_services_response.service) == len(SERVICES)
            assert alone.stop() == 0
            with pytest.raises(grpc.RpcError, match="etcdserver: server stopped"):
                next(responses)
    finally:
        requests.put(None)
        cluster.close()


def test_a_learner_serves_it() -> None:
    with ClusterProcess(KVSTORED) as cluster:
        learner = cluster.newcomer("learner")
        with grpc.insecure_channel(cluster.endpoints[0]) as channel:
            urls = [f"http://127.0.0.1:{learner.peer_port}"]
            call(channel, "etcdserverpb.Cluster/MemberAdd", peerURLs=urls, isLearner=True)
        cluster.join(learner)
        with grpc.insecure_channel(learner.endpoint) as channel:
            assert call(channel, "etcdserverpb.Maintenance/Status").isLearner
