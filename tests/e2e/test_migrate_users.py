"""How `kvstore migrate` copies and verifies users, with kvstore as the source."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from kvstore.client import AsyncClient, Client, prefix
from kvstore.migration.destination import Destination, MigrationFailed
from kvstore.migration.users import UserCopier
from tests.support.clusters.process import KVSTORED, ClusterProcess
from tests.support.clusters.restored import QUICK, restored_kvstore
from tests.support.tools.migrating import save, take_over, with_users

pytestmark = pytest.mark.slow

Scenario = Callable[[AsyncClient, Destination, UserCopier], Awaitable[None]]


class Clusters(NamedTuple):
    source: ClusterProcess
    standby: ClusterProcess
    seed: Path

    def run(self, scenario: Scenario) -> None:
        async def connected() -> None:
            async with (
                AsyncClient(self.source.endpoints, user="root", password="secret") as source,
                Destination(self.standby.endpoints, user="root", password="secret") as standby,
            ):
                await standby.claim()
                await scenario(source, standby, UserCopier(source, standby))

        asyncio.run(connected())


@pytest.fixture(scope="module")
def clusters(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Clusters]:
    with ClusterProcess(KVSTORED, flags=QUICK) as source, with_users(source.endpoints) as root:
        seed = save(root, tmp_path_factory.mktemp("migrate") / "seed")
        with restored_kvstore(seed, is_standby=True) as standby:
            yield Clusters(source, standby, seed)


@pytest.mark.parametrize(
    ("harm", "named"),
    [
        (lambda standby: standby.role_grant_permission("app", "more", "write"), 'role "app"'),
        (lambda standby: standby.user_grant_role("app", "root"), 'user "app"'),
        (lambda standby: standby.user_add("stranger", "secret"), 'user "stranger"'),
    ],
)
def test_a_difference_is_named_and_the_next_copy_removes_it(
    clusters: Clusters, harm: Callable[[Destination], Awaitable[object]], named: str
) -> None:
    async def scenario(_: AsyncClient, standby: Destination, users: UserCopier) -> None:
        await users.copy()
        assert await users.verify()
        await harm(standby)
        assert not await users.is_verified()
        with pytest.raises(MigrationFailed, match=f"{named} differs"):
            await users.verify()
        await users.copy()
        assert await users.verify()

    clusters.run(scenario)


def test_the_snapshot_of_a_lagging_member_does_not_pass_for_the_current_users(
    clusters: Clusters, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def old_snapshot(_: AsyncClient) -> AsyncIterator[tuple[bytes, int]]:
        yield content, 0

    async def scenario(source: AsyncClient, _: Destination, users: UserCopier) -> None:
        await source.user_change_password("app", "newer")
        await users.copy()
        assert (await users.is_current(), await users.verify()) == (False, "")

    content = clusters.seed.read_bytes()
    monkeypatch.setattr(AsyncClient, "snapshot", old_snapshot)
    clusters.run(scenario)


def test_the_auth_revision_follows_changes_that_leave_no_difference(clusters: Clusters) -> None:
    async def scenario(source: AsyncClient, standby: Destination, users: UserCopier) -> None:
        for _ in range(3):
            await asyncio.gather(
                *(source.role_grant_permission("app", "k", "read") for _ in range(99))
            )
        await users.copy()
        assert (await standby.auth_status()).revision >= (await source.auth_status()).revision
        assert await standby.role_list() == ("app", "root")

    clusters.run(scenario)


def test_a_standby_takes_over_from_kvstore_with_its_changed_users(tmp_path: Path) -> None:
    with ClusterProcess(KVSTORED, flags=QUICK) as source, with_users(source.endpoints) as old:
        old.grant(600, lease_id=7)
        old.put("/app/leased", "v", lease=7)
        with restored_kvstore(save(old, tmp_path / "seed"), is_standby=True) as standby:
            old.role_grant_permission("app", prefix("/app/"), "readwrite")
            old.user_change_password("app", "changed")
            take_over(source.endpoints, standby.endpoints)
            with Client(standby.endpoints, user="app", password="changed") as app:
                assert app.get("/app/leased") == old.get("/app/leased")
                app.put("/app/new", "v")
