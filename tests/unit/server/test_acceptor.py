"""Failures of the listening and the accepted sockets."""

import asyncio
import errno
import socket
import ssl
import struct

import pytest

from kvstore.server.net import acceptor
from kvstore.server.systemd import notify_systemd
from kvstore.testing.waiting import wait_until_async


def accepting(listening, protocol=asyncio.Protocol, **options):
    listening.bind(("127.0.0.1", 0))
    listening.listen()
    listening.settimeout(0)
    return acceptor.Acceptor(
        [listening], protocol, endpoint="client", handshake_timeout_s=60, **options
    )


async def test_a_client_is_accepted_after_a_lack_of_file_descriptors(monkeypatch, caplog):
    monkeypatch.setattr(acceptor, "_ACCEPT_RETRY_S", 0.0)
    failures = [errno.ECONNABORTED, errno.EMFILE, errno.EMFILE]
    connected = asyncio.get_running_loop().create_future()

    class Exhausted(socket.socket):
        def accept(self):
            if failures:
                raise OSError(failures.pop(), "Too many open files")
            return super().accept()

    class Served(asyncio.Protocol):
        def connection_made(self, transport):
            transport.close()

        def connection_lost(self, _):
            connected.set_result(None)

    port = accepting(listening := Exhausted(), Served)
    with socket.create_connection(listening.getsockname()):
        await connected
    port.close()
    assert [record.error for record in caplog.records] == ["too many open files"]


async def test_a_client_that_resets_before_its_first_byte_is_forgotten(caplog):
    port = accepting(listening := socket.socket(), tls=ssl.create_default_context)
    with socket.create_connection(listening.getsockname()) as client:
        await wait_until_async(lambda: bool(port._undecided), what="the connection", poll_s=0.001)
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    await wait_until_async(lambda: not port._undecided, what="its end", poll_s=0.001)
    port.close()
    assert not caplog.records


async def test_the_oldest_of_too_many_silent_clients_is_dropped(monkeypatch):
    monkeypatch.setattr(acceptor, "_UNDECIDED_MAX", 1)
    port = accepting(listening := socket.socket(), tls=ssl.create_default_context)
    address = listening.getsockname()
    with socket.create_connection(address) as oldest, socket.create_connection(address) as newest:
        oldest.settimeout(0)
        assert await asyncio.get_running_loop().sock_recv(oldest, 1) == b""
        assert [waiting.getpeername() for waiting in port._undecided] == [newest.getsockname()]
    port.close()


@pytest.mark.parametrize(
    ("name", "text"), [("missing/socket", "No such file"), ("s" * 200, "too long")]
)
def test_a_unix_socket_that_cannot_be_bound_is_named(tmp_path, name, text):
    with pytest.raises(OSError, match=f"cannot bind {tmp_path / name}: .*{text}") as refused:
        acceptor.unix_socket(tmp_path / name)
    assert "None" not in str(refused.value)


def test_a_missing_socket_of_systemd_costs_a_warning(tmp_path, monkeypatch, caplog):
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "missing"))
    notify_systemd("READY=1")
    assert caplog.messages == ["failed to notify systemd"]
