"""Rate limits as a client sees them, in virtual time."""

import asyncio

import pytest
from google.protobuf.empty_pb2 import Empty

from kvstore.client import (
    EVERYTHING,
    Delete,
    FutureRevision,
    Get,
    PermissionDenied,
    Put,
    RateLimit,
    RootNotLimited,
    Timing,
    TooManyRequests,
    Txn,
    UserNotFound,
    admin_calls,
    calls,
    prefix,
)
from kvstore.client.calls import Call
from kvstore.rpc.throttle import budget
from kvstore.rpc.throttle.methods import SIDE_RATE_MIN
from kvstore.wire.pb import rpc_pb2, v3election_pb2, v3lock_pb2
from tests.support.simulated.virtual_store import simulate

pytestmark = pytest.mark.slow

PATIENT = Timing(timeout_s=60)


def with_users(scenario):
    """Turn a scenario into a test. It gets the clients of root, `noisy` and `polite`."""

    async def run(store):
        anybody = store.client()
        await anybody.exchange(admin_calls.raise_cluster_version(0))
        await anybody.role_add("all")
        await anybody.role_grant_permission("all", EVERYTHING, "readwrite")
        for user, role in (("root", "root"), ("noisy", "all"), ("polite", "all")):
            await anybody.user_add(user, "secret")
            await anybody.user_grant_role(user, role)
        await anybody.auth_enable()
        clients = [
            store.client(user=user, password="secret", timing=PATIENT)
            for user in ("root", "noisy", "polite")
        ]
        for client in clients:
            await client.get("logs in")
        await scenario(*clients)

    return lambda: simulate(run)


async def limit(root, **rates):
    await root.rate_limit_set("noisy", **rates)
    await asyncio.sleep(0.2)  # members take it over at their next tick


async def timed(*requests):
    """Return the seconds that concurrent calls take, and their results."""
    loop = asyncio.get_running_loop()
    started = loop.time()
    results = await asyncio.gather(*requests, return_exceptions=True)
    return loop.time() - started, results


def refusals(results):
    errors = [result for result in results if isinstance(result, Exception)]
    assert all(isinstance(error, TooManyRequests) for error in errors), errors
    return len(errors)


@with_users
async def test_requests_are_slowed_in_their_order_and_then_refused(root, noisy, polite):
    await limit(root, requests_per_s=10)

    seconds, results = await timed(*(noisy.put("k", str(number)) for number in range(60)))

    assert seconds == pytest.approx(budget.WAIT_S_MAX, abs=0.2)
    assert refusals(results) == pytest.approx(20, abs=1)
    revisions = [result.header.revision for result in results[: -refusals(results)]]
    assert revisions == sorted(revisions)
    assert (await root.get("k")).version == len(revisions)


@with_users
async def test_others_renewals_and_probes_pass_a_user_in_debt(root, noisy, polite):
    lease = (await noisy.grant(60)).lease_id
    await limit(root, bytes_per_s=100)
    await noisy.put("k", bytes(10_000))

    exempt = [noisy.keep_alive_once(lease), noisy.status(), noisy.member_list(linearizable=False)]
    seconds, results = await timed(*exempt, root.get("k"), polite.get("k"), polite.put("k", "v"))
    assert (refusals(results), seconds < 0.2) == (0, True)
    _, results = await timed(noisy.get("k"), noisy.grant(5), noisy.delete("k"))
    assert refusals(results) == 3


@with_users
async def test_responses_count_even_if_their_requests_arrive_together(root, noisy, polite):
    await root.put("large", bytes(100_000))
    await limit(root, bytes_per_s=100_000)

    _, results = await timed(*(noisy.range(prefix("large")) for _ in range(16)))

    assert 16 - refusals(results) in (4, 5), "a second's burst, three seconds, and one on credit"


def range_stream(client, key):
    return client.exchange(calls.range_stream(rpc_pb2.RangeRequest(key=key.encode())))


READS = {
    "get": lambda client, key: client.get(key),
    "prefix": lambda client, key: client.range(prefix(key)),
    "stream": range_stream,
    "txn": lambda client, key: client.txn(success=[Get(key)]),
    "writing txn": lambda client, key: client.txn(success=[Put("k", "v"), Get(key)]),
    "long txn": lambda client, key: client.txn(success=[*[Get("k")] * 20, Get(key)]),
    "put": lambda client, key: client.put(key, "v", previous=True),
    "delete": lambda client, key: client.delete(key, previous=True),
}


