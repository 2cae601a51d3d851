"""The store's guarantees by its version, and what another program may have done to it."""

from types import SimpleNamespace
from typing import Any

import pytest

from kvstore.base.clock import SystemClock
from kvstore.simulation import World, simulate
from kvstore_kube.apiserver.storage.store import Store


@pytest.mark.parametrize(
    ("version", "is_ordered"),
    [
        ("3.4.30", False),
        ("3.4.31", True),
        ("3.5.1", False),
        ("3.5.13", True),
        ("3.6.0-rc.1", True),
        ("3.6.12", True),
        ("unknown", False),
    ],
)
async def test_progress_is_trusted_only_in_versions_that_order_it_after_events(
    version: str, *, is_ordered: bool
) -> None:
    async def status() -> SimpleNamespace:
        return SimpleNamespace(version=version)

    client: Any = SimpleNamespace(status=status)
    assert await Store(client, clock=None).has_ordered_progress() is is_ordered  # type: ignore[arg-type]  # unused


def test_keys_that_are_not_utf_8_are_skipped() -> None:
    async def test(world: World) -> None:
        client = world.client()
        store = Store(client, clock=SystemClock())
        for key in (b"/r/a\xfe", b"/r/a\xff", b"/r/b", b"/r/\xff"):
            await client.put(key, "v")
        page = await store.list("/r/", "/r0", limit=1)
        assert [entry.key for entry in page.items] == ["/r/b"]
        last = await store.list("/r/b\0", "/r0", limit=1)
        assert (last.items, last.remaining) == ((), 0)
        async with store.watch("/r/", start_revision=1) as watch:
            async for batch in watch.batches():
                assert {event.kv.key for event in batch.events} <= {b"/r/b"}
                if batch.revision >= page.revision:
                    break

    assert simulate(test, members=1).error is None


def test_an_update_replaces_a_lease_that_is_gone() -> None:
    async def test(world: World) -> None:
        client = world.client()
        store = Store(client, clock=SystemClock())
        seen = await store.create("/r/a", b"1")
        await store.create("/r/b", b"1", ttl_s=60)
        await client.revoke((await client.get("/r/b")).lease)
        assert await store.update("/r/a", b"2", seen=seen, ttl_s=60) > seen

    assert simulate(test, members=1).error is None
