"""The gRPC health service. As in etcd, the empty service name is always SERVING."""

from kvstore.base.errors import Code
from kvstore.rpc.call import IgnoredStream, StreamCall, StreamHandler, UnaryCall
from kvstore.rpc.pipeline import decoded
from kvstore.wire.pb import health_pb2

_SERVING = health_pb2.HealthCheckResponse(
    status=health_pb2.HealthCheckResponse.SERVING
).SerializeToString()
_ALL = health_pb2.HealthListResponse(
    statuses={"": health_pb2.HealthCheckResponse(status=health_pb2.HealthCheckResponse.SERVING)}
).SerializeToString()
_UNKNOWN = health_pb2.HealthCheckResponse(
    status=health_pb2.HealthCheckResponse.SERVICE_UNKNOWN
).SerializeToString()


def on_check(call: UnaryCall, raw: bytes) -> None:
    if decoded(health_pb2.HealthCheckRequest, raw).service:
        call.fail(Code.NOT_FOUND, "unknown service")
    else:
        call.reply(_SERVING)


def on_list(call: UnaryCall, raw: bytes) -> None:
    call.reply(_ALL)


def open_watch(call: StreamCall) -> StreamHandler:
    return _HealthWatch(call)


class _HealthWatch(IgnoredStream):
    """One Health/Watch stream. The status never changes while the member is running."""

    def __init__(self, call: StreamCall) -> None:
        self._call = call

    def message_received(self, message: bytes) -> None:
        request = decoded(health_pb2.HealthCheckRequest, message)
        self._call.send(_UNKNOWN if request.service else _SERVING)
