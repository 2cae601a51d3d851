"""Counters and transactions that rewrite a key keep its lease."""

import asyncio

import pytest

from kvstore.base.errors import LeaseNotFound
from kvstore.client import KeyNotFound, Put
from tests.support.simulated.virtual_store import simulate
from tests.unit.client.test_locks import simulated


@simulated
async def test_an_addition_neither_removes_nor_postpones_an_expiry(store, client):
    await client.put("put", "0", ttl=10)
    await client.put("permanent", "0")
    counters = [
        client.counter("put"),
        *(client.counter(key, ttl=10) for key in ("new", "permanent")),
    ]
    for expected, pause_s in ((1, 8), (2, 4), (1, 0)):
        assert [await counter.add() for counter in counters] == [expected] * 3
        await asyncio.sleep(pause_s)
    assert [bool((await client.get(each.key)).lease) for each in counters] == [False, True, True]


@simulated
async def test_racing_first_additions_leave_one_lease(store, client):
    await client.counter("other").add()
    before = await store.leases()
    totals = await asyncio.gather(*(client.counter("n", ttl=60).add() for _ in range(4)))
    assert sorted(totals) == [1, 2, 3, 4]
    assert await store.leases() == sorted([*before, (await client.get("n")).lease])


@pytest.mark.parametrize("exists", [False, True])
def test_an_addition_survives_the_end_of_the_lease_before_its_commit(exists):
    async def scenario(store):
        client = store.client()
        await client.counter("other").add()
        markers = set(await store.leases())
        if exists:
            await client.put("n", "5", ttl=60)
        counter, revoked = client.counter("n", ttl=60), []
        commit = counter._committer.commit

        async def revoke_first(txn, retries):
            if not revoked:
                revoked.extend(set(await store.leases()) - markers)
                await store.revoke(*revoked)
            return await commit(txn, retries)

        counter._committer.commit = revoke_first
        assert await counter.add() == 1
        assert (await client.get("n")).lease

    simulate(scenario)


@simulated
async def test_a_transaction_keeps_the_lease_that_a_key_has_at_that_point(store, client):
    old, new = [(await client.grant(60)).lease_id for _ in range(2)]
    await client.txn(success=[Put(key, "", lease=old) for key in ("kept", "deleted", "plain")])

    async def rewrite(tx):
        tx.delete("deleted")
        tx.put("moved", "", lease=new)
        tx.put("plain", "")
        for key in keys:
            tx.put(key, "v", keep_lease=True)
        with pytest.raises(ValueError, match="not both"):
            tx.put("kept", "", lease=new, keep_lease=True)

    keys = {"kept": old, "moved": new, "deleted": 0, "plain": 0, "missing": 0}
    await client.transact(rewrite)
    assert {key: (await client.get(key)).lease for key in keys} == keys
    with pytest.raises(KeyNotFound):
        await client.txn(success=[Put("absent", "", keep_lease=True)])
    with pytest.raises(ValueError, match="at least 1"):
        client.counter("n", ttl=0)


def test_code_outside_of_any_task_learns_that_a_lease_has_ended():
    async def use(store):
        async with store.client().lease(60) as lease:
            return lease

    with pytest.raises(LeaseNotFound):
        simulate(use).check()
