"""`python -m bench embedding`: what `Node("data")` costs, and three nodes beside pysyncobj's.

The systems do not promise the same. kvstore acknowledges a put once a majority has synced it to
disk. pysyncobj writes its journal to a mapped file that it does not sync, so an acknowledged put
survives a killed process, but not a power cut.

Each node is an application process on loopback, without encryption, and the leader's sends the
puts. A failover lasts from SIGKILL of all the leader's processes until a survivor's put succeeds.
"""

import argparse
import asyncio
import contextlib
import itertools
import logging
import multiprocessing
import os
import signal
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory, gettempdir
from typing import NamedTuple

from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf, SyncObjException
from pysyncobj.batteries import ReplDict

from kvstore.client import AsyncClient, Client, OutcomeUnknown, Timing, Unavailable
from kvstore.embed import Node
from kvstore.testing.waiting import wait_until
from kvstore_bench.machine import machine
from kvstore_bench.usage import exact_cpu_time_s
from tests.support.ports import free_ports

KEYS, VALUE = 1000, bytes(256)
IN_FLIGHT = 256
ATTEMPT_S = 0.25
"""How long a put may take during a failover, before the next is tried."""
TIMEOUT_S = 120
IDLE_S = 2.0
_LONE = """
import sys, time
print(flush=True)
input()
began = time.perf_counter()
from kvstore.embed import Node
with Node(sys.argv[1]) as node:
    node.client.put("k", "v")
    print(time.perf_counter() - began, node.pid, flush=True)
    input()
"""


def parent_of(pid: int) -> int:
    return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])


def memory_mib(pid: int, field: str) -> float:
    lines = Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(f"{field}:")) / 1024


def spread(values: Sequence[float], form: str) -> str:
    median, low, high = statistics.median(values), min(values), max(values)
    return f"{median:{form}} ({low:{form}} to {high:{form}})"


# --- a lone node


class Lone(NamedTuple):
    """An application with a lone node."""

    start_s: float
    """The time from before the import until the first put is acknowledged."""
    pids: dict[str, int]
    bare_mib: dict[str, float]
    """The application's memory before the import."""

    def idle_cores(self) -> float:
        time.sleep(IDLE_S / 2)
        before_s = sum(map(exact_cpu_time_s, self.pids.values()))
        time.sleep(IDLE_S)
        return (sum(map(exact_cpu_time_s, self.pids.values())) - before_s) / IDLE_S

    def added_mib(self, field: str) -> dict[str, float]:
        added = {name: memory_mib(pid, field) for name, pid in self.pids.items()}
        added["in the application"] -= self.bare_mib[field]
        return added