@pytest.mark.parametrize("read", READS.values(), ids=READS)
def test_a_small_response_lets_no_burst_of_large_ones_through(read):
    @with_users
    async def scenario(root, noisy, polite):
        keys = [f"large/{letter}" for letter in "abcdefgh"]
        for key in keys:
            await root.put(key, bytes(100_000))
        await limit(root, bytes_per_s=10_000)
        await read(noisy, "small")

        _, results = await timed(*(read(noisy, key) for key in keys))

        assert len(keys) - refusals(results) in (1, 2)

    scenario()


@with_users
async def test_small_writes_and_lists_stay_concurrent_after_a_large_response(root, noisy, polite):
    await root.put("large", bytes(100_000))
    await limit(root, bytes_per_s=1_000_000)
    await noisy.get("large")
    for kind in ("prefix", "stream", "writing txn", "put"):
        alone_s, _ = await timed(*(READS[kind](polite, "k") for _ in range(50)))
        seconds, results = await timed(*(READS[kind](noisy, "k") for _ in range(50)))
        assert (refusals(results), seconds < 3 * alone_s) == (0, True), kind


@with_users
async def test_small_reads_stay_concurrent_under_a_limit_of_bytes(root, noisy, polite):
    await limit(root, bytes_per_s=1_000_000)
    seconds, results = await timed(*(noisy.get("k") for _ in range(100)))
    assert (refusals(results), seconds < 0.2) == (0, True)


@with_users
async def test_an_open_watch_falls_behind_and_loses_nothing(root, noisy, polite):
    async with noisy.watch("k") as watch:
        events = aiter(watch)
        await root.put("k", "first")
        await anext(events)
        await limit(root, bytes_per_s=10_000)
        written = [(await root.put("k", bytes(20_000))).header.revision for _ in range(10)]

        async def receive():
            return [(await anext(events)).kv.mod_revision for _ in written]

        seconds, (received,) = await timed(receive())

    assert received == written
    assert seconds > 4


@with_users
async def test_new_watches_wait_without_being_refused(root, noisy, polite):
    revision = (await root.put("k", "v")).header.revision
    await limit(root, requests_per_s=2)

    async def first_event():
        async with noisy.watch("k", start_revision=revision) as watch:
            return (await anext(aiter(watch))).kv.value

    seconds, results = await timed(*(first_event() for _ in range(14)))

    assert results == [b"v"] * 14
    assert seconds > 5


@with_users
async def test_removing_a_limit_releases_what_waits_in_its_order(root, noisy, polite):
    await limit(root, requests_per_s=1)

    async def remove():
        await asyncio.sleep(0.5)
        await root.rate_limit_remove("noisy")

    seconds, (_, *results) = await timed(remove(), *(noisy.put("k", "v") for _ in range(200)))

    revisions = [result.header.revision for result in results]
    assert (revisions == sorted(revisions), seconds < 1) == (True, True)


@with_users
async def test_what_does_not_fit_into_memory_is_refused_at_once(root, noisy, polite):
    await limit(root, bytes_per_s=1000)
    puts = [asyncio.ensure_future(noisy.put("k", bytes(1 << 20))) for _ in range(20)]
    done, _ = await asyncio.wait(puts, timeout=budget.WAIT_S_MAX - 1)
    await timed(*puts)

    assert refusals([put.exception() for put in done]) == 20 - 1 - (budget.HELD_BYTES_MAX >> 20)


@with_users
async def test_a_limit_rests_while_its_user_has_the_root_role(root, noisy, polite):
    await limit(root, requests_per_s=1)
    await root.user_grant_role("noisy", "root")
    await asyncio.sleep(0.2)

    seconds, _ = await timed(*(noisy.get("k") for _ in range(10)))

    assert seconds < 0.5
    with pytest.raises(RootNotLimited):
        await root.rate_limit_set("noisy", requests_per_s=2)


@with_users
async def test_only_root_manages_limits_which_go_with_their_users(root, noisy, polite):
    auth_revision = (await root.auth_status()).revision
    await root.rate_limit_set("polite", bytes_per_s=5)
    await root.rate_limit_set("noisy", requests_per_s=7, bytes_per_s=7)
    await root.rate_limit_set("noisy", requests_per_s=100)
    assert await root.rate_limit_list() == (RateLimit("noisy", 100, 0), RateLimit("polite", 0, 5))
    assert (await root.auth_status()).revision == auth_revision

    for denied in (noisy.rate_limit_list(), noisy.rate_limit_remove("noisy")):
        with pytest.raises(PermissionDenied):
            await denied
    with pytest.raises(UserNotFound):
        await root.rate_limit_set("nobody", requests_per_s=1)
    with pytest.raises(ValueError, match="positive"):
        await root.rate_limit_set("noisy")

    await root.user_delete("polite")
    await root.user_add("polite", "secret")
    assert await root.rate_limit_list() == (RateLimit("noisy", 100, 0),)


