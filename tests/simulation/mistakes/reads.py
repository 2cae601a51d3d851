"""Mistakes with reads and watches: stale state, and state from several revisions."""

import asyncio
import contextlib
from functools import partial

from kvstore.client import Compacted, Delete, Get, Put, Version, between, prefix
from tests.simulation.mistakes.catalog import mistake, retried

# --- list and watch


def apply(routes, event):
    if event.is_delete:
        routes.pop(event.kv.key, None)
    else:
        routes[event.kv.key] = event.kv.value


async def load(client, routes):
    listed = await client.range(prefix("routes/"))
    routes.clear()
    routes.update((kv.key, kv.value) for kv in listed)
    return listed.header.revision


@retried
async def follow_from_now(client, routes):
    while True:
        await load(client, routes)
        with contextlib.suppress(Compacted):
            async with client.watch(prefix("routes/")) as watch:
                async for event in watch:
                    apply(routes, event)


@retried
async def follow_past_compactions(client, routes):
    start = await load(client, routes) + 1
    while True:
        try:
            async with client.watch(prefix("routes/"), start_revision=start) as watch:
                async for event in watch:
                    apply(routes, event)
        except Compacted as error:
            start = error.compact_revision


@retried
async def follow(client, routes):
    while True:
        start = await load(client, routes) + 1
        with contextlib.suppress(Compacted):
            async with client.watch(prefix("routes/"), start_revision=start) as watch:
                async for event in watch:
                    apply(routes, event)


async def follow_routes(world, follow):
    async def deploy(client):
        for name in "abcd":
            await asyncio.sleep(0.5)
            await retried(client.put)(f"routes/{name}", "up")

    routes = {}
    world.start(partial(follow, world.client(), routes))
    await world.run(deploy(world.client()))
    for _ in range(60):
        if routes != world.contents("routes/"):
            await asyncio.sleep(0.5)
    assert routes == world.contents("routes/"), "a route was missed"


@mistake(follow_from_now, follow, "a route was missed", "6712 disconnect_worker@1.2/1")
async def gap_between_list_and_watch(world, follow):
    await follow_routes(world, follow)


@mistake(
    follow_past_compactions, follow, "a route was missed", "0 pause_worker@1.1/4 compact@1.1/4"
)
async def compaction_ignored(world, follow):
    await follow_routes(world, follow)


# --- a serializable read may be arbitrarily old


@retried
async def is_valid_nearby(client, token):
    return await client.get(token, serializable=True) is not None


@retried
async def is_valid(client, token):
    return await client.get(token) is not None


@mistake(is_valid_nearby, is_valid, "a revoked token was accepted", "0 partition@2.1/4")
async def serializable_read_taken_for_current(world, is_valid):
    revoked_at, accepted_at = [], []

    async def revoke(client):
        await asyncio.sleep(1)
        await retried(client.delete)("tokens/t")
        revoked_at.append(world.now)

    async def serve(client):
        for _ in range(4):
            began = world.now
            if await is_valid(client, "tokens/t"):
                accepted_at.append(began)
            await asyncio.sleep(0.7)

    await world.client().put("tokens/t", "")
    await world.run(revoke(world.client()), serve(world.client()))
    late = [at for at in accepted_at if revoked_at and at > revoked_at[0]]
    assert not late, "a revoked token was accepted"


# --- several keys, several revisions


@retried
async def read_one_by_one(client):
    certificate = await client.get("tls/certificate")
    key = await client.get("tls/key")
    return certificate.value, key.value


@retried
async def read_together(client):
    certificate, key = await client.txn(success=[Get("tls/certificate"), Get("tls/key")])
    return certificate[0].value, key[0].value


@mistake(
    read_one_by_one,
    read_together,
    "the key does not match the certificate",
    "0 lose_response@2.4/1",
)
async def keys_read_at_different_revisions(world, read):
    @retried
    async def rotate(client, serial, after_s):
        await asyncio.sleep(after_s)
        await client.txn(success=[Put("tls/certificate", serial), Put("tls/key", serial)])

    async def serve(client):
        for _ in range(3):
            pairs.append(await read(client))
            await asyncio.sleep(1)

    pairs = []
    await rotate(world.client(), "1", 0)
    await world.run(rotate(world.client(), "2", 1.6), serve(world.client()))
    assert all(one == other for one, other in pairs), "the key does not match the certificate"


# --- pages from several revisions


@retried
async def list_by_pages(client):
    found, start = [], b"orders/"
    while True:
        page = await client.range(between(start, "orders0"), limit=2)
        found += [kv.value for kv in page]
        if not page.more:
            return found
        start = page[-1].key + b"\0"


@retried
async def list_at_one_revision(client):
    while True:
        with contextlib.suppress(Compacted):
            return [kv.value async for kv in client.scan(prefix("orders/"), page_size=2)]


@mistake(
    list_by_pages,
    list_at_one_revision,
    "an order is missing or listed twice",
    "0 lose_response@2.2/1",
)
async def paging_without_a_fixed_revision(world, list_orders):
    @retried
    async def ship(client, order):
        await asyncio.sleep(1)
        old, new = f"orders/open/{order}", f"orders/shipped/{order}"
        await client.txn([Version(old) > 0], [Delete(old), Put(new, order)])

    await world.client().txn(success=[Put(f"orders/open/{order}", order) for order in "abcde"])
    _, listed = await world.run(ship(world.client(), "a"), partial(list_orders, world.client()))
    assert b"".join(sorted(listed)) == b"abcde", "an order is missing or listed twice"
