"""The client sends writes again where request IDs make that safe, and nowhere else."""

import asyncio
from dataclasses import replace
from unittest.mock import patch

import pytest

from kvstore.base.errors import Code, SpaceExceeded, UnknownRequestId
from kvstore.client import (
    CapExceeded,
    Get,
    LeaseNotFound,
    OutcomeUnknown,
    Put,
    Version,
    admin_calls,
    calls,
    prefix,
    request_ids,
)
from kvstore.client.errors import Refused
from kvstore.client.http2_calls import Http2Calls
from kvstore.wire.request_id import ALIASED, TAG
from tests.support.simulated.virtual_store import Fate, VirtualStore, simulate
from tests.unit.client.test_failover import two_ways

FAULTS = [Fate.REQUEST_LOST, Fate.RESPONSE_LOST, Fate.APPLIED_LATE]


def run(scenario, *, version: int = 0) -> None:
    """Run a scenario with request IDs, which the simulation turns off."""

    async def with_ids(store: VirtualStore) -> None:
        client = store.client()
        await client.exchange(admin_calls.raise_cluster_version(version))
        with patch.object(request_ids, "are_used", lambda: True):
            await client.put("k", "first")
            await scenario(store, client)

    simulate(with_ids)


def refuse(store: VirtualStore, *fates: Fate | Exception) -> None:
    waiting = iter(fates)

    def fate_of(method: str, request: bytes) -> Fate:
        if isinstance(fate := next(waiting, Fate.SERVED), Exception):
            raise fate
        return fate

    store.fate_of = fate_of


@pytest.mark.parametrize("fate", FAULTS)
def test_each_kind_of_write_returns_the_result_of_its_one_execution(fate: Fate) -> None:
    async def scenario(store, client) -> None:
        store.late_s, tenant = lambda: 0.2, client.namespace("tenant/")
        async with store.faults(fate):
            assert (await client.put("k", "second", previous=True)).previous.value == b"first"
        async with store.faults(fate):
            assert await tenant.txn([Version("a") == 0], [Put("a", ""), Get(prefix(""))])
        async with store.faults(fate):
            assert (await client.delete(prefix("tenant/"))).deleted == 1
        async with store.faults(fate):
            lease = (await client.exchange(calls.grant(60, lease_id=0))).ID
        assert await store.leases() == [lease]
        async with store.faults(fate):
            await client.revoke(lease)
        async with store.faults(fate):
            with pytest.raises(LeaseNotFound):
                await client.put("k", "", lease=lease)
        await client.cap_prefix("k", keys=1)
        async with store.faults(fate):
            with pytest.raises(CapExceeded):
                await client.put("k2", "")
        assert store.revision == 5

    run(scenario)


def test_a_write_goes_past_a_frozen_member() -> None:
    async def scenario(store, _) -> None:
        async with two_ways(store) as (client, first, _):
            store.cut_off(first)
            await client.within(2).put("once", "")
            assert (await client.get("once")).version == 1

    run(scenario)


@pytest.mark.parametrize(
    "refusal", [SpaceExceeded(), UnknownRequestId(), Refused(Code.UNIMPLEMENTED, "unknown service")]
)
def test_the_refusal_of_a_copy_leaves_the_outcome_unknown(refusal) -> None:
    async def scenario(store, client) -> None:
        refuse(store, Fate.RESPONSE_LOST, refusal)
        with pytest.raises(OutcomeUnknown):
            await client.put("once", "")
        assert (await client.get("once")).version == 1

    run(scenario)


def test_a_write_whose_only_copy_has_a_stale_id_gets_a_new_one() -> None:
    async def scenario(store, client) -> None:
        refuse(store, UnknownRequestId(), Fate.SERVED, Fate.RESPONSE_LOST)
        await client.put("once", "")
        assert (store.counts["Ticket"], store.revision) == (2, 3)

    run(scenario)


def test_a_server_without_request_ids_is_asked_once_and_gets_no_copies() -> None:
    async def scenario(store, _) -> None:
        client = store.client()
        refuse(store, Refused(Code.UNIMPLEMENTED, "unknown service"), Fate.RESPONSE_LOST)
        with pytest.raises(OutcomeUnknown):
            await client.put("once", "")
        await asyncio.sleep(1)
        await client.put("next", "")
        assert (store.counts["Ticket"], store.counts["Put"]) == (2, 3)

    run(scenario)


