"""Watches, mirrors, locks and leases resume after a server restart that expires their token.

No event may be lost or duplicated. The tests cover both clients and `kvstorectl`, against kvstore
and a real etcd, with both token types. Tokens last two seconds, and the server is down for longer.
"""

import asyncio
import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from kvstore.client import AsyncClient, Client, Timing, prefix
from kvstore.wire.pb import rpc_pb2
from tests.support.clients.any_rpc import AnyRpc
from tests.support.clusters.etcd import etcd_program
from tests.support.clusters.process import KVSTORED, ClusterProcess, Program, wait_until

pytestmark = pytest.mark.slow

KVSTORECTL = (sys.executable, "-m", "kvstore.cli.control")
TIMING = Timing(timeout_s=30, connect_timeout_s=1)
TIMEOUT_S = 60.0
TOKEN_S = 2
LEASE_S = 30
SERVERS = [
    pytest.param(KVSTORED, id="kvstored"),
    pytest.param(etcd_program(), id="etcd", marks=pytest.mark.etcd),
]


class Lines:
    """The lines that an observer has produced so far; a thread appends to them."""

    def __init__(self, source: Callable[[], Iterable[str]]) -> None:
        self._lines: list[str] = []
        self._changed = threading.Condition()
        self.reader = threading.Thread(target=self._read, args=(source,), daemon=True)
        self.reader.start()

    def _read(self, source: Callable[[], Iterable[str]]) -> None:
        for line in source():
            with self._changed:
                self._lines += [line.rstrip("\n")] if line.strip() else []
                self._changed.notify_all()

    @property
    def count(self) -> int:
        """The number of lines so far."""
        return len(self._lines)

    def wait_for(self, *wanted: str) -> None:
        """Wait for `len(wanted)` lines, and assert that they are exactly these."""
        with self._changed:
            self._changed.wait_for(lambda: len(self._lines) >= len(wanted), TIMEOUT_S)
            assert self._lines == list(wanted)


@dataclass
class Command:
    """A running `kvstorectl` and its output."""

    process: subprocess.Popen[str]
    printed: Lines


class Scene:
    """A member with authentication, a client, and all the long-running observers."""

    def __init__(self, cluster: ClusterProcess, copy: ClusterProcess, stack: ExitStack) -> None:
        self.cluster = cluster
        self._stack = stack
        endpoint = cluster.endpoints[0]
        _enable_auth(endpoint)
        self.client = stack.enter_context(
            Client(endpoint, timing=TIMING, user="root", password="secret")
        )
        self.copy = stack.enter_context(Client(copy.endpoints, timing=TIMING))
        self.lease_id = self.client.grant(LEASE_S).lease_id
        self.client.put("leader/1", "anna")
        self.client.put("leader/2", "berta")

        watch = stack.enter_context(self.client.watch(prefix("k/")))
        self.blocking = Lines(lambda: (event.kv.key.decode() for event in watch))
        self.asynchronous = Lines(lambda: _seen_by_asyncio(endpoint, count=2))
        self.watch = self.run("watch", "k/", "--prefix", "--rev", "1")
        self.leaders = self.run("elect", "--listen", "leader")
        self.mirror = self.run("make-mirror", "--prefix", "k/", copy.endpoints[0])
        self.keeper = self.run("lease", "keep-alive", f"{self.lease_id:x}")
        self.holder = self.run("lock", "--ttl", "30", "l")
        self.wait_for_keys("l/", 1)
        self.waiter = self.run("lock", "l", "echo", "mine")
        self.wait_for_keys("l/", 2)

    def run(self, *words: str) -> Command:
        """Start a command, which is stopped at teardown."""
        flags = ["--endpoints", self.cluster.endpoints[0], "--user", "root:secret"]
        process = subprocess.Popen(
            [*KVSTORECTL, *flags, *words],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            text=True,
            env={**os.environ, "PYTHONUNBUFFERED": "1"},
        )
        self._stack.enter_context(process)
        lines = Lines(lambda: process.stdout or ())
        self._stack.callback(lines.reader.join, TIMEOUT_S)  # before the pipe is closed under it
        self._stack.callback(process.kill)
        return Command(process, lines)

    def wait_for_keys(self, under: str, count: int) -> None:
        wait_until(
            lambda: self.client.range(prefix(under)).count == count, TIMEOUT_S, f"{under} {count}"
        )

    def restart(self) -> None:
        """Restart the server, keeping it down until every token has expired."""
        self.cluster.members[0].kill()
        time.sleep(TOKEN_S + 0.5)
        self.cluster.members[0].start()
        self.cluster.wait_until_healthy()


