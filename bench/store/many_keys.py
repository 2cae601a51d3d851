"""`python -m bench many-keys`: how puts, reads and paginated lists scale with the number of keys.

Single-member stores of all sizes run at the same time and are measured alternately, because a
machine's speed changes from minute to minute. kvstore runs after etcd, so that they do not compete
for memory.
"""

import argparse
import sys
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from statistics import median
from tempfile import gettempdir
from typing import NamedTuple

from kvstore.testing.program import KVSTORED, Program
from kvstore_bench.drivers import Call, Endpoint, own_client
from kvstore_bench.machine import machine
from kvstore_bench.measurement import Measurement, Server
from kvstore_bench.members import Members
from kvstore_bench.paging import TIMEOUT_S, Pages
from kvstore_bench.reference import reference
from kvstore_bench.workload import Driver, Shape, To, Workload

QUOTA = ("--quota-backend-bytes", str(64 * 1024**3))
TOUCHING_S = 6.0
"""Warm-up for reads.

Some kernels reclaim pages that were idle while another store was measured, and reads fault them
back in much faster than puts.
"""
WARM_UP_S = 3.0
SETTLING_S = 20.0
"""After the first checkpoints the file stops growing, and puts reuse scattered pages."""
PUTS_S = 10.0
"""Two checkpoint intervals."""
READS_S = 3.0
PAGES = 5
PAGE_KEYS = 500
PUT = Workload(
    name="many",
    shape=Shape.PUT,
    driver=Driver.OWN,
    value_bytes=200,
    in_flight=256,
)


class FirstPages(Pages):
    """Reads only the first pages: with ten million keys, etcd needs seconds for each."""

    _left = PAGES

    def __next__(self) -> Call:
        """Return the request for the next page."""
        if not self._left:
            raise StopIteration
        self._left -= 1
        return super().__next__()


def page_ms(server: Server, workload: Workload) -> float:
    """Return the median latency of a page."""
    leader = Endpoint(server.endpoint(To.LEADER))
    took_s = own_client.send_all(leader, FirstPages(workload), 1, TIMEOUT_S)
    return 1000 * median(took_s)


class Round(NamedTuple):
    """The results of one store in one round."""

    puts: Measurement
    reads: Measurement
    page_ms: float


def one_round(server: Server, keys: int) -> Round:
    """Measure one store once."""
    put = replace(PUT, keys=keys)
    read = replace(put, shape=Shape.RANGE)
    pages = replace(put, shape=Shape.PAGES, list_fields={"limit": PAGE_KEYS})
    # Puts come last: the checkpoint after them takes seconds and would compete with the reads.
    reads = server.measure(read, warm_up_s=TOUCHING_S, seconds=READS_S)
    one_page_ms = page_ms(server, pages)
    return Round(server.measure(put, warm_up_s=WARM_UP_S, seconds=PUTS_S), reads, one_page_ms)


def measure(program: Program, sizes: list[int], rounds: int, directory: Path) -> list[list[Round]]:
    """Fill a store of each size and measure them alternately; return the rounds of each."""
    with ExitStack() as stack:
        servers = []
        for keys in sizes:
            members = stack.enter_context(Members(program, 1, flags=QUOTA, directory=directory))
            server, put = Server(program.name, members), replace(PUT, keys=keys)
            server.prepare(put)
            server.measure(put, warm_up_s=SETTLING_S, seconds=1)
            servers.append(server)
        by_round = [list(map(one_round, servers, sizes)) for _ in range(rounds)]
    return [list(of_one) for of_one in zip(*by_round, strict=True)]


def line(name: str, keys: int, rounds: list[Round], first: list[Round]) -> str:
    """Return a store's table row, with its throughput relative to that of `first`."""

    def rate(of: Callable[[Round], Measurement]) -> str:
        rates = [of(round_).load.rate for round_ in rounds]
        text = f"{median(rates):,.0f}"
        if rounds is first:
            return text
        ratios = [own / of(other).load.rate for own, other in zip(rates, first, strict=True)]
        return f"{text}: {median(ratios):.2f}x ({min(ratios):.2f} to {max(ratios):.2f})"

    cells = (
        f"{keys:,}",
        name,
        rate(lambda round_: round_.puts),
        f"{median(round_.puts.load.p99_ms for round_ in rounds):.0f}",
        rate(lambda round_: round_.reads),
        f"{median(round_.page_ms for round_ in rounds):.2f}",
        f"{rounds[-1].puts.anonymous_mib:,.0f}",
    )
    return f"| {' | '.join(cells)} |"


def main(arguments: Sequence[str] | None = None) -> int:
    """Measure stores of each size."""
    parser = argparse.ArgumentParser(prog="python -m bench many-keys", description=__doc__)
    parser.add_argument("--keys", type=int, nargs="+", default=[1_000_000, 10_000_000])
    parser.add_argument("--rounds", type=int, default=11)
    parser.add_argument("--directory", type=Path, default=Path(gettempdir()))
    given = parser.parse_args(arguments)
    host = machine(given.directory)
    print(f"{host.commit}, values of 200 bytes, 256 in flight, pages of {PAGE_KEYS}")
    print("| keys | | puts/s | p99 ms | reads/s | page ms | MiB |\n|---|---|---|---|---|---|---|")
    for name, program in (("etcd", reference(None)), ("kvstore", KVSTORED)):
        by_size = measure(program, given.keys, given.rounds, given.directory)
        for keys, rounds in zip(given.keys, by_size, strict=True):
            print(line(name, keys, rounds, by_size[0]), flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
