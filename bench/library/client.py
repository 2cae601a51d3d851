"""`python -m bench client`: the CPU time of one thread's calls, beside Redis and redis-py.

Both servers are alone, listen on a Unix socket, and sync each write before they acknowledge it
(`appendfsync always`). The sides take turns, so that a round's ratio has the same noise on both.
It needs `redis-server` on the PATH, and the dependency group `bench` (redis-py).
"""

import argparse
import contextlib
import importlib
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory, gettempdir
from typing import NamedTuple

from bench.library.embedding import spread
from kvstore.client import Client
from kvstore.embed import Node
from kvstore.member import member
from kvstore.testing.waiting import wait_until
from kvstore_bench.machine import machine
from kvstore_bench.usage import exact_cpu_time_s

KEYS, VALUE = 100, bytes(256)
TTL_S = 10
GOALS = {"put": 2, "get": 2, "lock with `reusing_leases()`": 3, "lock": 3}


class Side(NamedTuple):
    """A server's process, and a client's calls in the order of `GOALS`."""

    pid: int
    calls: Sequence[Callable[[str], object]]


class Cost(NamedTuple):
    application_us: float
    server_us: float


def hold(lock: contextlib.AbstractContextManager[object]) -> None:
    with lock:
        pass


@contextlib.contextmanager
def redis_side(directory: Path) -> Iterator[Side]:
    redis, socket = importlib.import_module("redis"), directory / "redis.sock"
    command = ["redis-server", "--port", "0", "--unixsocket", str(socket), "--save", ""]
    command += ["--appendonly", "yes", "--appendfsync", "always", "--logfile", "redis.log"]
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(subprocess.Popen(command, cwd=directory))
        stack.callback(server.terminate)
        wait_until(socket.exists, what="Redis to listen")
        client = stack.enter_context(redis.Redis(unix_socket_path=str(socket)))
        parser = "with" if find_spec("hiredis") else "without"
        print(
            f"Redis {client.info()['redis_version']}, redis-py {redis.__version__} {parser} hiredis"
        )
        calls = (
            lambda key: client.set(key, VALUE),
            client.get,
            lambda key: hold(client.lock(f"locks/{key}", timeout=TTL_S)),
        )
        yield Side(server.pid, (*calls, calls[-1]))


@contextlib.contextmanager
def our_side(directory: Path, *, use_grpcio: bool, has_watch: bool) -> Iterator[Side]:
    with contextlib.ExitStack() as stack:
        node = stack.enter_context(Node(directory / "node"))
        client = stack.enter_context(Client(node.endpoint)) if use_grpcio else node.client
        if has_watch:
            stack.enter_context(client.watch("quiet"))
        reusing = client.reusing_leases()
        print("kvstore,", "uncompiled" if member.__file__.endswith(".py") else "compiled")
        calls = (
            lambda key: client.put(key, VALUE),
            client.get,
            lambda key: hold(reusing.lock(f"locks/{key}", ttl=TTL_S)),
            lambda key: hold(client.lock(f"locks/{key}", ttl=TTL_S)),
        )
        yield Side(node.pid, calls)


def measure(side: Side, row: int, count: int) -> Cost:
    call, keys = side.calls[row], [f"key{number % KEYS}" for number in range(count)]
    application_s, server_s = time.process_time(), exact_cpu_time_s(side.pid)
    for key in keys:
        call(key)
    spent_s = time.process_time() - application_s, exact_cpu_time_s(side.pid) - server_s
    return Cost(*(seconds / count * 1e6 for seconds in spent_s))


def medians(costs: Sequence[Cost]) -> str:
    return " + ".join(f"{statistics.median(part):,.0f}" for part in zip(*costs, strict=True))


def report(sides: tuple[Side, Side], rounds: int, count: int) -> None:
    print("\n| µs of CPU, application + server | kvstore | Redis | ratio | goal |")
    print("|---|--:|--:|--:|--:|")
    for row, (title, goal) in enumerate(GOALS.items()):
        _warm_up, *pairs = (
            [measure(side, row, count) for side in sides] for _ in range(rounds + 1)
        )
        costs = " | ".join(map(medians, zip(*pairs, strict=True)))
        ratios = spread([sum(ours) / sum(theirs) for ours, theirs in pairs], ".1f")
        print(f"| {title} | {costs} | {ratios} | {goal} |", flush=True)


def main(arguments: Sequence[str] | None = None) -> int:
    """Print a table, with the median and the range of the rounds."""
    parser = argparse.ArgumentParser(prog="python -m bench client", description=__doc__)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--calls", type=int, default=1000, help="in each round")
    parser.add_argument("--grpcio", action="store_true", help="a default Client, not the node's")
    parser.add_argument("--watch", action="store_true", help="keep a watch open on our client")
    parser.add_argument("--directory", type=Path, default=Path(gettempdir()), help="on a real disk")
    given = parser.parse_args(arguments)
    if min(given.rounds, given.calls) < 1:
        parser.error("--rounds and --calls must be at least 1")
    if not (shutil.which("redis-server") and find_spec("redis")):
        parser.error("install redis-server (from Debian or conda-forge), and `pip install redis`")
    print(f"{machine(given.directory).commit}, {given.rounds} rounds of {given.calls} calls")
    with (
        TemporaryDirectory(dir=given.directory) as directory,
        our_side(Path(directory), use_grpcio=given.grpcio, has_watch=given.watch) as ours,
        redis_side(Path(directory)) as theirs,
    ):
        report((ours, theirs), given.rounds, given.calls)
    return 0


if __name__ == "__main__":
    sys.exit(main())
