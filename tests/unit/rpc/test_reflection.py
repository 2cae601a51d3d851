"""The reflection service, with fake calls; tests/e2e/test_reflection.py uses gRPC's own client."""

import subprocess
import sys

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from kvstore.base.errors import Code
from kvstore.rpc.pipeline import GuardedStream
from kvstore.rpc.services.reflection import UNSENT_BYTES_MAX, ReflectionService
from kvstore.rpc.table import RPCS
from kvstore.wire.pb import raft_pb2, v3lock_pb2
from kvstore.wire.pb.reflection_pb2 import ServerReflectionRequest, ServerReflectionResponse
from tests.support.readme import ROOT
from tests.support.rpc.fake_calls import FakeStreamCall

LOCK = v3lock_pb2.DESCRIPTOR.services_by_name["Lock"].full_name


class Stream:
    """A reflection stream to a server that has only the Lock service."""

    def __init__(self) -> None:
        self.call = FakeStreamCall()
        self.registered: list[object] = []
        paths = [path for path in RPCS if LOCK in path or "Reflection" in path]
        service = ReflectionService(paths, self._register)
        self.handler = GuardedStream(self.call, service.open_server_reflection_info)

    def _register(self, call, fail):
        self.registered.append(fail)
        return self.registered.clear

    def ask(self, **fields) -> ServerReflectionResponse:
        request = ServerReflectionRequest(host="here", **fields)
        self.handler.message_received(request.SerializeToString())
        response = ServerReflectionResponse.FromString(self.call.messages.pop())
        assert (response.valid_host, response.original_request) == ("here", request)
        return response

    def files(self, **fields) -> list[str]:
        encoded = self.ask(**fields).file_descriptor_response.file_descriptor_proto
        return [FileDescriptorProto.FromString(file).name for file in encoded]


def test_the_served_services_are_listed() -> None:
    assert [
        service.name for service in Stream().ask(list_services="").list_services_response.service
    ] == [
        "grpc.reflection.v1.ServerReflection",
        "grpc.reflection.v1alpha.ServerReflection",
        LOCK,
    ]


def test_a_file_comes_with_the_imports_that_the_stream_has_not_sent() -> None:
    stream = Stream()
    assert stream.files(file_by_filename="kv.proto") == ["kv.proto"]
    assert stream.files(file_containing_symbol=LOCK) == ["v3lock.proto", "rpc.proto", "auth.proto"]
    assert stream.files(file_containing_symbol=LOCK) == ["v3lock.proto"]


@pytest.mark.parametrize(
    ("symbol", "file"),
    [
        ("v3lockpb.Lock.Unlock", "v3lock.proto"),
        ("etcdserverpb.AlarmType", "rpc.proto"),
        ("etcdserverpb.NOSPACE", "rpc.proto"),
        ("etcdserverpb.RequestOp.request", "rpc.proto"),
        ("mvccpb.KeyValue.key", "kv.proto"),
        ("mvccpb.Event.EventType", "kv.proto"),
        ("mvccpb.Event.DELETE", "kv.proto"),
    ],
)
def test_every_kind_of_symbol_is_found(symbol: str, file: str) -> None:
    assert Stream().files(file_containing_symbol=symbol)[0] == file


@pytest.mark.parametrize(
    "request_",
    [
        {"file_by_filename": raft_pb2.DESCRIPTOR.name},
        {"file_containing_symbol": raft_pb2.MemberAttributes.DESCRIPTOR.full_name},
        {"file_containing_symbol": ""},
        {"all_extension_numbers_of_type": "nothing"},
        {"file_containing_extension": {"containing_type": "mvccpb.Event", "extension_number": 9}},
    ],
)
def test_an_unknown_or_internal_name_fails_only_its_request(request_: dict[str, object]) -> None:
    stream = Stream()
    assert stream.ask(**request_).error_response.error_code == Code.NOT_FOUND
    assert stream.call.status is None


def test_a_message_has_no_extensions() -> None:
    response = Stream().ask(all_extension_numbers_of_type="mvccpb.Event")
    assert response.all_extension_numbers_response.base_type_name == "mvccpb.Event"
    assert not response.all_extension_numbers_response.extension_number


@pytest.mark.parametrize(("raw", "code"), [(b"", Code.INVALID_ARGUMENT), (b"\xff", Code.INTERNAL)])
def test_a_malformed_request_ends_the_stream(raw: bytes, code: Code) -> None:
    stream = Stream()
    stream.handler.message_received(raw)
    assert stream.call.status is not None
    assert (stream.call.status[0], stream.registered) == (code, [])


def test_a_client_that_does_not_read_gets_no_more_responses() -> None:
    stream = Stream()
    stream.call.unsent_bytes = UNSENT_BYTES_MAX + 1
    for _ in range(2):
        stream.handler.message_received(
            ServerReflectionRequest(list_services="").SerializeToString()
        )
    assert stream.call.status is not None
    assert (stream.call.status[0], stream.call.messages) == (Code.RESOURCE_EXHAUSTED, [])


def test_the_stream_ends_with_the_clients_requests() -> None:
    stream = Stream()
    assert stream.registered
    stream.handler.half_closed()
    assert (stream.call.status, stream.registered) == ((Code.OK, ""), [])


@pytest.mark.slow
def test_the_server_starts_without_loading_the_reflection_messages() -> None:
    program = (
        "import sys, kvstore.server.server\n"
        "assert 'kvstore.rpc.services.reflection' in sys.modules\n"
        "assert 'kvstore.wire.pb.reflection_pb2' not in sys.modules"
    )
    subprocess.run([sys.executable, "-c", program], check=True, cwd=ROOT)
