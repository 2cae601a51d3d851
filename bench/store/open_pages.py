"""`python -m bench open-pages`: the effect of ten open web UI tabs on a member's clients.

One connection continuously puts random keys under a prefix. Rounds alternate between no tabs and
ten Chromium tabs that show this prefix. The browser runs at the lowest priority but still competes
for CPU, so the members' CPU time per put is reported too. The tabs' requests are counted to confirm
that they were active.
"""

import argparse
import asyncio
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import gettempdir
from urllib.parse import quote

import uvloop

from bench.store.servers import BENCH_KVSTORED
from kvstore_bench.drivers import Endpoint
from kvstore_bench.drivers.connection import connected
from kvstore_bench.machine import machine
from kvstore_bench.measurement import fill
from kvstore_bench.runner import QUOTA
from kvstore_bench.workload import Shape, Workload
from tests.support.clients.target import Target
from tests.support.clusters.process import ClusterProcess
from tests.support.tools import browser as browsers

SETTLE_S = 8.0
"""The web UI backs off under continuous changes; after this time its request rate is steady."""


class Pages:
    """Controls the tabs of a browser in another process."""

    def __init__(self, process: "subprocess.Popen[str]") -> None:
        self._process = process

    def open(self) -> None:
        """Open the tabs, and wait until each shows keys."""
        self._order("open")

    def close(self) -> int:
        """Close the tabs; return the number of requests they have sent."""
        return self._order("close")

    def _order(self, word: str) -> int:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(f"{word}\n")
        self._process.stdin.flush()
        return int(self._process.stdout.readline())


@contextmanager
def browser_for(url: str, count: int) -> Iterator[Pages]:
    """Start a browser without any tabs."""
    command = ["nice", "-n", "19", sys.executable, "-m", "bench.store.open_pages", "--browse", url]
    with subprocess.Popen(
        [*command, "--pages", str(count)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        yield Pages(process)
        assert process.stdin is not None
        process.stdin.close()


def browse(url: str, count: int) -> None:
    """Open or close tabs for each line of standard input, and print the request count."""
    requests: list[str] = []
    with browsers.browser(is_root=os.geteuid() == 0) as browser:
        for line in sys.stdin:
            for context in browser.contexts:
                context.close()
            if line == "open\n":
                requests.clear()
                for _ in range(count):
                    context = (
                        browser.new_context()
                    )  # tabs of one context would share six connections
                    context.on("request", lambda request: requests.append(request.url))
                    page = context.new_page()
                    page.goto(url)
                    page.locator(".key-row").nth(5).wait_for()
            print(len(requests), flush=True)


@dataclass(frozen=True, slots=True)
class Rate:
    """The results of one interval."""

    puts_per_s: float
    cpu_us: float
    """The members' CPU time per put."""


async def compare(
    given: argparse.Namespace, workload: Workload, cluster: ClusterProcess, endpoint: str
) -> list[tuple[Rate, Rate]]:
    """Return the results of each round, without and with open tabs."""
    pairs = []
    url = f"http://{endpoint}/ui/#/keys/{quote(workload.key(0), safe='')}"

    async def rate() -> Rate:
        calls = workload.calls(seed=1)
        connection, ended = await connected(Endpoint(endpoint), calls, given.in_flight)
        try:
            await asyncio.sleep(SETTLE_S)
            connection.took_s.clear()
            cpu_s = sum(member.cpu_s() for member in cluster.members)
            started = time.perf_counter()
            await asyncio.sleep(given.seconds)
            if ended.done():
                ended.result()
            puts, took_s = len(connection.took_s), time.perf_counter() - started
            cpu_s = sum(member.cpu_s() for member in cluster.members) - cpu_s
            return Rate(puts / took_s, 1e6 * cpu_s / puts)
        finally:
            connection.close()

    with browser_for(url, given.pages) as pages:
        for _ in range(given.rounds):
            alone = await rate()
            await asyncio.to_thread(pages.open)
            beside = await rate()
            requests = await asyncio.to_thread(pages.close)
            pairs.append((alone, beside))
            print(
                f"  {alone.puts_per_s:,.0f} puts/s, {beside.puts_per_s:,.0f} with "
                f"{given.pages} tabs ({requests} requests); {alone.cpu_us:.0f} µs CPU per put, "
                f"{beside.cpu_us:.0f} with tabs",
                flush=True,
            )
    return pairs


def _arguments(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench open-pages", description=__doc__)
    parser.add_argument("--pages", type=int, default=10)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=5.0)
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--members", type=int, default=1)
    parser.add_argument("--in-flight", type=int, default=64)
    parser.add_argument("--directory", type=Path, default=Path(gettempdir()))
    parser.add_argument("--browse", help=argparse.SUPPRESS)
    return parser.parse_args(arguments)


def main(arguments: Sequence[str] | None = None) -> int:
    """Print each round, and the medians."""
    given = _arguments(arguments)
    if given.browse:
        browse(given.browse, given.pages)
        return 0
    if browsers.PROGRAM is None:
        print(browsers.MISSING, file=sys.stderr)
        return 2
    host = machine(given.directory)
    workload = Workload(name="seen", shape=Shape.PUT, keys=given.keys, value_bytes=256)
    print(f"{host.commit}, {given.members} member(s), {given.in_flight} puts in flight")
    flags = [*QUOTA, "--enable-ui"]
    with (
        ClusterProcess(
            BENCH_KVSTORED, given.members, flags=flags, directory=given.directory
        ) as cluster,
        closing(Target(BENCH_KVSTORED.name, cluster.endpoints)) as target,
    ):
        endpoint = cluster.endpoints[target.leader()]
        fill(Endpoint(endpoint), workload)
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            rounds = runner.run(compare(given, workload, cluster, endpoint))
    puts = statistics.median(beside.puts_per_s / alone.puts_per_s for alone, beside in rounds)
    cpu = statistics.median(alone.cpu_us / beside.cpu_us for alone, beside in rounds)
    print(f"median ratios with tabs: throughput {puts:.3f}, puts per CPU second {cpu:.3f}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