def test_only_the_issuer_of_the_ticket_gets_a_write_on_a_path_that_etcd_serves() -> None:
    async def scenario(store, _) -> None:
        async with two_ways(store) as (client, _, _):
            with patch.dict(ALIASED, clear=True):  # as after a restore with an older release
                await client.put("k", "first attempt")
                refuse(store, Fate.RESPONSE_LOST)
                with pytest.raises(OutcomeUnknown, match="unknown method"):
                    await client.put("k", "a copy, to the other endpoint")
                tickets = store.counts["Ticket"]
                await client.put("k", "first attempt, to the other endpoint")
                assert store.counts["Ticket"] == tickets + 1

    run(scenario)


def test_a_copy_is_rejected_by_a_server_that_would_ignore_its_id() -> None:
    async def scenario(store, client) -> None:
        refuse(store, Fate.RESPONSE_LOST)
        with patch.dict(ALIASED, clear=True), pytest.raises(OutcomeUnknown, match="unknown method"):
            await client.put("k", "v")

    run(scenario)


def test_writes_pass_a_proxy_that_fails_requests_for_tickets() -> None:
    def bad_gateway(method: str, request: bytes) -> Fate:
        if method == "Ticket":
            raise Refused(Code.UNAVAILABLE, "502 Bad Gateway")
        return Fate.SERVED

    async def scenario(store, _) -> None:
        store.fate_of, client, began = bad_gateway, store.client(), store.clock.monotonic()
        for _ in range(10):
            await client.put("k", "v")
            await asyncio.sleep(0.1)
        assert store.clock.monotonic() - began < 6

    run(scenario)


def test_ids_are_used_right_after_an_outage_in_which_no_ticket_came() -> None:
    async def scenario(store, _) -> None:
        client = store.client()
        await client.get("k")
        store.hold_responses(client, 7)
        with pytest.raises(OutcomeUnknown):
            await client.within(4).put("k", "v")
        await client.put("k", "v")
        async with store.faults(Fate.SERVED, Fate.RESPONSE_LOST):
            for _ in range(2):
                await client.put("twice", "")
        assert (await client.get("twice")).version == 2

    run(scenario)


def test_writes_that_waited_for_a_ticket_leave_together() -> None:
    async def scenario(store, _) -> None:
        client, sent, flush = store.client(), [], Http2Calls.data_to_send

        def noting(connection: Http2Calls) -> bytes:
            sent.append(flush(connection))
            return sent[-1]

        with patch.object(Http2Calls, "data_to_send", noting):
            await asyncio.gather(*(client.put("burst", "") for _ in range(20)))
        assert max(data.count(b"burst") for data in sent) >= 19

    run(scenario)


def test_closing_the_client_between_two_copies_leaves_the_outcome_unknown() -> None:
    async def scenario(store, client) -> None:
        refuse(store, Fate.RESPONSE_LOST)
        with (
            patch.object(client.__kvstore__.connection, "pause", lambda _: client.close()),
            pytest.raises(OutcomeUnknown),
        ):
            await client.put("k", "v")

    run(scenario)


def test_ids_wait_for_their_cluster_version() -> None:
    async def scenario(store, client) -> None:
        put = calls.put("k", "v", lease=0, previous=False)
        with pytest.raises(UnknownRequestId):
            await client.exchange(replace(put, request_id=TAG + bytes(36)))
        await client.exchange(admin_calls.raise_cluster_version(0))
        await asyncio.sleep(1)
        async with store.faults(Fate.SERVED, Fate.RESPONSE_LOST):
            await client.exchange(put)
        assert store.revision == 3

    run(scenario, version=4)


def test_concurrent_writes_share_a_ticket_and_later_ones_reuse_their_slots() -> None:
    async def scenario(store, _) -> None:
        client = store.client()
        for _ in range(3):
            await asyncio.gather(*(client.put("k", "v") for _ in range(8)))
        assert store.counts["Ticket"] == 2
        assert len(client.__kvstore__.connection._request_ids._free) == 8

    run(scenario)


def test_a_lost_response_stays_unknown_in_the_simulation() -> None:
    async def scenario(store) -> None:
        client = store.client()
        await client.exchange(admin_calls.raise_cluster_version(0))
        async with store.faults(Fate.RESPONSE_LOST):
            with pytest.raises(OutcomeUnknown):
                await client.put("k", "v")

    simulate(scenario)
