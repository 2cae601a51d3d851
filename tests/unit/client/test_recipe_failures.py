"""Recipes whose requests fail, whose keys change under them, or whose watches are compacted."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from kvstore.base.errors import (
    LeaseNotFound,
    OutcomeUnknown,
    PermissionDenied,
    SpaceExceeded,
    TooManyRequests,
    Unavailable,
)
from kvstore.client import AsyncClient, LockLost, Timing, WaitTimeout, prefix
from kvstore.wire.pb import rpc_pb2
from tests.support.simulated.virtual_store import Fate, VirtualStore, simulate


def refuse(store: VirtualStore, refused: str, error: type[Exception], for_s: float = 1e3) -> None:
    until = store.clock.monotonic() + for_s

    def fate_of(method: str, request: bytes) -> Fate:
        if method == refused and store.clock.monotonic() < until:
            raise error
        return Fate.SERVED

    store.fate_of = fate_of


def puts(method: str, request: bytes, key_prefix: bytes) -> bool:
    operations = rpc_pb2.TxnRequest.FromString(request).success if method == "Txn" else ()
    return any(operation.request_put.key.startswith(key_prefix) for operation in operations)


def impatient(store: VirtualStore) -> AsyncClient:
    return store.client(timing=Timing(timeout_s=0.5))


async def miss(store: VirtualStore, client: AsyncClient, change: Awaitable[object]) -> None:
    """Make a change, and compact it, while `client` is disconnected."""
    store.cut_off(client)
    await change
    for _ in range(2):
        await store.call("KV/Put", rpc_pb2.PutRequest(key=b"unrelated"))
    await store.compact()
    store.reconnect(client)


@pytest.mark.parametrize(
    ("refused", "write", "key_prefix"),
    [
        ("Txn", lambda client: client.queue("q").put("1"), b"q/items/"),
        ("LeaseGrant", lambda client: client.counter("n", ttl=60).add(1), b"n"),
    ],
    ids=["queue", "expiring counter"],
)
def test_a_write_outlasts_an_overload_and_is_applied_once(
    refused: str, write: Callable[[AsyncClient], Awaitable[object]], key_prefix: bytes
) -> None:
    async def scenario(store: VirtualStore) -> None:
        refuse(store, refused, TooManyRequests, for_s=2)
        await write(impatient(store))
        assert list(store.contents(key_prefix).values()) == [b"1"]

    simulate(scenario)


@pytest.mark.parametrize("error", [TooManyRequests, SpaceExceeded])
def test_a_refused_commit_is_sent_again_unless_the_store_is_full(error: type[Exception]) -> None:
    async def scenario(store: VirtualStore) -> None:
        until = store.clock.monotonic() + 2

        def fate_of(method: str, request: bytes) -> Fate:
            if puts(method, request, b"n") and store.clock.monotonic() < until:
                raise error
            return Fate.SERVED

        store.fate_of = fate_of
        counter = impatient(store).counter("n")
        if error is SpaceExceeded:
            with pytest.raises(SpaceExceeded):
                await counter.add(1)
            await asyncio.sleep(2)
        assert await counter.add(1) == 1

    simulate(scenario)


def test_writers_that_share_a_stalled_grant_give_up_without_any_effect() -> None:
    async def scenario(store: VirtualStore) -> None:
        client = impatient(store)
        store.fate_of = lambda method, _: (
            Fate.APPLIED_SILENTLY if method == "LeaseGrant" else Fate.SERVED
        )
        writes = (client.queue("q").put("item", timeout=0.1) for _ in range(5))
        errors = await asyncio.gather(*writes, return_exceptions=True)
        assert all(isinstance(error, Unavailable) for error in errors)
        assert any("timed out waiting for a lease" in str(error) for error in errors)
        assert not store.contents(b"q/items/")

    simulate(scenario)


def test_a_put_whose_queue_is_deleted_with_no_time_left_adds_nothing() -> None:
    async def scenario(store: VirtualStore) -> None:
        client, other = store.client(), store.client().queue("q")
        await other.put("first")
        await client.get("connect")
        store.hold_responses(client, 1)
        slow = asyncio.create_task(client.queue("q").put("slow", timeout=0))
        await asyncio.sleep(0.1)
        await store.client().delete(prefix("q/"))
        with pytest.raises(WaitTimeout, match=r"not added to queue .* within 0 s"):
            await slow
        assert await other.size() == 0

    simulate(scenario)


def test_a_job_whose_acknowledgment_is_in_doubt_is_delivered_again() -> None:
    async def scenario(store: VirtualStore) -> None:
        queue = impatient(store).queue("q", ttl=60)
        await queue.put("item")
        job = await queue.get()
        store.fate_of = lambda method, _: Fate.REQUEST_LOST if method == "Txn" else Fate.SERVED
        with pytest.raises(OutcomeUnknown, match="at most once"):
            await job.ack(timeout=1)
        store.fate_of = lambda *_: Fate.SERVED
        async with await queue.get(timeout=0) as again:
            assert again.value == b"item"

    simulate(scenario)


def test_a_consumer_finds_an_item_whose_event_was_compacted() -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        waiting = asyncio.create_task(client.queue("q").get())
        await asyncio.sleep(0.5)
        await miss(store, client, store.client().queue("q").put("item"))
        async with await asyncio.wait_for(waiting, 2) as job:
            assert job.value == b"item"

    simulate(scenario)


def test_an_observer_finds_a_leader_whose_event_was_compacted() -> None:
    async def scenario(store: VirtualStore) -> None:
        client, election = store.client(), store.client().election("e")
        leaders = client.election("e").observe()
        waiting = asyncio.ensure_future(anext(leaders))
        await asyncio.sleep(0.5)
        await miss(store, client, election.campaign("ann"))
        assert (await asyncio.wait_for(waiting, 2)).value == b"ann"
        await leaders.aclose()
        await election.resign()

    simulate(scenario)


@pytest.mark.parametrize("trouble", ["compaction", "short overload", "long overload"])
def test_a_gate_is_passed_although_the_read_after_its_release_fails(trouble: str) -> None:
    async def scenario(store: VirtualStore) -> None:
        client, gate = impatient(store), store.client().gate("g")
        await gate.hold()
        waiting = asyncio.create_task(client.gate("g").wait(timeout=4))
        await asyncio.sleep(0.5)
        store.hold_responses(client, 0.2)
        await gate.release()
        if trouble == "compaction":
            await store.client().put("unrelated", "")
            await store.compact()
        else:
            refuse(store, "Txn", TooManyRequests, for_s=2 if trouble == "short overload" else 9)
        (outcome,) = await asyncio.gather(waiting, return_exceptions=True)
        if trouble == "long overload":
            assert isinstance(outcome, TooManyRequests | WaitTimeout)
        else:
            assert outcome is None

    simulate(scenario)


def test_a_leader_cannot_proclaim_while_or_after_it_resigns() -> None:
    async def scenario(store: VirtualStore) -> None:
        election = impatient(store).election("e")
        await election.campaign("ann")
        refuse(store, "Txn", TooManyRequests)
        proclaiming = asyncio.create_task(election.proclaim("late"))
        await asyncio.sleep(0.01)
        await election.resign()
        with pytest.raises(LockLost, match="the leader has resigned"):
            await proclaiming
        with pytest.raises(RuntimeError, match="campaign first"):
            await election.proclaim("later")
        assert not store.contents()

    simulate(scenario)


def test_a_leader_whose_lease_has_ended_unnoticed_cannot_proclaim() -> None:
    async def scenario(store: VirtualStore) -> None:
        election = store.client().election("e")
        await election.campaign("ann")
        refuse(store, "Txn", LeaseNotFound)
        with pytest.raises(LockLost, match="lease"):
            await election.proclaim("late")
        assert election.is_lost
        with pytest.raises(LockLost):
            await election.resign()

    simulate(scenario)


def test_a_holder_that_may_no_longer_read_its_key_reports_a_loss() -> None:
    async def scenario(store: VirtualStore) -> None:
        lock = store.client().lock("l")
        await lock.acquire()
        refuse(store, "Range", PermissionDenied)
        with pytest.raises(LockLost, match=r"can no longer be read: .*permission denied"):
            await lock.release()
        assert not store.contents()

    simulate(scenario)


def test_a_waiter_whose_key_was_overwritten_does_not_get_a_permit() -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client()
        holder, waiter = client.semaphore("s", 1), store.client().semaphore("s", 1)
        await holder.acquire()
        waiting = asyncio.create_task(waiter.acquire())
        await asyncio.sleep(0.5)
        (entry,) = (await client.range(prefix("s"), sort_by="create")).kvs[-1:]
        await client.put(entry.key, "other", lease=entry.lease)
        await holder.release()
        with pytest.raises(LockLost, match="overwritten"):
            await waiting
        assert not store.contents()

    simulate(scenario)


def test_a_lease_that_is_canceled_after_a_slow_grant_is_revoked() -> None:
    async def scenario(store: VirtualStore) -> None:
        client = store.client(timing=Timing(timeout_s=30))
        await client.get("connect")
        store.hold_responses(client, 3)
        entering = asyncio.create_task(client.lease(5).__aenter__())
        await asyncio.sleep(1)
        store.hold_responses(client, 3)  # the grant is on its way, so this delays the renewal
        await asyncio.sleep(2.5)
        assert store.counts["LeaseKeepAlive"] == 1
        entering.cancel()
        await asyncio.wait([entering])
        assert entering.cancelled()
        assert await store.leases() == []

    simulate(scenario)
