"""The proxies between members forward and block traffic, and leak no sockets."""

import gc
import os
import socket
import warnings
from contextlib import ExitStack, closing

import pytest

from kvstore.base.limits import Limits
from kvstore.member.repair.messages import Request
from kvstore.testing import FaultUnavailable, peer_identity
from kvstore.testing.peer_identity import Introduction, introduction, socket_inode
from kvstore.testing.peer_network import PeerNetwork
from kvstore.transport.session import (
    DESCRIBE_REQUEST,
    REPAIR_REQUEST_KIND,
    PeerIdentity,
    PeerSession,
    control_frame,
)
from tests.support.features import needs_proc


@pytest.mark.slow
def test_connections_that_are_being_accepted_are_closed_with_the_network() -> None:
    with warnings.catch_warnings(record=True) as caught, socket.create_server(("", 0)) as member:
        warnings.simplefilter("always", ResourceWarning)
        for _ in range(10):
            network = PeerNetwork(["a", "b"], {"a": os.getpid(), "b": None}.get)
            network.start(dict.fromkeys("ab", member.getsockname()[1]))
            diallers = [
                socket.create_connection(("127.0.0.1", network.ports["b"])) for _ in range(20)
            ]
            network.close()
            for dialler in diallers:
                dialler.close()
        gc.collect()
    assert [str(warning.message) for warning in caught] == []


def test_an_unknown_peer_is_never_blocked() -> None:
    """For example, a member that joined the cluster later."""
    with socket.create_server(("127.0.0.1", 0)) as member:
        network = PeerNetwork(["a", "b"], {"a": None, "b": None}.get)
        network.start(dict.fromkeys("ab", member.getsockname()[1]))
        try:
            network.cut(network.between(["a"], ["b"]))
            with socket.create_connection(("127.0.0.1", network.ports["b"])) as stranger:
                stranger.sendall(b"hello")
                member.settimeout(10)
                accepted, _ = member.accept()
                with accepted:
                    accepted.settimeout(10)
                    assert accepted.recv(5) == b"hello"
        finally:
            network.close()


@needs_proc
def test_connections_from_the_same_local_port_are_distinguished() -> None:
    """Taking another process's socket for a member's would exempt its connection from cuts."""
    with ExitStack() as stack:
        port, inodes = 0, {}
        for _ in range(2):
            server = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
            client = stack.enter_context(socket.socket())
            client.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            client.bind(("127.0.0.1", port))
            client.connect(server.getsockname())
            port = client.getsockname()[1]
            inodes[server.getsockname()[1]] = str(os.fstat(client.fileno()).st_ino)
        assert {remote: socket_inode(port, remote) for remote in inodes} == inodes


def test_a_hello_and_a_repair_request_say_who_calls() -> None:
    session = PeerSession(PeerIdentity(1, 22, 3, 4), dialed=55, limits=Limits(), now=0.0)
    assert introduction(b"".join(session.control)) == Introduction(sender=22, receiver=55)
    request = Request(cluster_id=1, peer_urls=("http://a:1",)).encode()
    framed = control_frame(bytes([REPAIR_REQUEST_KIND]) + request) + b"\r\n\r\n"
    assert introduction(framed) == Introduction(urls=("http://a:1",))
    assert introduction(control_frame(DESCRIBE_REQUEST)) == Introduction()


def test_without_proc_etcd_is_relayed_but_cannot_be_partitioned(monkeypatch) -> None:
    monkeypatch.setattr(peer_identity, "shows_socket_owners", lambda: False)
    with (
        socket.create_server(("127.0.0.1", 0)) as member,
        closing(PeerNetwork("ab", {}.get)) as network,
    ):
        network.start(dict.fromkeys("ab", member.getsockname()[1]))
        with socket.create_connection(("127.0.0.1", network.ports["b"])) as etcd:
            etcd.sendall(b"GET /raft/stream/message/1 HTTP/1.1\r\n")
            member.accept()[0].close()
        with pytest.raises(FaultUnavailable, match="on Linux"):
            network.cut([("a", "b")])
