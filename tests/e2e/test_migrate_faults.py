"""Disturbed migrations from kvstore: the cause is named, and at most one cluster accepts writes."""

import asyncio
from contextlib import closing, contextmanager

import pytest

from kvstore.base.errors import MigrationReplaced, NoLeader, Unimplemented
from kvstore.client import AsyncClient, Client, Put, calls
from kvstore.lease.standby import MARKER
from kvstore.migration.destination import Destination, MigrationFailed
from kvstore.migration.follower import Follower
from kvstore.wire.pb import rpc_pb2
from tests.support.clusters.process import KVSTORED, ClusterProcess
from tests.support.clusters.restored import QUICK, restored_kvstore
from tests.support.tools.migrating import save
from tests.support.tools.takeover import Pair, is_freeze

pytestmark = pytest.mark.slow


@contextmanager
def new_pair(directory):
    with ClusterProcess(KVSTORED, flags=QUICK) as source, Client(source.endpoints) as old:
        old.put("k", "v")
        standby = restored_kvstore(save(old, directory / "seed"), is_standby=True)
        with standby, Client(standby.endpoints) as new:
            yield Pair(source, standby, old, new)


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    """Each test leaves the standby able to follow."""
    with new_pair(tmp_path_factory.mktemp("migrate")) as pair:
        yield pair


def disarm(client):
    for alarm in client.alarms():
        client.disarm(alarm)


def is_disarm(request):
    return isinstance(request, rpc_pb2.AlarmRequest) and request.action == request.DEACTIVATE


@pytest.mark.parametrize(
    ("before", "after", "text"),
    [
        (lambda old: old.role_add("late"), None, "leases or users changed"),
        (lambda old: old.compact(old.put("k", "w").header.revision), None, "source compacted"),
        (None, disarm, "something disarmed the alarm"),
    ],
)
def test_a_change_around_the_freeze_cancels_the_takeover(pair, before, after, text):
    async def fault(request, send):
        if before and is_freeze(request):
            before(pair.old)
        response = await send()
        if after and is_freeze(request):
            after(pair.old)
        return response

    with pytest.raises(MigrationFailed, match=text):
        asyncio.run(pair.migrate(fault))
    assert pair.writable() == ["etcd"]


@pytest.mark.parametrize("text", ["no leader", "leads to another cluster"])
def test_a_freeze_that_cannot_be_undone_is_reported(pair, text):
    async def fault(request, send):
        if is_freeze(request):
            pair.old.role_add(text)
        if not is_disarm(request):
            return await send()
        if text == "no leader":
            raise NoLeader
        return rpc_pb2.AlarmResponse(header=rpc_pb2.ResponseHeader(cluster_id=1))

    with pytest.raises(MigrationFailed, match=f"{text}.*etcdctl alarm disarm"):
        asyncio.run(pair.migrate(fault))
    assert pair.writable() == []
    disarm(pair.old)


def test_a_corrupt_source_is_not_copied(pair):
    async def fault(request, send):
        response = await send()
        if isinstance(response, rpc_pb2.AlarmResponse):
            response.alarms.add(memberID=7, alarm=rpc_pb2.CORRUPT)
        return response

    with pytest.raises(MigrationFailed, match="CORRUPT alarm: repair it first"):
        asyncio.run(pair.migrate(fault))


def test_a_source_without_auth_status_is_too_old(pair):
    async def fault(request, send):
        if isinstance(request, rpc_pb2.AuthStatusRequest):
            raise Unimplemented("unknown method AuthStatus")
        return await send()

    with pytest.raises(MigrationFailed, match=r"must be etcd 3\.5 or later"):
        asyncio.run(pair.migrate(fault))


def test_a_command_that_was_replaced_does_not_take_over(pair):
    async def fault(request, send):
        if is_freeze(request):
            async with Destination(pair.standby.endpoints) as other:
                await other.claim()
        return await send()

    with pytest.raises(MigrationReplaced):
        asyncio.run(pair.migrate(fault))
    assert pair.writable() == ["etcd"]


@pytest.mark.parametrize(
    ("change", "text"),
    [(-1, "the destination has gone back"), (1, "the destination is at revision")],
)
def test_a_destination_at_another_revision_does_not_take_over(pair, change, text):
    is_changed = False

    async def fault(request, send):
        nonlocal is_changed
        response = await send()
        if is_changed and response.header.cluster_id == standby_id:
            response.header.revision += change
        is_changed |= is_freeze(request) if change > 0 else "in step" in "".join(pair.reports)
        return response

    standby_id = pair.new.range("k").header.cluster_id
    pair.reports.clear()
    with pytest.raises(MigrationFailed, match=text):
        asyncio.run(pair.migrate(fault, when=lambda: change > 0))
    assert pair.writable() == ["etcd"]


