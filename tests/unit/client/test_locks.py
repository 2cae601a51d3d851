"""Locks, semaphores, elections, gates and barriers against a member on virtual time."""

import asyncio
import contextlib
import functools
import math
import pickle
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any
from unittest import mock

import pytest

from kvstore.client import (
    AsyncClient,
    AsyncLock,
    ClientClosed,
    LockLost,
    OutcomeUnknown,
    Put,
    RecipeConflict,
    TooManyRequests,
    WaitCanceled,
    WaitTimeout,
)
from tests.support.simulated.virtual_store import Fate, VirtualStore, simulate, sweep
from tests.unit.client.cancellation import cancel_at

SOON_S = 0.5
"""Many round trips, and far less than the interval between two renewals."""
Test = Callable[..., Awaitable[None]]


def simulated(test: Test) -> Callable[[], None]:
    """Turn a scenario that takes a store and a client into a test."""

    def run() -> None:
        simulate(lambda store: test(store, store.client()))

    return run


async def started(coroutine: Coroutine[Any, Any, Any]) -> "asyncio.Task[Any]":
    """Start a task, and let it get as far as it can."""
    task = asyncio.create_task(coroutine)
    await asyncio.sleep(SOON_S)
    return task


async def outcome(task: "asyncio.Task[Any]") -> Any:
    return await asyncio.wait_for(task, SOON_S)


async def is_empty(store: VirtualStore) -> bool:
    return not store.contents(b"q/") and not await store.leases()


# --- the lock


@simulated
async def test_waiters_acquire_in_order_with_growing_tokens(
    store: VirtualStore, client: AsyncClient
) -> None:
    locks = [client.lock("q") for _ in range(5)]
    tasks = [await started(lock.acquire()) for lock in locks]
    for at, lock in enumerate(locks):
        assert await outcome(tasks[at]) is True
        assert [each.is_held for each in locks] == [each is lock for each in locks]
        assert lock.key == b"q/%x" % lock.lease_id
        await lock.release()
    async with locks[0]:
        assert locks[0].token > locks[4].token > locks[3].token
    assert await is_empty(store)


@simulated
async def test_a_wait_that_times_out_names_the_holder_and_leaves(
    store: VirtualStore, client: AsyncClient
) -> None:
    async with client.lock("q", timeout=0) as holder:
        for timeout in (0, 25):
            began = store.clock.monotonic()
            with pytest.raises(TimeoutError, match=holder.key.decode()):
                await client.lock("q", timeout=math.inf).acquire(timeout=timeout)
            assert timeout <= store.clock.monotonic() - began < timeout + SOON_S
        assert await store.leases() == [holder.lease_id]


@simulated
async def test_misuse_raises_and_changes_nothing(store: VirtualStore, client: AsyncClient) -> None:
    lock = client.lock("q")
    with pytest.raises(RuntimeError, match="does not hold"):
        await lock.release()
    async with client.lock("q"):
        waiting = await started(lock.acquire())
        with pytest.raises(RuntimeError, match="not been acquired"):
            _ = lock.held  # a waiter's key exists, so a comparison on it would hold
        with pytest.raises(RuntimeError, match="does not hold"):
            await lock.release()
    await outcome(waiting)
    with pytest.raises(RuntimeError, match="not reentrant"):
        await lock.acquire()
    assert await client.txn([lock.held])
    await lock.release()
    assert not await client.txn([lock.held])
    async with lock:
        await lock.release()
    with pytest.raises(RuntimeError, match="not been acquired"):
        await client.election("q").proclaim("v")
    assert await is_empty(store)


@pytest.mark.parametrize(
    ("make", "error"),
    [
        (lambda client: client.lock(7), TypeError),
        (lambda client: client.lock("q", timeout=-1), ValueError),
        (lambda client: client.lock("q", timeout=math.nan), ValueError),
        (lambda client: client.lock("q", on_lost=asyncio.sleep), TypeError),
        (lambda client: client.semaphore("q", 0), ValueError),
        (lambda client: client.semaphore("q", 2.5), TypeError),
        (lambda client: client.barrier("q", 4097), ValueError),
    ],
)
def test_bad_arguments_raise_before_any_request(make: Any, error: type[Exception]) -> None:
    with pytest.raises(error):
        make(AsyncClient("unused.invalid:1"))


