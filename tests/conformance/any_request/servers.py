"""A client that calls any method of one server and returns the status and message."""

import contextlib
import http.client
import json
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

import grpc
from google.protobuf.message import DecodeError, Message

from kvstore.base.errors import Code
from kvstore.wire.pb import rpc_pb2
from tests.conformance.any_request.generator import Request
from tests.support.clients.any_rpc import METHODS

_OPTIONS: Final = (
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.max_receive_message_length", -1),
)
_TIMEOUT_S: Final = 20.0
_WATCH_TIMEOUT_S: Final = 10.0
_OBSERVED_S: Final = 0.2
"""How long to wait on an Observe stream, which may never respond.

This is not a call deadline, because etcd may reset a call at its deadline before the client notices
that it has passed.
"""
_WATCH: Final = "/etcdserverpb.Watch/Watch"
_LAST_WATCH: Final = rpc_pb2.WatchRequest(
    create_request=rpc_pb2.WatchCreateRequest(key=b"a", watch_id=4711)
).SerializeToString()


@dataclass(frozen=True, slots=True)
class Result:
    """The status of a request, and the encoded response if it succeeded."""

    code: str
    text: str = ""
    message: bytes = b""

    @property
    def decision(self) -> tuple[str, str]:
        """The status code and message, which are compared."""
        return self.code, self.text

    @property
    def is_granted(self) -> bool:
        """Whether the request succeeded."""
        return self.code in {"OK", "200"}


Finish = Callable[[], Result]


def _same(message: bytes) -> bytes:
    return message


class Server:
    """A client of one server; `tokens` holds the auth tokens of its callers."""

    def __init__(self, endpoint: str) -> None:
        self._endpoint = endpoint
        self._channel = grpc.insecure_channel(endpoint, options=_OPTIONS)
        self._http = http.client.HTTPConnection(endpoint, timeout=_TIMEOUT_S)
        self.tokens: dict[str, str] = {}

    def close(self) -> None:
        """Close the connections."""
        self._channel.close()
        self._http.close()

    def call(self, method: str, request: Message, caller: str = "") -> Result:
        """Make a call that sets up or inspects the store for a test."""
        return self.begin(Request(method, caller, method, request.SerializeToString()))()

    def begin(self, request: Request) -> Finish:
        """Send a request; return a function that waits for its response."""
        if request.is_json:
            return lambda: self._json(request)
        method = METHODS[request.method]
        if method.client_streaming or method.server_streaming:
            return lambda: self._stream(request)
        call = self._channel.unary_unary(
            request.method, request_serializer=_same, response_deserializer=_same
        ).future(request.body, metadata=self._metadata(request), timeout=_TIMEOUT_S)

        def finish() -> Result:
            try:
                return Result("OK", message=call.result())
            except grpc.RpcError as error:
                return _refused(error)

        return finish

    def _metadata(self, request: Request) -> tuple[tuple[str, str], ...]:
        if not request.caller:
            return ()
        return (("token", self.tokens.get(request.caller, request.caller)),)

    # --- streams

    def _stream(self, request: Request) -> Result:
        method = METHODS[request.method]
        done = threading.Event()

        def requests() -> Iterator[bytes]:
            yield request.body
            if request.method == _WATCH:
                yield _LAST_WATCH
                done.wait()

        call = self._opened(request, requests())
        try:
            if request.method == _WATCH:
                return _watched(request, call)
            for _ in call:
                if method.name in {"Snapshot", "Observe"}:
                    break  # no error so far
            return Result("OK")
        except grpc.RpcError as error:
            # A call that we canceled produced neither a response nor an error.
            return Result("OK") if call.cancelled() else _refused(error)
        finally:
            done.set()
            call.cancel()

    def _opened(self, request: Request, requests: Iterator[bytes]) -> "grpc.CallIterator[bytes]":
        method = METHODS[request.method]
        timeout_s = _WATCH_TIMEOUT_S if request.method == _WATCH else _TIMEOUT_S
        call: grpc.CallIterator[bytes]
        if method.client_streaming:
            call = self._channel.stream_stream(
                request.method, request_serializer=_same, response_deserializer=_same
            )(requests, metadata=self._metadata(request), timeout=timeout_s)
        else:
            call = self._channel.unary_stream(
                request.method, request_serializer=_same, response_deserializer=_same
            )(request.body, metadata=self._metadata(request), timeout=timeout_s)
        if method.name == "Observe":
            threading.Timer(_OBSERVED_S, call.cancel).start()
        return call

    # --- the gateway

    def _json(self, request: Request) -> Result:
        headers = {"Content-Type": "application/json"}
        for _, token in self._metadata(request):
            headers["Authorization"] = token
        for _ in range(2):
            with contextlib.suppress(http.client.HTTPException, OSError):
                self._http.request("POST", request.path, request.body, headers)
                result = self._http.getresponse()
                return _from_http(result.status, result.read())
            self._http.close()  # a server may close an idle connection
        return Result("no response")


def _refused(error: grpc.RpcError) -> Result:
    assert isinstance(error, grpc.Call)
    return Result(error.code().name, error.details() or "")


def _watched(request: Request, call: Iterator[bytes]) -> Result:
    """Return the outcome of every watch that the request creates, including the last."""
    expected = 1
    with contextlib.suppress(DecodeError):
        expected += rpc_pb2.WatchRequest.FromString(request.body).HasField("create_request")
    outcomes = []
    for message in call:
        response = rpc_pb2.WatchResponse.FromString(message)
        if response.created:
            outcomes.append(response.cancel_reason or "created")
        if len(outcomes) == expected:
            break
    return Result("OK", "; ".join(outcomes))


def _from_http(status: int, body: bytes) -> Result:
    if status == http.HTTPStatus.OK:
        return Result(str(status), message=body)
    try:
        content = json.loads(body)
        return Result(f"{status} {Code(content['code']).name}", content["message"])
    except (ValueError, KeyError, TypeError):
        return Result(str(status), body.decode(errors="replace"))
