"""The gRPC health service, as used by load balancers."""

from kvstore.rpc.services import health
from kvstore.wire.pb import health_pb2
from tests.support.rpc.fake_calls import FakeUnaryCall


def send(name: str, request: bytes = b"") -> FakeUnaryCall:
    call = FakeUnaryCall()
    getattr(health, f"on_{name.lower()}")(call, request)
    return call


def test_the_overall_server_is_serving() -> None:
    response = send("Check").message
    assert response is not None
    assert health_pb2.HealthCheckResponse.FromString(response).status == 1
    unknown = health_pb2.HealthCheckRequest(service="nobody").SerializeToString()
    assert send("Check", unknown).status == (5, "unknown service")


def test_list_includes_the_overall_server() -> None:
    response = send("List").message
    assert response is not None
    statuses = health_pb2.HealthListResponse.FromString(response).statuses
    assert {name: response.status for name, response in statuses.items()} == {"": 1}
