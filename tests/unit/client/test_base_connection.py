"""Who logs in, and how often."""

import threading
from collections.abc import Iterator
from itertools import count

import pytest

from kvstore.base.clock import SystemClock
from kvstore.base.errors import Code, RequestRefused
from kvstore.client import calls
from kvstore.client.calls import Call
from kvstore.client.endpoints import Credentials, Endpoint, Metadata, Timing
from kvstore.client.errors import AttemptFailed
from kvstore.client.sync_base_connection import BaseConnection, Reply, Result
from kvstore.wire.pb import rpc_pb2

THREADS = 8


class Server(BaseConnection):
    """A connection to a server that takes the newest of its tokens, and no other."""

    def __init__(self, credentials: Credentials) -> None:
        super().__init__(
            ["h:1"], tls=None, credentials=credentials, timing=Timing(), clock=SystemClock()
        )
        self.numbers: Iterator[int] = count(1)
        self.logins = 0
        self.login_timeout_s = 0.0
        self.valid: Metadata = ()
        self.all_asked = threading.Barrier(THREADS)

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
            self.all_asked.wait()  # all were refused before one of them logs in again
            raise AttemptFailed(Code.UNAUTHENTICATED, "etcdserver: invalid auth token")
        return call.reply_type()

    def pause(self, seconds: float) -> None:
        assert seconds == 0.0


def ask_at_once(server: Server) -> None:
    threads = [
        threading.Thread(target=server.exchange, args=(calls.leases(), 5.0)) for _ in range(THREADS)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def test_one_login_serves_all_who_wait_for_it() -> None:
    server = Server(("root", "secret"))
    ask_at_once(server)
    assert server.logins == 1
    server.valid = (("token", "after a restart"),)
    ask_at_once(server)
    assert server.logins == 2


def test_who_waited_for_a_login_in_vain_has_no_second_time_for_one() -> None:
    """Otherwise a member that does not answer holds each caller for a multiple of the timeout."""
    server = Server(("root", "secret"))
    server.timing = Timing(timeout_s=0.05)
    with server._logging_in:
        server.metadata(server.rotation.current)
    assert server.login_timeout_s < 0.01


def test_a_token_of_ones_own_is_used_as_it_is() -> None:
    server = Server("brought along")
    server.valid = (("token", "brought along"),)
    server.exchange(calls.leases(), 5.0)
    server.valid = ()
    server.all_asked = threading.Barrier(1)
    with pytest.raises(RequestRefused, match="invalid auth token"):
        server.exchange(calls.leases(), 5.0)
    assert server.logins == 0
