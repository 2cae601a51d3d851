"""Measures what checksums add to the CPU time of requests: `python -m tests.perf.checksum_cost`.

Two `kvstored` processes, one with checksums and one without, get the same requests over gRPC in
turns. A sample is the CPU time of all threads of a member, so it includes sockets, the WAL, commits
and checkpoints. Each workload reports the total, and the quartiles of its pairs of samples.
"""

import argparse
import statistics
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from itertools import cycle, islice
from pathlib import Path
from random import Random

from google.protobuf.message import Message

from kvstore.base.cluster_version import CHECKSUMS
from kvstore.base.version import form
from kvstore.wire.pb import rpc_pb2
from tests.support.clients.target import Target
from tests.support.clusters.process import KVSTORED, ClusterProcess, MemberProcess

_PAIRS = 20

Side = tuple[MemberProcess, Target]


def _key(number: int) -> bytes:
    return b"/registry/things/%08d" % number


def _cpu_s(member: MemberProcess) -> float:
    """Return the member's CPU time, with a finer resolution than clock ticks."""
    threads = Path(f"/proc/{member.pid}/task").glob("*/schedstat")
    return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e9


def _send(target: Target, requests: list[Message], in_flight: int) -> None:
    rpc = type(requests[0]).__name__.removesuffix("Request")
    for start in range(0, len(requests), in_flight):
        calls = [target.start(rpc, request, 0) for request in requests[start : start + in_flight]]
        assert all(call.outcome().is_ok for call in calls)


def _compare(
    name: str, sides: list[Side], requests: Iterator[Message], count: int, in_flight: int
) -> None:
    samples: list[list[float]] = [[], []]
    before = [_cpu_s(member) for member, _ in sides]
    for pair in range(_PAIRS):
        drawn = list(islice(requests, count // _PAIRS))
        for side in (pair % 2, 1 - pair % 2):
            _send(sides[side][1], drawn, in_flight)
        for side, (member, _) in enumerate(sides):  # with the background work that was put off
            samples[side].append(_cpu_s(member) - before[side])
            before[side] += samples[side][-1]
    low, median, high = statistics.quantiles(b / a - 1 for a, b in zip(*samples, strict=True))
    plain, checked = map(sum, samples)
    print(
        f"{name:24} {in_flight:9} {1e6 * plain / count:9.0f} {checked / plain - 1:+6.0%}"
        f"   {low:+4.0%} {median:+4.0%} {high:+4.0%}",
        flush=True,
    )


def _measure(sides: list[Side], keys: int, value: bytes) -> None:
    random = Random(1)

    def each_key(request: Callable[[bytes], Message]) -> Iterator[Message]:
        return map(request, map(_key, cycle(random.sample(range(keys), keys))))

    def lists(size: int) -> Iterator[Message]:
        while True:
            first = random.randrange(keys - size)
            yield rpc_pb2.RangeRequest(key=_key(first), range_end=_key(first + size))

    puts = each_key(lambda key: rpc_pb2.PutRequest(key=key, value=value))
    reads = each_key(lambda key: rpc_pb2.RangeRequest(key=key))  # once each: none is cached
    few = keys // 10
    print(f"{form()}, {keys} keys, values of {len(value)} bytes")
    print(f"{'':24} in flight   us each  added   quartiles")
    _compare("put of a new key", sides, puts, keys - few, 64)
    _compare("put of a new key", sides, puts, few, 1)
    _compare("put of an existing key", sides, puts, keys // 2, 64)
    _compare("read", sides, reads, keys // 2, 64)
    _compare("read", sides, reads, few, 1)
    _compare("list of 20 keys", sides, lists(20), few, 1)
    _compare("list of 500 keys", sides, lists(500), few // 2, 1)


def main(keys: int, value_bytes: int) -> None:
    """Start both members, and print the table."""
    sides = []
    with ExitStack() as stack:
        for version in (CHECKSUMS - 1, CHECKSUMS):
            flags = ("--cluster-version-max", str(version))
            cluster = stack.enter_context(ClusterProcess(KVSTORED, flags=flags))
            sides.append((cluster.members[0], Target("candidate", cluster.endpoints)))
            stack.callback(sides[-1][1].close)
        _measure(sides, keys, b"x" * value_bytes)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m tests.perf.checksum_cost")
    parser.add_argument("--keys", type=int, default=20_000)
    parser.add_argument("--value-bytes", type=int, default=128)
    chosen = parser.parse_args()
    main(chosen.keys, chosen.value_bytes)
