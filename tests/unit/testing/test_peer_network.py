"""The proxies between members forward and block traffic, and leak no sockets."""

import gc
import os
import socket
import warnings
from contextlib import ExitStack

import pytest

from kvstore.testing.peer_identity import socket_inode
from kvstore.testing.peer_network import PeerNetwork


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
