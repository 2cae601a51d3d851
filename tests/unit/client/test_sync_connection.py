"""How the blocking client's connection reports calls that were never sent."""

import contextlib
import math
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from kvstore.base.clock import SystemClock
from kvstore.client import (
    Client,
    ClientClosed,
    ConnectionFailed,
    OutcomeUnknown,
    Timing,
    Unavailable,
    calls,
)
from kvstore.client.sync_connection import Connection
from kvstore.wire.http2 import frames
from tests.support.timeouts import TIMEOUTS_S


def connection(port: int, connect_timeout_s: float = 0.1) -> Connection:
    return Connection(
        [f"127.0.0.1:{port}"],
        tls=None,
        credentials=None,
        timing=Timing(connect_timeout_s=connect_timeout_s),
        clock=SystemClock(),
    )


@pytest.mark.parametrize("call", [calls.status(), calls.put("k", "v", lease=0, previous=False)])
def test_a_refused_connection_is_reported_with_its_cause(call: calls.Call) -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        port = unused.getsockname()[1]
        for timeout_s in TIMEOUTS_S:
            with pytest.raises(Unavailable) as failure:
                connection(port, timeout_s).exchange(call, timeout_s)
            if "refused" in str(failure.value):  # the dial has ended in time
                break
        failure.match(f"127.0.0.1:{port}: connect: connection refused")


def test_a_write_is_not_sent_before_the_servers_settings() -> None:
    """So a disconnect before then is `Unavailable`, not `OutcomeUnknown`."""
    with socket.create_server(("127.0.0.1", 0)) as server:

        def hang_up() -> None:
            with contextlib.suppress(OSError):  # raised at the end of the test
                while True:
                    server.accept()[0].close()

        thread = threading.Thread(target=hang_up)
        thread.start()
        put = calls.put("k", "v", lease=0, previous=False)
        with pytest.raises(Unavailable):
            connection(server.getsockname()[1]).exchange(put, 0.2)
        server.shutdown(socket.SHUT_RDWR)
        thread.join()


def test_a_server_that_accepts_but_never_speaks_has_not_been_sent_the_write() -> None:
    """The kernel still accepts connections for a frozen process."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        put = calls.put("k", "v", lease=0, previous=False)
        with pytest.raises(ConnectionFailed, match="i/o timeout"):
            connection(server.getsockname()[1]).exchange(put, 0.2)


@pytest.mark.parametrize("use_grpcio", [True, False])
def test_a_server_that_falls_silent_fails_the_keepalive(use_grpcio: bool) -> None:
    timing = Timing(
        timeout_s=50, connect_timeout_s=50, keepalive_time_s=0.05, keepalive_timeout_s=0.05
    )
    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor() as pool:
        with Client(
            f"127.0.0.1:{server.getsockname()[1]}", timing=timing, use_grpcio=use_grpcio
        ) as client:
            write = pool.submit(client.compact, 1)  # one that is never sent again
            with server.accept()[0] as accepted:
                accepted.sendall(frames.settings_frame({}))
                with pytest.raises(OutcomeUnknown, match=r"keepalive|ping timeout"):
                    write.result()
        with pytest.raises(ClientClosed):
            client.until_closed().get("k")


@pytest.fixture
def stuck(monkeypatch: pytest.MonkeyPatch) -> Iterator[threading.Event]:
    """Make `close` hang on channels, as after a signal interrupts grpcio starting a call."""
    ended = threading.Event()

    class Channel:
        def unary_unary(self, *_: object) -> object:
            raise KeyboardInterrupt

        def close(self) -> None:
            ended.wait()

    monkeypatch.setattr(grpc, "insecure_channel", lambda *_: Channel())
    yield ended
    ended.set()


@pytest.mark.slow
def test_a_client_closes_even_if_a_channel_hangs_after_an_interrupt(
    stuck: threading.Event,
) -> None:
    with pytest.raises(KeyboardInterrupt), Client("127.0.0.1:1") as client:
        client.within(math.inf).get("key")  # after a stall, a deadline would need a worker
    assert not stuck.is_set()
