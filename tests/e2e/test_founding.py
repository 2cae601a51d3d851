"""Real nodes with `--peers`: mutual TLS on their only port, and clients on Unix sockets."""

import os
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from kvstore.client import Client
from tests.support.clusters.process import KVSTORED, READY_LINE, MemberProcess, Place, wait_until
from tests.support.ports import free_ports
from tests.support.tls.files import TlsFiles

pytestmark = [pytest.mark.slow]

_TIMEOUT_S = 90


class Node(MemberProcess):
    def __init__(self, directory: Path, port: int, ports: list[int], tls: TlsFiles) -> None:
        name = f"n{ports.index(port)}"
        self.socket = f"unix://{directory / name}.sock"
        flags = [
            f"--listen-client-urls={self.socket}",
            f"--advertise-client-urls={self.socket}",
            f"--peers={','.join(f'https://127.0.0.1:{peer}' for peer in ports[:3])}",
            "--replace-voter-after=3s",
            "--bcrypt-cost=4",
            *(flag for flag in tls.server_flags() if flag.startswith("--peer-")),
        ]
        place = Place(
            name=name, directory=directory / name, client_port=0, peer_port=port, secured_port=0
        )
        super().__init__(KVSTORED, place, flags)

    def client(self) -> Client:
        return Client(self.socket, user="root", password="secret")

    def roles(self) -> dict[str, bool]:
        """Return whether each member votes."""
        with self.client() as client:
            return {member.name: not member.is_read_replica for member in client.member_list()}

    def expect_voters(self, *nodes: "Node") -> None:
        def are_voters() -> bool:
            voters = {name for name, votes in self.roles().items() if votes}
            return voters == {node.name for node in nodes}

        wait_until(are_voters, _TIMEOUT_S, "other members vote")

    def expect_the_key(self) -> None:
        self.wait_for_log(READY_LINE)
        with self.client() as client:
            assert client.get("k").value == b"v"


@pytest.fixture
def tls(tmp_path: Path) -> TlsFiles:
    return TlsFiles(tmp_path)


@pytest.fixture
def nodes(tls: TlsFiles) -> Iterator[list[Node]]:
    ports = sorted(free_ports(4), key=str)
    with TemporaryDirectory() as directory:  # the path of a Unix socket must be short
        nodes = [Node(Path(directory), port, ports, tls) for port in ports]
        yield nodes
        for node in nodes:
            if node.is_running:
                node.kill()


def test_nodes_found_join_leave_and_heal_by_themselves(nodes: list[Node], tls: TlsFiles) -> None:
    one, two, three, four = nodes
    for node in (two, one):
        node.start()
    one.wait_for_log(f'"peers":["{three.peer_url}"]')
    os.kill(one.pid, signal.SIGUSR1)
    one.wait_for_log("the member cannot leave")
    # A crash while the founder creates its files.
    with one.failpoint("repair_before_log").armed("exit"):
        three.start()
        one.wait_for_exit(_TIMEOUT_S)
    one.start()
    one.wait_for_log(READY_LINE)
    with Client(one.socket) as client:
        client.put("k", "v")
        client.user_add("root", "secret")
        client.user_grant_role("root", "root")
        client.auth_enable()

    certificate, key = tls.pair("wrong-name")
    four.start_with(f"--peer-cert-file={certificate}", f"--peer-key-file={key}")
    assert four.wait_for_exit(_TIMEOUT_S) == 1
    assert "the peers reject this node's certificate" in four.log()
    four.start()
    four.expect_the_key()
    assert four.roles() == {"n0": True, "n1": True, "n2": True, "n3": False}

    os.kill(one.pid, signal.SIGUSR1)
    assert one.wait_for_exit(_TIMEOUT_S) == 0
    four.expect_voters(two, three, four)
    one.start()
    one.expect_the_key()
    assert list(one.data_dir.glob("member/set-aside/*/keyspace.*"))

    two.kill()
    four.expect_voters(one, three, four)
    shutil.rmtree(two.data_dir)
    two.start()
    two.expect_the_key()

    three.kill()
    for path in three.data_dir.glob("member/keyspace.*/*"):
        path.write_bytes(b"damaged")
    three.start()
    three.expect_the_key()
    assert "fetching a keyspace" in three.log()
    assert len(four.roles()) == len(nodes)
