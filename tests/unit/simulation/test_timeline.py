"""A timeline shows the cause of a failure, as text and as a page."""

import asyncio
import itertools
import logging
import re
import tempfile
from contextlib import suppress
from html import escape
from pathlib import Path

import pytest

from kvstore.client import Compacted, Get, OutcomeUnknown, Put, Txn, Version
from kvstore.simulation import Fault, SimulationFailed, simulate, simulated
from kvstore.simulation.holders import Holders
from kvstore.simulation.page import page
from kvstore.simulation.timeline import Entry, Kind, excerpt, holders


def timeline_of(test, plan=0):
    run = simulate(test, plan, members=1)
    assert run.error is None, run.error
    return run.timeline


def lines(entries, *kinds):
    """Return the entries of some kinds, with whole seconds and without the IDs of leases."""
    chosen = (f"{entry.actor} {entry.description}" for entry in entries if entry.kind in kinds)
    return [re.sub(r"\.\d{3}\b| [0-9a-f]{12,16}\b", "", line) for line in chosen]


def test_an_expiry_comes_before_its_effects():
    async def test(world):
        async def watcher():
            async with world.client().watch("leader", start_revision=1, no_puts=True) as watch:
                await anext(watch)

        await world.run(world.client().put("leader", "ann", ttl=5), watcher)

    assert lines(timeline_of(test), Kind.HOLD, Kind.EXPIRY, Kind.WATCH) == [
        "w1 holds 'leader' until 5 (expired)",
        "cluster lease of w1 expires, never renewed -> deletes 'leader' (revision 3)",
        "w2 is sent the event delete 'leader' (revision 3)",
    ]


def test_a_transaction_shows_the_branches_that_it_took():
    async def test(world):
        client = world.client()
        await client.txn([Version("a") > 0], [Put("a", "1")], [Put("b", "2"), Get("b")])
        await client.txn([Version("a") > 0], [Put("a", "1")])
        await client.txn(success=[Txn([Version("b") == 0], [Put("c", "3")], [Put("d", "4")])])

    results = [entry.description.partition(" -> ")[2] for entry in timeline_of(test)[1:]]
    assert results == [
        "comparison failed: put 'b' = '2', read 'b' = '2' (revision 2)",
        "comparison failed (revision 2)",
        "succeeded: put 'd' = '4' (revision 3)",
    ]


def test_renewals_are_folded_but_not_across_a_fault():
    async def test(world):
        async def hold():
            async with world.client().lease(3):
                await asyncio.sleep(20.5)

        worker = world.start(hold)
        await asyncio.sleep(10.5)
        world.inject(Fault.COMPACT)
        await worker

    assert lines(timeline_of(test), Kind.RENEWAL) == [
        "w1 renews lease 10 times, until 10",
        "w1 renews lease 10 times, until 20",
    ]


def test_an_expiry_counts_from_a_renewal_whose_response_was_lost():
    async def test(world):
        async def hold():
            async with world.client().lease(9):
                await asyncio.sleep(20)

        await world.run(hold)

    entries = timeline_of(test, "0 lose_response@1.r1/5 pause_worker@1.r1/30")
    assert lines(entries, Kind.RENEWAL, Kind.EXPIRY)[:2] == [
        "w1 renews lease without a response",
        "cluster lease of w1 expires, last renewed at 3",
    ]


def test_a_late_renewal_and_a_compacted_watch_are_shown():
    async def test(world):
        client = world.client()
        lease = await client.grant(3)
        await asyncio.sleep(5)
        await client.keep_alive_once(lease.lease_id)
        await client.compact((await client.put("a", "")).header.revision)
        with pytest.raises(Compacted):
            await anext(client.watch("a", start_revision=1))

    entries = timeline_of(test)
    assert lines(entries, Kind.EXPIRY, Kind.RENEWAL, Kind.WATCH) == [
        "cluster lease of test expires, never renewed",
        "test renews lease -> it no longer exists",
        "test loses a watch: compacted to revision 2",
    ]
    assert "expires" not in excerpt(entries), "it deleted nothing"


def test_an_excerpt_keeps_an_expiry_that_is_far_from_any_fault():
    entries = [Entry(float(second), "w1", "a note") for second in range(100)]
    entries[10] = Entry(10.0, "cluster", "a lease expires", kind=Kind.EXPIRY)
    assert "a lease expires" in excerpt(entries)


READ, WRITE, PERMIT = b"kvstore:lock:read", b"kvstore:lock:waiting", b"kvstore:semaphore:2:held"


@pytest.mark.parametrize(
    ("values", "leases"),
    [
        ([WRITE, WRITE], [1]),
        ([b"ann", b"bob"], [1]),
        ([READ, READ, WRITE, READ], [1, 2]),
        ([WRITE, READ], [1]),
        ([PERMIT, PERMIT, PERMIT], [1, 2]),
        ([b"kvstore:gate:held"] * 2, [1, 2]),
        ([b"kvstore:barrier:3:waiting"], []),
    ],
)
def test_the_front_of_a_queue_holds_its_name(values, leases):
    queue = Holders()
    for lease, value in enumerate(values, 1):
        assert queue.change(b"name/%x" % lease, value, lease) == [b"name"]
    queue.change(b"name/1", values[0], 1)  # which keeps its place
    assert [each.lease for each in queue.of(b"name")] == leases


