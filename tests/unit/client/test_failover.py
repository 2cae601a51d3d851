"""How soon the client leaves a member that is frozen, on virtual time."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from kvstore.client import (
    AsyncClient,
    ClusterMember,
    ConnectionFailed,
    OutcomeUnknown,
    Put,
    Timing,
    Unavailable,
)
from kvstore.client.endpoints import Endpoint, Rotation
from tests.support.simulated.virtual_store import Fate, VirtualStore, simulate


@asynccontextmanager
async def two_ways(
    store: VirtualStore,
) -> AsyncIterator[tuple[AsyncClient, AsyncClient, AsyncClient]]:
    """Yield a connected client with two endpoints, and the handles to cut off each of them."""
    first, second = store.client(), store.client()
    async with AsyncClient([*first.endpoints, *second.endpoints], clock=store.clock) as client:
        await client.put("k", "v")
        yield client, first, second


@pytest.mark.parametrize("ttl_s", [2, 3, 5, 10, 30])
@pytest.mark.parametrize("phase", [0.01, 0.32])
def test_a_lease_and_a_watch_outlive_a_frozen_member(ttl_s: int, phase: float) -> None:
    async def scenario(store: VirtualStore) -> None:
        async with (
            two_ways(store) as (client, first, second),
            client.lease(ttl_s) as lease,
            client.watch("k") as watch,
        ):
            await asyncio.sleep(phase * ttl_s)
            store.cut_off(first)
            await second.put("k", "w")
            batch = await watch.next_batch(ttl_s / 3 + 3)
            assert batch is not None
            assert [event.kv.value for event in batch] == [b"w"]
            assert not await lease.wait_lost(2 * ttl_s)
            assert await store.leases() == [lease.lease_id]

    simulate(scenario)


def test_an_idle_watch_leaves_a_frozen_member_as_its_keepalive_says() -> None:
    async def scenario(store: VirtualStore) -> None:
        async with two_ways(store) as (client, first, second), client.watch("k") as watch:
            await asyncio.sleep(1)
            store.cut_off(first)
            await second.put("k", "w")
            assert await watch.next_batch(Timing().keepalive_time_s + Timing().keepalive_timeout_s)

    simulate(scenario)


def test_a_read_and_a_new_watch_leave_a_frozen_member_within_the_connect_timeout() -> None:
    async def read(client: AsyncClient) -> None:
        assert await client.get("k") is not None

    async def watch(client: AsyncClient) -> None:
        async with client.watch("k") as opened:
            assert opened.is_connected

    for use in (read, watch):

        async def scenario(store: VirtualStore, use=use) -> None:
            async with two_ways(store) as (client, first, _):
                store.cut_off(first)
                await use(client.within(Timing().connect_timeout_s))

        simulate(scenario)


def test_a_write_on_a_frozen_member_is_sent_once_and_the_next_one_goes_elsewhere() -> None:
    async def scenario(store: VirtualStore) -> None:
        async with two_ways(store) as (client, first, _):
            store.cut_off(first)
            with pytest.raises(OutcomeUnknown):
                await client.put("once", "")
            await client.within(0.1).put("next", "")
        assert store.contents().keys() == {b"k", b"next"}

    simulate(scenario)


def test_a_read_that_blocks_its_member_for_most_of_the_timeout_still_succeeds() -> None:
    async def scenario(store: VirtualStore) -> None:
        async with two_ways(store) as (client, first, _):
            store.hold_responses(first, 9)
            fates = iter([Fate.SERVED])
            store.fate_of = lambda name, _: (
                next(fates, Fate.APPLIED_SILENTLY) if name == "Range" else Fate.SERVED
            )
            assert await client.get("k") is not None
            assert store.counts["Range"] == 2

    simulate(scenario)


def test_slow_reads_on_a_member_that_responds_are_not_copied_and_share_their_probes() -> None:
    async def scenario(store: VirtualStore) -> None:
        async with two_ways(store) as (client, _, _):
            store.fate_of = lambda name, _: (
                Fate.APPLIED_SILENTLY if name == "Range" else Fate.SERVED
            )
            reads = [client.within(3).get("k") for _ in range(50)]
            errors = await asyncio.gather(*reads, return_exceptions=True)
            assert all(isinstance(error, Unavailable) for error in errors)
            assert store.counts["Range"] == 50
            assert 1 <= store.counts["MemberList"] <= 6

    simulate(scenario)


@pytest.mark.parametrize("fate", [Fate.REQUEST_LOST, Fate.RESPONSE_LOST])
def test_an_idempotent_transaction_is_retried_and_never_claims_to_have_had_no_effect(
    fate: Fate,
) -> None:
    async def scenario(store: VirtualStore) -> None:
        client, fates = store.client(), iter([fate])
        store.fate_of = lambda *_: next(fates, Fate.SERVED)
        assert await client.txn(success=[Put("k", "v")], idempotent=True)

        store.fate_of = lambda *_: fate
        asyncio.get_running_loop().call_later(1, store.cut_off, client)
        asyncio.get_running_loop().call_later(2, store.reset_connections)
        with pytest.raises(OutcomeUnknown):
            await client.txn(success=[Put("k", "w")], idempotent=True)

    simulate(scenario)


@pytest.mark.parametrize("use", ["get", "watch"])
@pytest.mark.parametrize("reason_to_wait", [None, "timing", "within", "it was up"])
def test_a_first_connect_timeout_applies_unless_there_is_a_reason_to_wait(
    use: str, reason_to_wait: str | None
) -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client(
            timing=Timing(first_connect_timeout_s=None if reason_to_wait == "timing" else 3)
        )
        if reason_to_wait == "it was up":
            await client.get("k")
        store.cut_off(client)
        store.reset_connections()
        asyncio.get_running_loop().call_later(4, store.reconnect, client)
        user = client.within(20) if reason_to_wait == "within" else client
        if use == "get":
            await user.get("k")
        else:
            async with user.watch("k"):
                pass

    if reason_to_wait is not None:
        simulate(scenario)
        return
    with pytest.raises(ConnectionFailed, match=r"invalid:1: connect: connection refused \(check"):
        simulate(scenario)


@pytest.mark.parametrize("use", ["get", "watch"])
@pytest.mark.parametrize(("late_s", "warnings"), [(1, 0), (5, 1), (8, 1)])
def test_a_default_client_waits_for_a_late_store_and_warns_early(
    use: str, late_s: float, warnings: int, caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario(store: VirtualStore) -> None:
        client, loop = store.client(), asyncio.get_running_loop()
        store.cut_off(client)
        loop.call_later(late_s, store.reconnect, client)
        early: list[str] = []
        loop.call_later(3, lambda: early.extend(caplog.messages))
        if use == "get":
            await client.get("k")
        else:
            async with client.watch("k"):
                pass
        assert early == caplog.messages

    simulate(scenario)
    assert len(caplog.messages) == warnings
    assert all(text.startswith("cannot connect to host0.invalid:1 yet") for text in caplog.messages)


def member(*urls: str, is_learner: bool = False) -> ClusterMember:
    return ClusterMember(1, "m" if urls else "", (), urls, is_learner)


def targets(rotation: Rotation) -> list[str]:
    return [endpoint.target for endpoint in rotation.endpoints]


def test_the_member_list_adds_only_endpoints_that_can_serve_this_client() -> None:
    rotation = Rotation([Endpoint.parse("given", tls=True)])
    rotation.follow(
        [
            member("https://a:1", "http://cleartext:1", "https://0.0.0.0:1", "ftp://a:1"),
            member("https://learner:1", is_learner=True),
            member(),
        ]
    )
    assert targets(rotation) == ["a:1", "given:2379"]
    assert rotation.current.name == "given"


def test_a_removed_member_is_left_and_the_given_endpoints_remain() -> None:
    rotation = Rotation([Endpoint.parse("given:1", tls=False)])
    rotation.follow([member("http://a:1"), member("http://given:1")])
    rotation.leave(rotation.current)
    assert (rotation.current.target, targets(rotation)) == ("a:1", ["a:1", "given:1"])
    rotation.follow([])
    assert (rotation.current.target, targets(rotation)) == ("given:1", ["given:1"])
