"""`transact` and the counter, under lost and late requests, outages and cancellation."""

import asyncio
import contextlib

import pytest

from kvstore import simulation
from kvstore.client import (
    EVERYTHING,
    AsyncTransaction,
    ConditionFailed,
    LeaseNotFound,
    OutcomeUnknown,
    Unavailable,
    Value,
    Version,
    WaitTimeout,
    prefix,
)
from kvstore.simulation import Fault, World
from kvstore.wire.pb import rpc_pb2
from tests.support.simulated.virtual_store import (
    Fate,
    VirtualStore,
    simulate,
    sweep,
)
from tests.unit.client.cancellation import cancel_at

KEYS = [b"d/a", b"d/b", b"d/c"]


async def increment(tx: AsyncTransaction) -> int:
    value = int(await tx.get("n") or 0) + 1
    tx.put("n", str(value))
    return value


def next_commits_meet(store: VirtualStore, *fates: Fate) -> None:
    """Apply `fates` to the next transactions that write the key `n`."""
    waiting = iter(fates)

    def fate_of(method: str, request: bytes) -> Fate:
        operations = rpc_pb2.TxnRequest.FromString(request).success if method == "Txn" else ()
        is_commit = any(each.request_put.key == b"n" for each in operations)
        return next(waiting, Fate.SERVED) if is_commit else Fate.SERVED

    store.fate_of = fate_of


@pytest.mark.slow
@pytest.mark.parametrize("fate", [Fate.SERVED, Fate.RESPONSE_LOST, Fate.APPLIED_LATE])
def test_a_transaction_canceled_anywhere_is_applied_at_most_once(fate: Fate) -> None:
    async def scenario(store: VirtualStore, point: int) -> bool:
        client = store.client()
        store.late_s = lambda: 0.012  # while the next commit uses the same marker
        next_commits_meet(store, fate, Fate.REQUEST_LOST)
        is_canceled = await cancel_at(point, client.transact(increment))
        value = await client.transact(increment)
        await store.settle()
        assert value == 2 or (is_canceled and value == 1)
        assert store.contents(b"n") == {b"n": b"%d" % value}
        await client.close()
        assert store.contents().keys() == {b"n"}
        return is_canceled

    assert sweep(scenario) > 8


def test_the_commit_of_a_canceled_call_is_not_mistaken_for_that_of_the_next() -> None:
    async def blind(tx: AsyncTransaction) -> None:
        tx.put("n", "second")

    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        next_commits_meet(store, Fate.APPLIED_SILENTLY, Fate.REQUEST_LOST)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(client.transact(increment), 0.5)
        await client.transact(blind)
        assert store.contents(b"n") == {b"n": b"second"}

    simulate(scenario)


@pytest.mark.parametrize("delay_s", [0, 0.0002], ids=["alone", "leading a batch"])
def test_an_addition_canceled_anywhere_does_not_disturb_the_others(delay_s: float) -> None:
    async def scenario(store: VirtualStore, point: int) -> bool:
        counter = store.client().counter("n")

        async def add(amount: int, after_s: float) -> None:
            await asyncio.sleep(after_s)
            await counter.add(amount)

        is_canceled, *_ = await asyncio.gather(
            cancel_at(point, add(100, delay_s)), add(1, 0.0001), add(1, 0.0003), add(1, 0.0004)
        )
        await store.settle()
        assert await counter.get() in ({3, 103} if is_canceled else {103})
        return is_canceled

    assert sweep(scenario) > 2


def test_a_late_commit_is_fenced_even_after_its_marker_has_expired() -> None:
    """The transaction reads only an absent key, and that key is absent again when it arrives."""

    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        store.late_s = lambda: 130.0
        next_commits_meet(store, Fate.APPLIED_LATE)
        assert await client.transact(increment) == 1
        await client.delete("n")
        await store.settle()
        assert (store.contents(), await store.leases()) == ({}, [])
        assert await client.transact(increment) == 1

    simulate(scenario)


@pytest.mark.parametrize(("outage_s", "is_known"), [(55, True), (125, False)])
def test_an_outcome_is_learned_after_an_outage_unless_the_marker_has_expired(
    outage_s: int, is_known: bool
) -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        await client.transact(increment)
        await asyncio.sleep(59)
        next_commits_meet(store, Fate.APPLIED_SILENTLY)
        asyncio.get_running_loop().call_later(0.1, store.cut_off, client)
        asyncio.get_running_loop().call_later(outage_s, store.reconnect, client)
        with (
            contextlib.nullcontext() if is_known else pytest.raises(OutcomeUnknown, match="expired")
        ):
            await client.transact(increment, timeout=None)
        assert store.contents(b"n") == {b"n": b"2"}

    simulate(scenario)