def test_the_holders_of_the_clients_own_recipes_are_recognized():
    async def test(world):
        async def use(recipe):
            async with recipe:
                await asyncio.sleep(1)

        client = world.client()
        await world.run(
            *(use(client.semaphore("s", 2)) for _ in range(3)),
            *(use(client.read_write_lock("r").read()) for _ in range(2)),
            *(use(client.lock("l")) for _ in range(2)),
        )

    at_once = [e.subject for e in timeline_of(test) if e.kind is Kind.HOLD and e.at_s < 1]
    assert sorted(at_once) == ["'l'", "'r'", "'r'", "'s'", "'s'"]


def test_the_summary_of_holders_is_bounded():
    entries = [
        Entry(0.0, "w1", "", kind=Kind.HOLD, subject=str(key))
        for key in range(50)
        for _ in range(50)
    ]
    assert len(holders(entries)) < 100


def test_a_users_text_stays_text_on_the_page():
    markup = "</title></pre><img src=x>$chart"

    async def test(world):
        async def work():
            world.log(markup)
            async with world.client().watch(markup) as watch:
                await world.client().put(markup, markup, ttl=5)
                await anext(watch)
            await asyncio.sleep(7)

        worker = world.start(work, name=markup)
        world.inject(Fault.PAUSE_WORKER, duration=1, worker=worker)
        await worker

    html = page(timeline_of(test), f"{markup}\n{markup}")
    assert "<img" not in html
    assert html.count("</pre>") == 2
    assert f"<h1>{escape(markup)}</h1>" in html


@pytest.mark.slow
def test_a_failure_says_who_held_the_lock_and_how_to_replay_it(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))

    @simulated(members=1, replay="0 pause_worker@1.2+15/60")
    async def test(world):
        async def work(delay_s):
            await asyncio.sleep(delay_s)
            async with world.client().lock("jobs", ttl=30) as lock:
                await asyncio.sleep(20)
                assert lock.key in world.contents(), "the lock is gone"

        await world.run(work(0), work(1))

    with pytest.raises(SimulationFailed) as failure:
        test()
    report = str(failure.value)
    assert re.search(
        r"Who held what:\n  'jobs'\n    w1 from 0\.\d+ until (4\d\.\d+) \(expired\)\n"
        r"    w2 from \1 until 6\d\.\d+ \(deleted\)\n",
        report,
    )
    assert re.search(r"of w1 expires, last renewed at 10\.\d+ -> deletes 'jobs/", report)
    html = Path(re.search(r"As a chart: (.*)", report)[1]).read_text(encoding="utf-8")
    assert escape("KVSTORE_REPLAY='0 pause_worker@1.2+15/60'") in html
    assert re.findall(r"<rect class=l .*?: (w\d \(\w+\))<", html) == [
        "w1 (expired)",
        "w2 (deleted)",
    ]
    assert re.search(r"<rect class=x [^>]*><title>fault w1 .*: 15\.\d+ s to 75\.\d+ s<", html)


def test_a_delayed_request_has_a_line_when_it_arrives():
    async def test(world):
        async def job():
            with suppress(OutcomeUnknown):
                await world.client().put("k", "v")
            await asyncio.sleep(9)

        await world.run(job)

    entries = timeline_of(test, "0 delay_request@1.1/4")
    [fault] = [entry for entry in entries if entry.is_fault]
    [arrival] = [entry for entry in entries if entry.kind is Kind.ARRIVAL]
    assert arrival.text == "gets the delayed request w1.1"
    assert arrival.at_s == pytest.approx(fault.at_s + 4)
    assert arrival.text in page(entries, "")


@pytest.mark.parametrize(("duration_s", "is_early"), [(0, False), (1, False), (30, True)])
def test_a_heal_has_a_line_if_it_cuts_a_fault_short(duration_s, is_early):
    async def test(world):
        world.inject(Fault.PAUSE_WORKER, worker=world.start(asyncio.sleep(9)), duration=duration_s)
        await asyncio.sleep(2)
        await world.heal()

    said = lines(timeline_of(test), None)
    assert ("test heals, which ends the faults early" in said) == is_early
    assert f"w1 is paused for {f'{duration_s} s' if duration_s else 'an instant'}" in said


def test_a_report_has_the_log_of_its_own_run(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    log, runs = logging.getLogger("shop"), itertools.count()

    @simulated(members=1, seeds=0)
    def test(world):
        def job():
            log.warning("run %d", next(runs))  # which is no reason for runs to differ
            world.blocking_client().put("k", "v")
            for number in range(50):
                log.error("sold %d", number, exc_info=KeyError())

        world.run(job)
        raise AssertionError

    with pytest.raises(SimulationFailed) as failure:
        test()
    shown = [" ".join(line.split()[1:]) for line in str(failure.value).splitlines()]
    assert shown[-7:] == [
        "w1 logs WARNING shop: run 0",
        "w1.1 put 'k' = 'v' -> ok (revision 2)",
        *(f"w1 logs ERROR shop: sold {number} (KeyError)" for number in range(3)),
        "(47 omitted)",
        "w1 returns",
    ]
