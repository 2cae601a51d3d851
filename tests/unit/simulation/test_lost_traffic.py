"""A report shows the calls that reached no member, and its chart tells quick requests apart."""

import asyncio
import itertools
import re
import sys
import urllib.request

import pytest

from kvstore.client import RpcError
from kvstore.simulation import Fault, simulate
from kvstore.simulation.log_records import merged
from kvstore.simulation.page import page
from kvstore.simulation.timeline import excerpt


def report_of(test, plan):
    run = simulate(test, plan, members=1)
    assert run.error is None, run.error
    return excerpt(merged(run.timeline, run.logs))


def test_a_call_that_cannot_connect_has_one_line_for_all_its_retries():
    def test(world):
        def release():
            for _ in range(3):
                with pytest.raises(OSError, match="refused"):
                    urllib.request.urlopen("http://m1:2379/v3/kv/deleterange", b"{}", timeout=5)

        world.inject(Fault.KILL_MEMBER, duration=9)
        world.run(release)

    line = r"w1 +cannot connect at test_lost_traffic.py:\d+ -> m1:2379: Connection refused"
    assert len(re.findall(line, report_of(test, 0))) == 1


@pytest.mark.parametrize("blocks", [False, True])
def test_a_request_that_is_dropped_on_its_way_has_a_line(blocks):
    lines = []

    async def call(client, method):
        if blocks:
            return await asyncio.to_thread(method, client)
        return await method(client)

    def delete(client):
        lines.append(sys._getframe().f_lineno + 1)
        return client.delete("k")

    async def delete_async(client):
        lines.append(sys._getframe().f_lineno + 1)
        await client.delete("k")

    async def test(world):
        async def work():
            client = world.blocking_client() if blocks else world.client()
            await call(client, lambda client: client.put("k", ""))
            await asyncio.sleep(2)
            with pytest.raises(RpcError):
                await call(client, delete if blocks else delete_async)

        await world.run(work)

    report = report_of(test, "0 disconnect_worker@1.1+1/30")
    assert f"sends at test_lost_traffic.py:{lines[0]} -> it never arrives" in report


def test_the_chart_separates_requests_that_a_long_wait_would_squeeze_together():
    async def test(world):
        async def work():
            for key in "abc":
                await world.client().put(key, "")
            await asyncio.sleep(60)

        await world.run(work)

    html = page(simulate(test, members=1).timeline, "")
    bars = re.findall(r"<rect class=o x=([\d.]+) y=\d+ width=([\d.]+)", html)
    edges = [edge for x, width in bars for edge in (float(x), float(x) + float(width))]
    assert len(bars) == 3
    assert all(right - left > 20 for left, right in itertools.pairwise(edges))