@with_users
async def test_a_range_stream_is_sent_whole_so_that_its_view_closes(root, noisy, polite):
    for number in range(8):
        await root.put(f"large/{number}", bytes(1_000_000))
    await limit(root, bytes_per_s=1_000_000)
    stream = calls.range_stream(rpc_pb2.RangeRequest(key=b"large/", range_end=b"large0"))

    seconds, (reply,) = await timed(noisy.exchange(stream))
    assert (len(reply.range_response.kvs), seconds < 1) == (8, True)
    _, results = await timed(noisy.get("k"))
    assert refusals(results) == 1, "its user pays afterwards"


@with_users
async def test_range_streams_that_arrive_together_count_and_small_ones_pass(root, noisy, polite):
    await root.put("large", bytes(100_000))
    await limit(root, bytes_per_s=100_000)
    small, large = (calls.range_stream(rpc_pb2.RangeRequest(key=key)) for key in (b"k", b"large"))

    _, results = await timed(*(noisy.exchange(large) for _ in range(16)))
    assert 16 - refusals(results) in (4, 5)
    await asyncio.sleep(3)
    seconds, results = await timed(*(noisy.exchange(small) for _ in range(50)))
    assert (refusals(results), seconds < 1) == (0, True)


@with_users
async def test_a_transaction_too_long_to_measure_is_served(root, noisy, polite):
    await limit(root, bytes_per_s=1_000_000)
    nested = [Txn(success=[Put(f"{a}/{b}", "v") for b in range(100)]) for a in range(10)]
    assert (await noisy.txn(success=nested)).succeeded
    with pytest.raises(FutureRevision):
        await noisy.get("k", revision=1000)


@with_users
async def test_a_user_in_debt_releases_what_it_holds(root, noisy, polite):
    lease = (await noisy.grant(600)).lease_id
    for key in "abcde":
        revision = (await noisy.put(key, "v", lease=lease)).header.revision
    resign = v3election_pb2.ResignRequest(leader={"key": b"e", "rev": revision, "lease": lease})
    async with noisy.lock("lock"):
        await limit(root, requests_per_s=1, bytes_per_s=100)
        await noisy.put("k", bytes(100_000))

    seconds, results = await timed(
        noisy.delete("b"),
        noisy.txn(success=[Delete("c")]),
        noisy.exchange(
            Call("/v3lockpb.Lock/Unlock", v3lock_pb2.UnlockRequest(key=b"d"), Empty, str)
        ),
        noisy.exchange(Call("/v3electionpb.Election/Resign", resign, Empty, str)),
    )
    assert (refusals(results), seconds < 0.2) == (0, True)
    _, results = await timed(
        noisy.delete("a", previous=True), noisy.txn(success=[Delete("a"), Put("x", "v")])
    )
    assert refusals(results) == 2, "nothing else passes as a release"
    await asyncio.sleep(60)  # the client needs a new ticket
    await noisy.revoke(lease)
    assert [kv.key for kv in (await root.range(EVERYTHING)).kvs] == [b"k"]


@with_users
async def test_a_release_keeps_its_place_among_waiting_writes(root, noisy, polite):
    lease = (await noisy.grant(600)).lease_id
    await noisy.put("k", "v", lease=lease)
    await limit(root, requests_per_s=2)

    puts = [noisy.put("k", "v", lease=lease) for _ in range(5)]
    _, results = await timed(*puts[:4], noisy.delete("k"), puts[4])

    revisions = [result.header.revision for result in results]
    assert revisions == sorted(revisions)


@with_users
async def test_a_flood_of_releases_is_slowed_and_logins_are_not(root, noisy, polite):
    await limit(root, requests_per_s=1)
    unlock = Call("/v3lockpb.Lock/Unlock", v3lock_pb2.UnlockRequest(key=b"k"), Empty, str)
    request = rpc_pb2.AuthenticateRequest(name="noisy", password="secret")
    login = Call("/etcdserverpb.Auth/Authenticate", request, Empty, str)

    (seconds, unlocks), (_, logins) = await asyncio.gather(
        *(timed(*map(noisy.exchange, [call] * 5 * SIDE_RATE_MIN)) for call in (unlock, login))
    )

    assert (refusals(unlocks), seconds > budget.WAIT_S_MAX) == (0, True)
    assert refusals(logins) == 0
