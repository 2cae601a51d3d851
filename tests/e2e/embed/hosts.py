"""The nodes of a cluster, all in the test's process."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from kvstore.client import Timing
from kvstore.embed import Node, generate_secret
from tests.support.ports import free_ports

PATIENT = Timing(timeout_s=60)


class Hosts:
    """Directories and addresses for nodes, which it closes in the end."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self.directories = [folder / f"node{number}" for number in range(4)]
        self.ports = free_ports(4)
        self.addresses = [f"127.0.0.1:{port}" for port in self.ports]
        self.secret = generate_secret()
        self._stack = stack

    def options(self, number: int, peers: int = 3, **others) -> dict:
        """Return the options of a node whose peers are the first `peers` hosts."""
        address, listed = self.addresses[number], self.addresses[:peers]
        return {"address": address, "peers": listed, "secret": self.secret, "timeout": 120} | others

    def open(self, number: int, peers: int = 3, **others) -> Node:
        options = self.options(number, peers, **others)
        return self._stack.enter_context(Node(self.directories[number], timing=PATIENT, **options))

    def found(self, count: int = 3, **others) -> list[Node]:
        with ThreadPoolExecutor(count) as pool:
            return list(pool.map(lambda number: self.open(number, count, **others), range(count)))
