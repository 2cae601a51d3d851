"""Other implementations of etcd's lock and election, for our recipes to compete with."""

import contextlib
import os
import queue
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from google.protobuf.message import Message

from kvstore.client import Client
from kvstore.wire.pb import v3election_pb2, v3lock_pb2
from tests.support.clients.any_rpc import AnyRpc
from tests.support.clusters.etcd import etcd_tool

GO_PROGRAM = os.environ.get("KVSTORE_GO_CONCURRENCY", "")
TIMEOUT_S = 60
TURN_S = 0.005
_LOCK, _ELECTION = "/v3lockpb.Lock/", "/v3electionpb.Election/"


def take_turn(log: Path, who: str, token: int) -> None:
    """Log one turn in the critical section, in the format of the Go program."""
    with log.open("ab", buffering=0) as file:
        file.write(f"enter {who} {token}\n".encode())
        time.sleep(TURN_S)
        file.write(f"leave {who}\n".encode())


class Process:
    """A running command whose output is read line by line. Leaving the block kills it."""

    def __init__(self, *command: str) -> None:
        self.popen = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1
        )
        self.has_printed = threading.Event()
        self._lines: queue.SimpleQueue[str] = queue.SimpleQueue()
        self._reader = threading.Thread(target=self._read)
        self._reader.start()

    def __enter__(self) -> "Process":
        return self

    def __exit__(self, *_: object) -> None:
        self.popen.kill()
        self._reader.join()
        self.popen.__exit__(None, None, None)

    def line(self) -> str:
        return self._lines.get(timeout=TIMEOUT_S)

    def _read(self) -> None:
        for line in self.popen.stdout:
            self._lines.put(line.strip())
            self.has_printed.set()


@dataclass(frozen=True)
class Rival:
    """A rival's `kind` is "lock" or "election". As a leader, its value is `who`."""

    endpoint: str
    kind: str
    who = ""

    def hold(self, name: str) -> contextlib.AbstractContextManager[threading.Event]:
        """Start to acquire; the event is set once it is held. Leaving the block releases."""
        raise NotImplementedError

    def contend(self, name: str, log: Path, count: int) -> None:
        """Acquire `count` times, and log each turn."""
        raise NotImplementedError

    def observe(self, name: str) -> contextlib.AbstractContextManager[Callable[[], str]]:
        """Observe an election; the function returns the next leader's value."""
        raise NotImplementedError


class Go(Rival):
    who = "go"

    @contextlib.contextmanager
    def hold(self, name: str) -> Iterator[threading.Event]:
        with self.start("hold", self.kind, name) as process:
            yield process.has_printed
            process.popen.stdin.close()
            assert process.popen.wait(TIMEOUT_S) == 0

    def contend(self, name: str, log: Path, count: int) -> None:
        self.run("contend", self.kind, name, str(log), str(count))

    @contextlib.contextmanager
    def observe(self, name: str) -> Iterator[Callable[[], str]]:
        with self.start("observe", name) as process:
            yield process.line

    def start(self, *arguments: str) -> Process:
        return Process(GO_PROGRAM, self.endpoint, *arguments)

    def run(self, *arguments: str) -> None:
        subprocess.run([GO_PROGRAM, self.endpoint, *arguments], check=True)


class Etcdctl(Rival):
    who = "etcdctl"

    @contextlib.contextmanager
    def hold(self, name: str) -> Iterator[threading.Event]:
        with self._held(name) as process:
            yield process.has_printed

    def contend(self, name: str, log: Path, count: int) -> None:
        with Client(self.endpoint) as client:
            for _ in range(count):
                with self._held(name) as process:
                    key = process.line()
                    take_turn(log, self.who, client.get(key).create_revision)

    @contextlib.contextmanager
    def observe(self, name: str) -> Iterator[Callable[[], str]]:
        with self._start("elect", "--listen", name) as process:

            def next_value() -> str:
                assert process.line().startswith(f"{name}/")
                return process.line()

            yield next_value

    @contextlib.contextmanager
    def _held(self, name: str) -> Iterator[Process]:
        arguments = ("lock", name) if self.kind == "lock" else ("elect", name, self.who)
        with self._start(*arguments) as process:
            yield process
            process.popen.send_signal(signal.SIGTERM)
            assert process.popen.wait(TIMEOUT_S) == 0

    def _start(self, *arguments: str) -> Process:
        return Process(etcd_tool("etcdctl"), f"--endpoints={self.endpoint}", *arguments)


class Service(Rival):
    """The server's own Lock and Election services."""

    who = "service"

    @contextlib.contextmanager
    def hold(self, name: str) -> Iterator[threading.Event]:
        is_held = threading.Event()
        with ThreadPoolExecutor() as pool, self._session() as (_, rpc, lease):
            acquired = pool.submit(self._acquire, rpc, name, lease)
            acquired.add_done_callback(lambda _: is_held.set())
            yield is_held
            self._release(rpc, acquired.result(TIMEOUT_S))

    def contend(self, name: str, log: Path, count: int) -> None:
        with self._session() as (client, rpc, lease):
            for _ in range(count):
                claim = self._acquire(rpc, name, lease)
                take_turn(log, self.who, client.get(claim.key).create_revision)
                self._release(rpc, claim)

    @contextlib.contextmanager
    def observe(self, name: str) -> Iterator[Callable[[], str]]:
        with contextlib.closing(AnyRpc(self.endpoint)) as rpc:
            request = v3election_pb2.LeaderRequest(name=name.encode())
            responses = rpc.stream(_ELECTION + "Observe", request)
            yield lambda: next(responses).kv.value.decode("utf-8")

    @contextlib.contextmanager
    def _session(self) -> Iterator[tuple[Client, AnyRpc, int]]:
        with (
            Client(self.endpoint) as client,
            client.lease(TIMEOUT_S) as lease,
            contextlib.closing(AnyRpc(self.endpoint)) as rpc,
        ):
            yield client, rpc, lease.lease_id

    def _acquire(self, rpc: AnyRpc, name: str, lease: int) -> Message:
        if self.kind == "lock":
            request = v3lock_pb2.LockRequest(name=name.encode(), lease=lease)
            return _call(rpc, _LOCK + "Lock", request)
        campaign = v3election_pb2.CampaignRequest(
            name=name.encode(), lease=lease, value=self.who.encode()
        )
        return _call(rpc, _ELECTION + "Campaign", campaign).leader

    def _release(self, rpc: AnyRpc, claim: Message) -> None:
        if self.kind == "lock":
            _call(rpc, _LOCK + "Unlock", v3lock_pb2.UnlockRequest(key=claim.key))
        else:
            _call(rpc, _ELECTION + "Resign", v3election_pb2.ResignRequest(leader=claim))


def _call(rpc: AnyRpc, path: str, request: Message) -> Message:
    result = rpc.call(path, request, timeout_s=TIMEOUT_S)
    assert result.message is not None, result
    return result.message