@pytest.mark.parametrize("kind", [LockLost, WaitTimeout, WaitCanceled, RecipeConflict])
def test_errors_cross_processes(kind: type[Exception]) -> None:
    copy = pickle.loads(pickle.dumps(kind("why")))
    assert (type(copy), str(copy)) == (kind, "why")


@simulated
async def test_nested_names_and_data_under_a_name_do_not_block(
    store: VirtualStore, client: AsyncClient
) -> None:
    async with client.lock("q") as outer:
        await client.txn(success=[Put(f"q/{number}", "data") for number in range(100)])
        async with client.lock("q/inner", timeout=0):
            with pytest.raises(WaitTimeout, match=outer.key.decode()):
                await client.lock("q").acquire(timeout=0)
    async with client.lock("q/inner"), client.lock("q", timeout=0), client.election("e/x") as inner:
        await inner.campaign("inner")
        assert await client.election("e").leader() is None


# --- losing it


@pytest.mark.parametrize("how", ["revoke", "delete", "close"])
def test_a_holder_is_told_of_its_loss_at_once(how: str) -> None:
    async def scenario(store: VirtualStore) -> None:
        client, other, calls = store.client(), store.client(), []
        lock = client.lock("q", ttl=60, on_lost=lambda: calls.append(lock.is_lost))
        await lock.acquire()
        assert not await lock.wait_lost(1)
        if how == "revoke":
            await other.revoke(lock.lease_id)
        else:
            await (other.delete(lock.key) if how == "delete" else client.close())
        assert await lock.wait_lost(SOON_S)
        assert not lock.is_held
        await asyncio.sleep(70)
        assert not await other.txn([lock.held])
        with pytest.raises(LockLost, match="lock 'q' was lost"):
            await lock.release()
        assert calls == [True]
        assert await is_empty(store)

    simulate(scenario)


@simulated
async def test_a_holder_that_is_cut_off_is_told_before_the_lock_passes_on(
    store: VirtualStore, client: AsyncClient
) -> None:
    told = asyncio.Event()
    lock = client.lock("q", on_lost=told.set)
    await lock.acquire()
    store.cut_off(client)
    async with store.client().lock("q"):
        assert told.is_set()
        store.reconnect(client)
        await asyncio.sleep(SOON_S)
        assert not await client.txn([lock.held], [Put("k", "stale")])
    with pytest.raises(LockLost):
        await lock.release()
    async with lock:
        assert not lock.is_lost


@simulated
async def test_leaving_reports_a_loss_that_no_watch_has_seen_and_masks_nothing(
    store: VirtualStore, client: AsyncClient
) -> None:
    async def lose(then: Exception | None) -> None:
        async with client.lock("q") as lock:
            await store.revoke(lock.lease_id)
            assert lock.is_held
            if then:
                raise then

    with pytest.raises(LockLost):
        await lose(None)
    with pytest.raises(KeyError) as caught:
        await lose(KeyError("mine"))
    assert "was lost" in caught.value.__notes__[0]


