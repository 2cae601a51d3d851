"""The gRPC health service, as used by load balancers."""

from kvstore.rpc.call import UnaryMethod
from kvstore.rpc.services import health
from kvstore.wire.pb import health_pb2
from tests.support.fake_calls import FakeUnaryCall


def ask(name: str, request: bytes = b"") -> FakeUnaryCall:
    method = health.methods()[f"/grpc.health.v1.Health/{name}"]
    assert isinstance(method, UnaryMethod)
    call = FakeUnaryCall()
    method.handle(call, request)
    return call


def test_the_overall_server_is_serving() -> None:
    answer = ask("Check").message
    assert answer is not None
    assert health_pb2.HealthCheckResponse.FromString(answer).status == 1
    nobody = health_pb2.HealthCheckRequest(service="nobody").SerializeToString()
    assert ask("Check", nobody).status == (5, "unknown service")


def test_list_includes_the_overall_server() -> None:
    answer = ask("List").message
    assert answer is not None
    statuses = health_pb2.HealthListResponse.FromString(answer).statuses
    assert {name: one.status for name, one in statuses.items()} == {"": 1}
