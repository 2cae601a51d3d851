"""When the client logs in, how concurrent calls share a login, and which writes are never sent."""

import threading
from collections.abc import Iterator
from itertools import count

import pytest

from kvstore.base.clock import SystemClock
from kvstore.base.errors import Code, RequestRefused, Unavailable
from kvstore.client import calls
from kvstore.client.calls import Call
from kvstore.client.endpoints import Credentials, Endpoint, Metadata, Timing
from kvstore.client.errors import AttemptFailed
from kvstore.client.sync_base_connection import BaseConnection, Reply, Result
from kvstore.wire.pb import rpc_pb2

THREADS = 8
PUT = calls.put("k", "v", lease=0, previous=False)


class Server(BaseConnection):
    """A fake connection to a server that accepts only its latest token."""

    def __init__(self, credentials: Credentials) -> None:
        super().__init__(
            ["h:1"], tls=None, credentials=credentials, timing=Timing(), clock=SystemClock()
        )
        self.numbers: Iterator[int] = count(1)
        self.logins = 0
        self.login_timeout_s = 0.0
        self.valid: Metadata = ()
        self.all_rejected = threading.Barrier(THREADS)

    def send(
        self,
        call: Call[Reply, Result],
        endpoint: Endpoint,
        timeout_s: float,
        metadata: Metadata = (),
    ) -> Reply:
        del endpoint
        if call.method.endswith("/Authenticate"):
            self.logins += 1
            self.login_timeout_s = timeout_s
            token = f"token {next(self.numbers)}"
            self.valid = (("token", token),)
            return call.reply_type.FromString(
                rpc_pb2.AuthenticateResponse(token=token).SerializeToString()
            )
        if metadata != self.valid:
            self.all_rejected.wait()  # all are rejected before any logs in again
            raise AttemptFailed(Code.UNAUTHENTICATED, "etcdserver: invalid auth token")
        return call.reply_type()

    def pause(self, seconds: float) -> None:
        assert seconds == 0.0


def call_concurrently(server: Server) -> None:
    threads = [
        threading.Thread(target=server.exchange, args=(calls.leases(), 5.0)) for _ in range(THREADS)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def test_concurrent_calls_share_one_login() -> None:
    server = Server(("root", "secret"))
    call_concurrently(server)
    assert server.logins == 1
    server.valid = (("token", "after a restart"),)
    call_concurrently(server)
    assert server.logins == 2


def test_waiting_for_another_login_counts_toward_the_timeout() -> None:
    """Otherwise an unresponsive member blocks each caller for a multiple of the timeout."""
    server = Server(("root", "secret"))
    server.timing = Timing(timeout_s=0.05)
    with server._login_lock:
        server.metadata(server.rotation.current)
    assert server.login_timeout_s < 0.01


def test_a_supplied_token_is_never_renewed() -> None:
    server = Server("brought along")
    server.valid = (("token", "brought along"),)
    server.exchange(calls.leases(), 5.0)
    server.valid = ()
    server.all_rejected = threading.Barrier(1)
    with pytest.raises(RequestRefused, match="invalid auth token"):
        server.exchange(calls.leases(), 5.0)
    assert server.logins == 0


class FailingLogins(Server):
    """Fails the first logins with the given codes, and records the methods that it receives."""

    def __init__(self, *codes: Code) -> None:
        super().__init__(("root", "secret"))
        self.codes = list(codes)
        self.methods: list[str] = []

    def send(
        self,
        call: Call[Reply, Result],
        endpoint: Endpoint,
        timeout_s: float,
        metadata: Metadata = (),
    ) -> Reply:
        self.methods.append(call.method.rpartition("/")[2])
        if self.codes:
            raise AttemptFailed(self.codes.pop(0), "no response")
        return super().send(call, endpoint, timeout_s, metadata)

    def pause(self, seconds: float) -> None:
        pass


@pytest.mark.parametrize("timeout_s", [0, -1])
def test_a_write_whose_time_is_already_up_is_not_sent(timeout_s: float) -> None:
    server = FailingLogins()
    with pytest.raises(Unavailable) as failure:
        server.exchange(PUT, timeout_s)
    assert failure.value.code is Code.DEADLINE_EXCEEDED
    assert server.methods == []


def test_a_write_whose_login_times_out_has_had_no_effect() -> None:
    server = FailingLogins(Code.DEADLINE_EXCEEDED, Code.DEADLINE_EXCEEDED)
    with pytest.raises(Unavailable):
        server.exchange(PUT, 60.0)
    assert server.methods == ["Authenticate", "Authenticate"]  # for the ticket, and for the write


def test_a_write_is_sent_after_its_interrupted_login_is_retried() -> None:
    server = FailingLogins(Code.UNAVAILABLE)
    server.exchange(PUT, 60.0)
    assert server.methods == ["Authenticate", "Authenticate", "Ticket", "Put"]