def test_a_failing_callback_is_logged_and_the_loss_is_still_raised(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def scenario(store: VirtualStore) -> None:
        lock = store.client().lock("q", on_lost=lambda: 1 / 0)
        await lock.acquire()
        await store.revoke(lock.lease_id)
        await lock.wait_lost()
        with pytest.raises(LockLost):
            await lock.release()

    simulate(scenario)
    assert "ZeroDivisionError" in caplog.text


WAITS: dict[str, Callable[[AsyncClient], Coroutine[Any, Any, object]]] = {
    "lock": lambda client: client.lock("q").acquire(),
    "reader": lambda client: client.read_write_lock("q").read().acquire(),
    "semaphore": lambda client: client.semaphore("q", 1).acquire(),
    "election": lambda client: client.election("q").campaign("v"),
    "barrier": lambda client: client.barrier("b", 2).wait(),
}


def blocker(client: AsyncClient, recipe: str) -> AsyncLock:
    return client.semaphore("q", 1) if recipe == "semaphore" else client.lock("q")


@pytest.mark.parametrize("recipe", WAITS)
@pytest.mark.parametrize("how", ["revoke", "delete", "close"])
def test_a_waiter_is_told_at_once(recipe: str, how: str) -> None:
    async def scenario(store: VirtualStore) -> None:
        client, other = store.client(), store.client()
        async with blocker(other, recipe) as holder:
            waiter = await started(WAITS[recipe](client))
            (key,) = set(store.contents()) - {holder.key}
            if how == "revoke":
                await store.revoke(int(key.rpartition(b"/")[2], 16))
            else:
                await (other.delete(key) if how == "delete" else client.close())
            with pytest.raises(ClientClosed if how == "close" else LockLost):
                await outcome(waiter)
            assert await store.leases() == [holder.lease_id]

    simulate(scenario)


@simulated
async def test_closing_a_client_takes_all_its_waiters_out_of_the_queue(
    store: VirtualStore, client: AsyncClient
) -> None:
    async with store.client().lock("q") as holder:
        waiters = [await started(client.within(5).lock("q").acquire()) for _ in range(3)]
        await client.close()
        assert await store.leases() == [holder.lease_id]
    errors = await asyncio.gather(*waiters, return_exceptions=True)
    assert [type(error) for error in errors] == [ClientClosed] * 3


@simulated
async def test_a_loss_that_another_thread_reports_during_a_check_is_no_cancellation(
    store: VirtualStore, client: AsyncClient
) -> None:
    lock = client.lock("q")
    await lock.acquire()
    entry, now = lock._latest(), store.clock.monotonic()

    def lose_meanwhile() -> float:
        entry.lose("its key was deleted")
        return now

    with (
        mock.patch.object(entry.lease, "_clock", monotonic=lose_meanwhile),
        pytest.raises(LockLost),
    ):
        entry._check()
    with pytest.raises(LockLost):
        await lock.release()


@pytest.mark.parametrize("refusals", [3, math.inf])
def test_a_release_outlasts_an_overload_or_leaves_the_lock_to_expire(refusals: float) -> None:
    async def scenario(store: VirtualStore) -> None:
        def refuse(method: str, request: bytes) -> Fate:
            if method == "LeaseRevoke" and store.counts[method] <= refusals:
                raise TooManyRequests
            return Fate.SERVED

        store.fate_of = refuse
        async with store.client().lock("q", ttl=60):
            pass
        assert await is_empty(store) == (refusals < math.inf)
        assert store.counts["LeaseRevoke"] < 20

    simulate(scenario)


@simulated
async def test_cancel_ends_a_wait_but_not_a_hold(store: VirtualStore, client: AsyncClient) -> None:
    async with client.lock("q") as holder:
        lock = client.lock("q")
        waiter = await started(lock.acquire())
        lock.cancel()
        holder.cancel()
        with pytest.raises(WaitCanceled):
            await outcome(waiter)
        assert holder.is_held
        watcher = await started(holder.wait_lost())
    assert await outcome(watcher) is False
    async with lock:
        pass
    assert await is_empty(store)


@pytest.mark.parametrize("deleted", ["predecessor", "waiter"])
def test_a_deletion_that_was_compacted_away_is_still_noticed(deleted: str) -> None:
    async def scenario(store: VirtualStore) -> None:
        client, other = store.client(), store.client()
        lock = client.lock("q", ttl=60)
        async with other.lock("q") as holder:
            waiter = await started(lock.acquire())
            store.cut_off(client)
            (key,) = set(store.contents()) - {holder.key}
            await (other.delete(key) if deleted == "waiter" else holder.release())
            await other.put("later", "")
            await store.compact()
            store.reconnect(client)
            await asyncio.wait([waiter], timeout=5)
            assert isinstance(waiter.exception(), LockLost) == (deleted == "waiter")
        if deleted == "predecessor":
            assert lock.key == key
            await lock.release()

    simulate(scenario)


# --- every request and every await


async def use(client: AsyncClient, recipe: str) -> None:
    if recipe == "barrier":
        await client.barrier("q", 2).wait(60)
    elif recipe == "gate":
        await client.gate("q").wait()
        async with client.gate("q"):
            await asyncio.sleep(0.1)
    elif recipe == "election":
        async with client.election("q") as election:
            await election.campaign("a")
            await election.proclaim("b")
            await asyncio.sleep(0.1)
    else:
        lock = client.read_write_lock("q").read() if recipe == "reader" else blocker(client, recipe)
        async with lock:
            await asyncio.sleep(0.1)


async def contend(store: VirtualStore, recipe: str, subject: Awaitable[Any]) -> Any:
    """Run `subject` behind another participant, which leaves after a while."""
    other = store.client()
    first = blocker(other, recipe)

    async def step_aside() -> None:
        await asyncio.sleep(0.2)
        if recipe == "barrier":
            with contextlib.suppress(WaitTimeout):
                await use(other, recipe)
        else:
            await first.release()

    if recipe != "barrier":
        await first.acquire()
    return (await asyncio.gather(subject, step_aside()))[0]


@pytest.mark.slow
@pytest.mark.parametrize("recipe", [*WAITS, "gate"])
def test_a_cancellation_at_any_await_leaves_nothing_behind(recipe: str) -> None:
    async def scenario(store: VirtualStore, point: int) -> bool:
        subject = cancel_at(point, use(store.client(), recipe))
        was_canceled: bool = await contend(store, recipe, subject)
        assert await is_empty(store)
        return was_canceled

    assert sweep(scenario) >= 10


@pytest.mark.slow
@pytest.mark.parametrize("fate", [Fate.RESPONSE_LOST, Fate.APPLIED_LATE])
@pytest.mark.parametrize("recipe", [*WAITS, "gate"])
def test_an_unknown_outcome_of_any_request_is_resolved(recipe: str, fate: Fate) -> None:
    async def scenario(store: VirtualStore, served: int) -> bool:
        async with store.faults(*[Fate.SERVED] * served, fate):
            await contend(store, recipe, use(store.client(), recipe))
            requests = sum(store.counts[name] for name in ("Txn", "Range", "LeaseGrant"))
        assert store.contents() == {}
        return served < requests + store.counts["LeaseRevoke"]

    assert sweep(scenario) >= 7


# --- the other recipes


@simulated
async def test_readers_share_and_do_not_overtake_a_writer(
    store: VirtualStore, client: AsyncClient
) -> None:
    shared = client.read_write_lock("q")
    locks = [shared.read(), shared.read(), shared.write(), shared.read(), shared.read()]
    locks.append(client.lock("q"))
    waits = [await started(lock.acquire()) for lock in locks]
    for released, holders in [(1, [0, 1]), (0, [0]), (2, [2]), (3, [3, 4]), (4, [4]), (5, [5])]:
        assert [at for at, lock in enumerate(locks) if lock.is_held] == holders
        await locks[released].release()
        await asyncio.sleep(SOON_S)
    await asyncio.gather(*waits)


@pytest.mark.slow
@simulated
async def test_a_reader_finds_a_writer_behind_many_readers(
    store: VirtualStore, client: AsyncClient
) -> None:
    shared = client.read_write_lock("q")
    readers = [shared.read() for _ in range(40)]
    async with shared.write():
        waiting = [await started(reader.acquire()) for reader in readers]
        assert not any(task.done() for task in waiting)
    await asyncio.gather(*waiting)
    await asyncio.gather(*(reader.release() for reader in readers))


@simulated
async def test_any_released_permit_goes_to_the_first_waiter(
    store: VirtualStore, client: AsyncClient
) -> None:
    permits = [client.semaphore("q", 3) for _ in range(6)]
    waits = [await started(permit.acquire()) for permit in permits]
    for other in (2, 4):
        with pytest.raises(RecipeConflict, match="semaphore:3:held"):
            await client.semaphore("q", other).acquire()
    for released, holders in [([1], [0, 1, 2]), ([0, 3], [0, 2, 3]), ([2, 4, 5], [2, 4, 5])]:
        assert [at for at, permit in enumerate(permits) if permit.is_held] == holders
        await asyncio.gather(*(permits[at].release() for at in released))
        await asyncio.sleep(SOON_S)
    await asyncio.gather(*waits)
    async with client.semaphore("q", 10**30, timeout=0):
        pass


@simulated
async def test_an_observer_sees_each_leader_and_proclamation_once(
    store: VirtualStore, client: AsyncClient
) -> None:
    seen = []

    async def observe() -> None:
        async for leader in client.election("q").observe():
            seen.append(leader.value)  # noqa: PERF401  # the loop never ends

    observer = await started(observe())
    first, second = client.election("q"), client.election("q")
    await first.campaign("a")
    runner_up = await started(second.campaign("b"))
    await first.proclaim("a2")
    await first.resign()
    await outcome(runner_up)
    assert (first.is_leader, second.is_leader) == (False, True)
    leader = await first.leader()
    assert leader is not None
    assert (leader.key, leader.value) == (second.key, b"b")
    await client.delete(second.key)
    for call in (functools.partial(second.proclaim, "b2"), second.resign):
        with pytest.raises(LockLost):
            await call()
    assert seen == [b"a", b"a2", b"b"]
    observer.cancel()


@simulated
async def test_a_delayed_proclamation_does_not_undo_a_later_one(
    store: VirtualStore, client: AsyncClient
) -> None:
    store.late_s = lambda: 5.0
    async with client.election("q") as election:
        await election.campaign("a")
        async with store.faults(Fate.APPLIED_LATE):
            await election.proclaim("b")
            await election.proclaim("c")
        assert store.contents() == {election.key: b"c"}


@simulated
async def test_a_proclamation_that_may_have_been_applied_does_not_claim_otherwise(
    store: VirtualStore, client: AsyncClient
) -> None:
    def apply_and_go_down(method: str, request: bytes) -> Fate:
        store.cut_off(client)
        asyncio.get_running_loop().call_soon(store.reset_connections)
        return Fate.APPLIED_SILENTLY

    election = client.election("q", ttl=60)
    await election.campaign("a")
    store.fate_of = apply_and_go_down
    with pytest.raises(OutcomeUnknown):
        await election.proclaim("b")
    assert store.contents() == {election.key: b"b"}
    store.fate_of = lambda method, request: Fate.SERVED
    store.reconnect(client)
    await election.resign()


@simulated
async def test_a_gate_opens_when_its_last_holder_leaves_or_dies(
    store: VirtualStore, client: AsyncClient
) -> None:
    await client.gate("q").wait(0)
    dying = store.client()
    async with client.gate("q"):
        waiter = await started(client.gate("q").wait())
        last = dying.gate("q")
        await last.hold()
    with pytest.raises(WaitTimeout, match=last.key.decode()):
        await client.gate("q").wait(1)
    assert not waiter.done()
    await dying.close()
    await asyncio.wait_for(waiter, 11)


@simulated
async def test_a_waiter_passes_a_gate_that_has_closed_again(
    store: VirtualStore, client: AsyncClient
) -> None:
    slow = store.client()
    async with client.gate("q"):
        waiter = await started(slow.gate("q").wait())
        store.cut_off(slow)
    async with client.gate("q"):
        store.reconnect(slow)
        await asyncio.wait_for(waiter, 5)


@simulated
async def test_a_barrier_replaces_parties_that_time_out_or_die(
    store: VirtualStore, client: AsyncClient
) -> None:
    barrier, dying = client.barrier("q", 3), store.client()
    first = await started(barrier.wait())
    with pytest.raises(RecipeConflict, match="barrier:3:"):
        await client.barrier("q", 2).wait()
    with pytest.raises(WaitTimeout):
        await barrier.wait(1)
    dead = await started(dying.barrier("q", 3).wait())
    store.cut_off(dying)
    await asyncio.wait([dead])
    assert isinstance(dead.exception(), LockLost)
    second = await started(barrier.wait())
    assert not first.done()
    assert [await barrier.wait(0), await first, await second] == [2, 0, 1]
    assert await is_empty(store)


@pytest.mark.slow
@simulated
async def test_a_barrier_passes_groups_beyond_the_size_of_a_transaction(
    store: VirtualStore, client: AsyncClient
) -> None:
    barrier = client.barrier("q", 130)
    indexes = await asyncio.gather(*(barrier.wait() for _ in range(130)))
    assert sorted(indexes) == list(range(130))


@simulated
async def test_a_barrier_is_reusable_by_more_callers_than_parties(
    store: VirtualStore, client: AsyncClient
) -> None:
    barrier = client.barrier("q", 3)
    for _ in range(2):
        indexes = await asyncio.gather(*(barrier.wait() for _ in range(12)))
        assert sorted(indexes) == sorted([0, 1, 2] * 4)