def test_a_write_that_is_acknowledged_without_effect_is_noticed(pair):
    async def fault(request, send):
        return rpc_pb2.TxnResponse() if isinstance(request, rpc_pb2.TxnRequest) else await send()

    pair.old.put("k", "unseen")
    revision = pair.new.range("k").header.revision + 1
    with pytest.raises(MigrationFailed, match=f"differ at revision {revision}"):
        asyncio.run(pair.migrate(fault))


def test_a_role_that_is_deleted_during_the_comparison_is_removed_from_the_standby(pair):
    async def fault(request, send):
        if is_freeze(request):
            raise NoLeader
        response = await send()
        is_listed = isinstance(response, rpc_pb2.AuthRoleListResponse) and "brief" in response.roles
        is_from_source = response.header.cluster_id == pair.old.range("k").header.cluster_id
        if is_listed and is_from_source and "brief" in pair.new.role_list():  # it was copied
            pair.old.role_delete("brief")
        return response

    pair.old.role_add("brief")
    with pytest.raises(NoLeader):
        asyncio.run(pair.migrate(fault))
    assert "brief" not in pair.new.role_list()
    assert pair.writable() == ["etcd"]


def test_a_replaced_command_cannot_claim_the_standby_again(pair):
    async def claim_in_turns():
        endpoints = pair.standby.endpoints
        async with Destination(endpoints) as first, Destination(endpoints) as second:
            await first.claim()
            await second.claim()
            with pytest.raises(MigrationReplaced):
                await first.claim()
            assert await second.claim()

    asyncio.run(claim_in_turns())


def test_a_revision_that_is_copied_wrongly_stops_this_run_and_the_next(tmp_path):
    async def fault(request, send):
        if isinstance(request, rpc_pb2.TxnRequest):
            request.success[-1].request_put.value = b"wrong"
        return await send()

    with new_pair(tmp_path) as pair:
        pair.old.put("k", "right")
        with pytest.raises(MigrationFailed, match=r"differ at revision 3\. Restore the standby"):
            asyncio.run(pair.migrate(fault))
        with pytest.raises(MigrationFailed, match="the key b'k' differs at revision 3"):
            asyncio.run(pair.migrate())
        assert pair.writable() == ["etcd"]


def test_a_follower_stops_at_a_history_that_it_cannot_copy(tmp_path):
    class Forgetful(AsyncClient):
        def watch(self, keys, *, start_revision):
            return super().watch(keys, start_revision=start_revision + 1)

    async def fails(source_type, standby, revision, text):
        async with source_type(pair.etcd.endpoints) as source:
            follower = Follower(source, standby, leases=None, revision=revision)
            with closing(follower), pytest.raises(MigrationFailed, match=text):
                await follower.step(30.0)

    async def follow():
        async with Destination(pair.standby.endpoints) as standby:
            await standby.claim()
            await standby.exchange(calls.txn((), [Put("k", "stray")], ()))
            await fails(AsyncClient, standby, 2, "differ at revision 3")
            for _ in range(4):
                pair.old.put("k", "v")
            await fails(Forgetful, standby, 3, "has lost revision 4. Restore")
            pair.old.compact(6)
            await fails(AsyncClient, standby, 3, "up to 6, and the standby is only at revision 3")

    with new_pair(tmp_path) as pair:
        asyncio.run(follow())


def test_a_second_run_finishes_a_takeover_that_was_not_confirmed(tmp_path, monkeypatch):
    monkeypatch.setattr("kvstore.migration.destination._RETRY_S", 0.0)
    outages = [NoLeader()]

    async def fault(request, send):
        if isinstance(request, rpc_pb2.TxnRequest) and outages:
            raise outages.pop()
        if request == rpc_pb2.LeaseRevokeRequest(ID=MARKER):
            raise NoLeader
        return await send()

    with new_pair(tmp_path) as pair:
        pair.old.put("k", "last")
        with pytest.raises(MigrationFailed, match=r"not confirmed .* source stays frozen"):
            asyncio.run(pair.migrate(fault))
        assert any(line.startswith("retrying") for line in pair.reports)
        assert pair.writable() == []
        asyncio.run(pair.migrate())
        assert pair.writable() == ["standby"]
        assert pair.new.get("k").value == b"last"