def test_a_transaction_costs_its_reads_and_one_commit_and_reuses_its_marker() -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        await client.transact(increment)
        store.counts.clear()
        for _ in range(10):
            await client.within(5).transact(increment)
        assert (store.counts["requests"], len(store.contents())) == (20, 2)
        await client.namespace("app/").transact(increment)
        assert (len(store.contents(b"app/.kvstore/markers/")), len(await store.leases())) == (1, 1)

    simulate(scenario)


def test_transactions_and_caches_do_not_show_markers() -> None:
    async def clear(tx: AsyncTransaction) -> list[bytes]:
        found = list(await tx.range(EVERYTHING))
        for key in found:
            tx.delete(key)
        return found

    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        await client.namespace("app/").transact(increment)
        async with client.cache("app/") as cache:
            assert list(cache) == await client.transact(clear) == [b"app/n"]
            await client.namespace("app/").transact(increment)
            await cache.catch_up()
            assert cache == {b"app/n": b"1"}

    simulate(scenario)


@pytest.mark.slow
def test_contention_costs_few_requests_per_addition() -> None:
    async def scenario(store: VirtualStore) -> None:
        counters = [store.client().counter("n") for _ in range(40)]
        assert sorted(await asyncio.gather(*(c.add() for c in counters))) == list(range(1, 41))
        assert store.counts["requests"] < 40 * 12  # without backoff, 40 for each
        store.counts.clear()
        await asyncio.gather(*(counters[0].add() for _ in range(1000)))
        assert (store.counts["requests"], await counters[0].get()) == (4, 1040)

    simulate(scenario)


def test_a_transaction_reads_its_own_writes_and_an_exception_aborts_it() -> None:
    async def function(tx: AsyncTransaction) -> None:
        tx.delete("d/a")
        tx.put("d/0", "new")
        assert list((await tx.range(prefix("d/"))).items()) == [(b"d/0", b"new"), (b"d/b", b"")]
        tx.put("d/b", "2")
        assert [await tx.get(key) for key in KEYS] == [None, b"2", None]
        raise LookupError

    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        await client.put("d/a", "1")
        await client.put("d/b", "")
        with pytest.raises(LookupError):
            await client.transact(function)
        assert store.contents() == {b"d/a": b"1", b"d/b": b""}

    simulate(scenario)


def test_a_read_that_failed_voids_the_attempt_even_if_the_function_hides_it() -> None:
    async def scenario(store: VirtualStore) -> None:
        client, attempts = store.client(), []

        async def function(tx: AsyncTransaction) -> None:
            await tx.get("first")
            attempts.append(None)
            if len(attempts) == 1:
                await client.put("source", "real")
                await store.compact()
            value: bytes | None = b"default"
            with contextlib.suppress(Exception):
                value = await tx.get("source")
            tx.put("copy", value or b"")

        await client.transact(function)
        assert store.contents(b"copy") == {b"copy": b"real"}

    simulate(scenario)


def test_errors_name_their_cause_and_write_nothing() -> None:
    async def scenario(store: VirtualStore) -> None:
        client, escaped = store.client(), []

        async def conflict(tx: AsyncTransaction) -> None:
            escaped.append(tx)
            await increment(tx)
            await client.put("n", "0")

        async def expired_lease(tx: AsyncTransaction) -> None:
            tx.put("n", "1", lease=42)

        with pytest.raises(WaitTimeout, match="attempts conflicted"):
            await client.transact(conflict, timeout=1)
        with pytest.raises(RuntimeError, match="is over"):
            escaped[0].put("n", "1")
        for function in (increment, lambda tx: tx.get("n")):
            with pytest.raises(ConditionFailed):
                await client.transact(function, conditions=[Version("absent") > 0])
        with pytest.raises(LeaseNotFound):
            await client.transact(expired_lease)
        with pytest.raises(TypeError, match="async def"):
            await client.transact(lambda tx: tx.put("n", "1"))  # type: ignore[arg-type,return-value]
        with pytest.raises(TypeError, match="not float"):
            await client.counter("n").add(1.0)  # type: ignore[arg-type]
        assert await client.transact(increment, conditions=[Value("n") == "0"]) == 1
        await client.put("n", "1_0")
        with pytest.raises(ValueError, match="not a decimal integer"):
            await client.counter("n").add()
        store.cut_off(client)
        with pytest.raises(Unavailable, match="without any effect"):
            await client.transact(increment, timeout=1)

    simulate(scenario)


def test_conditions_are_not_evaluated_on_the_stale_state_of_a_partitioned_member() -> None:
    async def scenario(world: World) -> None:
        stale, others = world.client(endpoints=world.endpoints[:1]), world.endpoints[1:]
        await stale.put("owner", "me")
        world.inject(Fault.PARTITION, member=1, duration=60)
        await asyncio.sleep(5)
        await world.client(endpoints=others).put("owner", "you")

        async def nothing(tx: AsyncTransaction) -> None:
            pass

        with pytest.raises(Unavailable):
            await stale.transact(nothing, conditions=[Value("owner") == "me"], timeout=10)

    assert simulation.simulate(scenario, members=3).error is None
