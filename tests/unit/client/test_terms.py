"""`Election.terms` against a member on virtual time."""

import asyncio
from contextlib import aclosing

import pytest

from kvstore.client import ClientClosed, PermissionDenied
from tests.support.simulated.virtual_store import simulate
from tests.unit.client.test_locks import SOON_S, is_empty, outcome, simulated, started


async def lead(election, terms):
    async for term in election.terms("me"):
        terms.append(term)
        await term.wait_lost()


@pytest.mark.parametrize("how", ["revoke", "resign", "outage"])
def test_a_new_term_follows_a_loss_and_the_old_one_stays_fenced(how):
    async def scenario(store):
        client, other, terms = store.client(), store.client(), []
        election = client.election("q", ttl=5)
        task = await started(lead(election, terms))
        assert not await terms[0].wait_lost(1)
        if how == "revoke":
            await store.revoke(terms[0].lease_id)
        elif how == "resign":
            await election.resign()
        else:
            store.cut_off(client)
            await asyncio.sleep(60)
            assert [term.is_lost for term in terms] == [True]
            store.reconnect(client)
        await asyncio.sleep(15)
        old, new = terms
        assert (old.is_lost, new.is_lost) == (True, False)
        assert old.token < new.token
        assert not await other.txn([old.held])
        assert await other.txn([new.held])
        election.cancel()
        await outcome(task)
        assert await is_empty(store)

    simulate(scenario)


@simulated
async def test_a_waiting_candidate_outlasts_its_lease_and_cancel_ends_its_loop(store, client):
    election, terms = client.election("q"), []
    async with client.election("q") as rival:
        await rival.campaign("rival")
        task = await started(lead(election, terms))
        (waiting,) = set(await store.leases()) - {rival.lease_id}
        await store.revoke(waiting)
        await asyncio.sleep(2)
        assert len(store.contents("q/")) == 2
        with pytest.raises(RuntimeError, match="already"):
            await lead(election, terms)
        election.cancel()
        await outcome(task)
    assert not terms
    assert await is_empty(store)


@simulated
async def test_a_canceled_leader_is_succeeded_only_when_it_has_stopped(store, client):
    election, successors = client.election("q"), []
    async with aclosing(election.terms("me")) as terms:
        term = await anext(terms)
        rival = await started(lead(client.election("q"), successors))
        election.cancel()
        assert await term.wait_lost()
        await asyncio.sleep(30)
        assert not successors
    await asyncio.sleep(SOON_S)
    assert len(successors) == 1
    await client.close()
    with pytest.raises(ClientClosed):
        await outcome(rival)


@simulated
async def test_a_refusal_ends_the_loop(store, client):
    def refuse(method, request):
        raise PermissionDenied

    store.fate_of = refuse
    with pytest.raises(PermissionDenied):
        await lead(client.election("q"), [])