def _enable_auth(endpoint: str) -> None:
    """Enable authentication, with `root` as the only user."""
    rpc = AnyRpc(endpoint)
    for name, request in (
        ("UserAdd", rpc_pb2.AuthUserAddRequest(name="root", password="secret")),
        ("RoleAdd", rpc_pb2.AuthRoleAddRequest(name="root")),
        ("UserGrantRole", rpc_pb2.AuthUserGrantRoleRequest(user="root", role="root")),
        ("AuthEnable", rpc_pb2.AuthEnableRequest()),
    ):
        assert rpc.call(f"/etcdserverpb.Auth/{name}", request).decision == ("OK", "")
    rpc.close()


def _seen_by_asyncio(endpoint: str, *, count: int) -> Sequence[str]:
    """Return the first keys that a watch of the asyncio client sees."""

    async def watched() -> list[str]:
        async with (
            AsyncClient(endpoint, timing=TIMING, user="root", password="secret") as client,
            client.watch(prefix("k/"), start_revision=1) as watch,
        ):
            events = aiter(watch)
            return [(await anext(events)).kv.key.decode() for _ in range(count)]

    return asyncio.run(watched())


@contextmanager
def played(server: Program, flags: Sequence[str]) -> Iterator[Scene]:
    """Yield the scene after a change, a restart and another change."""
    with (
        ClusterProcess(server, 1, flags=flags) as cluster,
        ClusterProcess(KVSTORED, 1) as copy,
        ExitStack() as stack,
    ):
        scene = Scene(cluster, copy, stack)
        scene.client.put("k/before", "1")
        scene.watch.printed.wait_for("PUT", "k/before", "1")
        scene.leaders.printed.wait_for("leader/1", "anna")
        # A mirror that starts later finds both keys, and copies them in key order.
        wait_until(lambda: scene.copy.range(prefix("k/")).count == 1, TIMEOUT_S, "the first copy")
        scene.restart()
        scene.client.put("k/after", "2")
        yield scene


@pytest.fixture(scope="module", params=SERVERS)
def server(request: pytest.FixtureRequest) -> Program:
    program: Program = request.param
    return program


@pytest.fixture(scope="module", params=["simple", "jwt"])
def scene(
    request: pytest.FixtureRequest, server: Program, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Scene]:
    key: Path = tmp_path_factory.mktemp("tokens") / "key"
    key.write_bytes(b"k" * 64)
    tokens = {
        "simple": [f"--auth-token-ttl={TOKEN_S}"],
        "jwt": ["--auth-token", f"jwt,priv-key={key},sign-method=HS256,ttl={TOKEN_S}s"],
    }
    with played(server, ["--bcrypt-cost=4", *tokens[request.param]]) as scene:
        yield scene


def test_watches_of_both_clients_see_each_change_once(scene: Scene) -> None:
    scene.blocking.wait_for("k/before", "k/after")
    scene.asynchronous.wait_for("k/before", "k/after")


def test_a_watch_can_be_opened_after_the_token_expired(scene: Scene) -> None:
    time.sleep(TOKEN_S + 0.5)
    with scene.client.watch("late") as watch:
        scene.client.put("late", "")
        assert next(iter(watch)).kv.key == b"late"


def test_the_watch_command_prints_each_change_once(scene: Scene) -> None:
    scene.watch.printed.wait_for("PUT", "k/before", "1", "PUT", "k/after", "2")


def test_a_mirror_writes_each_change_once(scene: Scene) -> None:
    with scene.copy.watch(prefix("k/"), start_revision=1) as written:
        events = iter(written)
        assert [next(events).kv.key for _ in range(2)] == [b"k/before", b"k/after"]
    versions = {kv.key: kv.version for kv in scene.copy.range(prefix("k/")).kvs}
    assert versions == {b"k/before": 1, b"k/after": 1}


def test_an_election_observer_sees_the_next_leader(scene: Scene) -> None:
    scene.client.delete("leader/1")
    scene.leaders.printed.wait_for("leader/1", "anna", "leader/2", "berta")


def test_a_lock_waiter_keeps_its_queue_position(scene: Scene) -> None:
    assert scene.client.range(prefix("l/")).count == 2
    assert scene.waiter.process.poll() is None
    scene.holder.process.terminate()
    scene.waiter.printed.wait_for("mine")
    assert scene.waiter.process.wait(TIMEOUT_S) == 0


def test_a_lease_is_kept_alive(scene: Scene) -> None:
    before = scene.keeper.printed.count
    wait_until(lambda: scene.keeper.printed.count > before, TIMEOUT_S, "no renewal")
    scene.client.revoke(scene.lease_id)
    assert scene.keeper.process.wait(TIMEOUT_S) == 0