@contextlib.contextmanager
def lone(directory: Path) -> Iterator[Lone]:
    command = [sys.executable, "-c", _LONE, str(directory)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as app:
        app.stdout.readline()
        bare = {field: memory_mib(app.pid, field) for field in ("Rss", "Anonymous")}
        print(file=app.stdin, flush=True)
        elapsed_s, member = app.stdout.readline().split()
        pids = {"member": int(member), "supervisor": parent_of(int(member))}
        yield Lone(float(elapsed_s), pids | {"in the application": app.pid}, bare)
        app.communicate("\n")


def lone_start_s(directory: Path) -> float:
    with lone(directory) as application:
        return application.start_s


def report_idle(application: Lone) -> None:
    print(f"| idle CPU | {application.idle_cores():.1%} of a core |")
    for title, field in (("without mapped files", "Anonymous"), ("resident", "Rss")):
        added = application.added_mib(field)
        parts = ", ".join(f"{name} {mib:.0f}" for name, mib in added.items())
        print(f"| idle memory, {title} | {sum(added.values()):.0f} MiB: {parts} |")


def report_lone(directory: Path, rounds: int) -> None:
    lone_start_s(directory / "warm-up")  # writes the bytecode
    print('\n| `Node("data")` | |\n|---|---|')
    for title in ("a new directory", "a restart"):
        times = [lone_start_s(directory / f"lone{number}") for number in range(rounds)]
        print(f"| seconds from the import to the first put, {title} | {spread(times, '.2f')} |")
    with lone(directory / "lone0") as application:
        report_idle(application)


# --- three nodes


class KvstoreNode:
    def __init__(self, directory: Path, address: str, peers: Sequence[str]) -> None:
        self._node = Node(directory, address=address, peers=peers, timeout=TIMEOUT_S)
        timing = Timing(timeout_s=ATTEMPT_S)
        self._impatient = Client(self._node.endpoint, timing=timing, use_grpcio=False)

    def pids(self) -> list[int]:
        return [os.getpid(), parent_of(self._node.pid), self._node.pid]

    def is_leader(self) -> bool:
        status = self._node.client.status()
        return status.leader == status.header.member_id

    def try_put(self) -> bool:
        try:
            self._impatient.put("probe", VALUE)
        except (Unavailable, OutcomeUnknown):
            return False
        return True

    def put_until(self, deadline: float, in_flight: int) -> int:
        numbers = itertools.count()

        async def put(client: AsyncClient) -> None:
            while time.monotonic() < deadline:
                await client.put(f"key{next(numbers) % KEYS}", VALUE)

        async def put_all() -> None:
            async with AsyncClient(self._node.endpoint) as client:
                await asyncio.gather(*(put(client) for _ in range(in_flight)))

        asyncio.run(put_all())
        return next(numbers)


class PysyncobjNode:
    def __init__(self, directory: Path, address: str, peers: Sequence[str], **options) -> None:
        directory.mkdir(exist_ok=True)
        files = {"journalFile": str(directory / "journal"), "fullDumpFile": str(directory / "dump")}
        self._dict = ReplDict()
        others = [peer for peer in peers if peer != address]
        self._node = SyncObj(address, others, SyncObjConf(**files, **options), [self._dict])

    def pids(self) -> list[int]:
        return [os.getpid()]

    def is_leader(self) -> bool:
        status = self._node.getStatus()
        return status["leader"] == status["self"]

    def try_put(self) -> bool:
        try:
            self._dict.set("probe", VALUE, sync=True, timeout=ATTEMPT_S)
        except SyncObjException:
            return False
        return True

    def put_until(self, deadline: float, in_flight: int) -> int:
        slots, outcomes, numbers = threading.Semaphore(in_flight), [], itertools.count()

        def finish(_result: object, outcome: int) -> None:
            outcomes.append(outcome)
            slots.release()

        while time.monotonic() < deadline:
            slots.acquire()
            self._dict.set(f"key{next(numbers) % KEYS}", VALUE, callback=finish)
        for _ in range(in_flight):
            slots.acquire()
        return outcomes.count(FAIL_REASON.SUCCESS)


TunedPysyncobjNode = partial(PysyncobjNode, appendEntriesUseBatch=False, autoTickPeriod=0.001)
"""By default, entries wait for the next heartbeat, and commands for the next tick."""
SYSTEMS = {
    "kvstore": ("yes", KvstoreNode),
    "`ReplDict`, defaults": ("no", PysyncobjNode),
    "`ReplDict`, no batching, 1 ms ticks": ("no", TunedPysyncobjNode),
}


def serve(make: Callable[[], object], pipe) -> None:
    """Be one application: call the methods of a node as the benchmark asks."""
    logging.getLogger("kvstore").setLevel(logging.ERROR)  # lost peers are expected here
    node = make()
    with contextlib.suppress(EOFError):
        while True:
            method, arguments = pipe.recv()
            pipe.send(getattr(node, method)(*arguments))


class Application:
    def __init__(self, make: Callable[[], object]) -> None:
        self._make = make
        self.start()

    def start(self) -> None:
        context = multiprocessing.get_context("spawn")
        self._pipe, theirs = context.Pipe()
        self._process = context.Process(target=serve, args=(self._make, theirs))
        self._process.start()
        theirs.close()

    def call(self, method: str, *arguments: object):
        self._pipe.send((method, arguments))
        if not self._pipe.poll(TIMEOUT_S):
            raise TimeoutError(f"a node has not responded to {method}")
        return self._pipe.recv()

    def wait_for_a_put(self) -> None:
        wait_until(lambda: self.call("try_put"), what="a put", timeout_s=TIMEOUT_S)

    def crash(self) -> float:
        """Kill all its processes, none of which may notice another's end; return the time."""
        pids = self.call("pids")
        began = time.monotonic()
        for number, pid in itertools.product((signal.SIGSTOP, signal.SIGKILL), pids[::-1]):
            os.kill(pid, number)
        self._process.join()
        return began

    def close(self) -> None:
        self._process.kill()
        self._process.join()


@contextlib.contextmanager
def cluster(kind: Callable[..., object], directory: Path) -> Iterator[list[Application]]:
    peers = [f"127.0.0.1:{port}" for port in free_ports(3)]
    with contextlib.ExitStack() as stack:
        nodes = [Application(partial(kind, directory / peer[-5:], peer, peers)) for peer in peers]
        for node in nodes:
            stack.callback(node.close)
        yield nodes
        for node in nodes:
            node.crash()  # so that no member still writes when its directory is deleted


def leader_of(nodes: Sequence[Application]) -> Application:
    for node in nodes:
        node.wait_for_a_put()
    (leader,) = (node for node in nodes if node.call("is_leader"))
    return leader


def puts_per_s(nodes: Sequence[Application], in_flight: int, seconds: float) -> float:
    leader, began = leader_of(nodes), time.monotonic()
    return leader.call("put_until", began + seconds, in_flight) / (time.monotonic() - began)


def failover_s(nodes: Sequence[Application]) -> float:
    leader = leader_of(nodes)
    began = leader.crash()
    next(node for node in nodes if node is not leader).wait_for_a_put()
    elapsed_s = time.monotonic() - began
    leader.start()
    return elapsed_s


def report_clusters(directory: Path, rounds: int, seconds: float) -> None:
    print(f"\n| three nodes | fsync | puts/s, 1 in flight | {IN_FLIGHT} in flight | failover, s |")
    print("|---|---|--:|--:|--:|")
    for title, (syncs, kind) in SYSTEMS.items():
        with cluster(kind, directory) as nodes:
            failovers = [failover_s(nodes) for _ in range(rounds)]
            single, many = (
                spread([puts_per_s(nodes, count, seconds) for _ in range(rounds)], ",.0f")
                for count in (1, IN_FLIGHT)
            )
        print(f"| {title} | {syncs} | {single} | {many} | {spread(failovers, '.2f')} |", flush=True)


def main(arguments: Sequence[str] | None = None) -> int:
    """Print two tables, with the median and the range of the rounds."""
    parser = argparse.ArgumentParser(prog="python -m bench embedding", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=1.5, help="of each round of puts")
    parser.add_argument("--directory", type=Path, default=Path(gettempdir()), help="on a real disk")
    given = parser.parse_args(arguments)
    print(f"{machine(given.directory).commit}, medians and ranges of {given.rounds} rounds")
    with TemporaryDirectory(dir=given.directory) as directory:
        report_lone(Path(directory), given.rounds)
        report_clusters(Path(directory), given.rounds, given.seconds)
    return 0


if __name__ == "__main__":
    sys.exit(main())
