import pytest

from kvstore.base.errors import Code, NoLeader
from kvstore.rpc.call import StreamCall, StreamHandler
from kvstore.rpc.pipeline import GuardedStream
from tests.support.rpc.fake_calls import FakeStreamCall


class Handler:
    """A stream handler that raises in the method named by `fault`."""

    def __init__(self, fault: str, error: Exception) -> None:
        self._fault = fault
        self._error = error
        self.events: list[str] = []

    def message_received(self, message: bytes) -> None:
        self._record("message_received")

    def half_closed(self) -> None:
        self._record("half_closed")

    def drained(self) -> None:
        self._record("drained")

    def closed(self) -> None:
        self._record("closed")

    def _record(self, what: str) -> None:
        self.events.append(what)
        if what == self._fault:
            raise self._error


def deliver(stream: StreamHandler, what: str) -> None:
    if what == "message_received":
        stream.message_received(b"")
    else:
        getattr(stream, what)()


@pytest.mark.parametrize("fault", ["message_received", "half_closed", "drained"])
def test_an_exception_closes_the_handler_and_then_fails_the_stream(fault: str) -> None:
    call, handler = FakeStreamCall(), Handler(fault, ValueError("unexpected error"))
    stream = GuardedStream(call, lambda _: handler)
    deliver(stream, fault)
    deliver(stream, "drained")
    assert handler.events == [fault, "closed"]
    assert call.status is not None
    assert call.status[0] == Code.INTERNAL


def test_an_rpc_error_becomes_the_stream_status() -> None:
    call = FakeStreamCall()
    GuardedStream(call, lambda _: Handler("drained", NoLeader())).drained()
    assert call.status == (Code.UNAVAILABLE, NoLeader.message)


def test_a_failure_to_open_becomes_the_stream_status() -> None:
    def open_(_: StreamCall) -> StreamHandler:
        raise ValueError("unexpected error")

    call = FakeStreamCall()
    stream = GuardedStream(call, open_)
    stream.message_received(b"")
    assert call.status is not None
    assert call.status[0] == Code.INTERNAL


def test_an_exception_during_close_does_not_propagate() -> None:
    call = FakeStreamCall()
    stream = GuardedStream(call, lambda _: Handler("closed", ValueError("unexpected error")))
    stream.closed()
    stream.closed()
    assert call.status is None
