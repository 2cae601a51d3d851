"""A takeover from a real etcd, with a fault at a chosen request; and generated transactions."""

import asyncio
import os
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing, suppress
from itertools import count
from pathlib import Path
from random import Random

import pytest

from kvstore.base.errors import Code, Corrupt, MigrationReplaced, NotStandby, RpcError, Standby
from kvstore.base.key_range import KeyRange
from kvstore.client import (
    EVERYTHING,
    Client,
    Delete,
    Operation,
    Put,
    Txn,
    from_key,
    prefix,
)
from kvstore.client.errors import WriteOutcomeUnknown
from kvstore.lease.standby import MARKER
from kvstore.migration.destination import MigrationFailed
from kvstore.wire.pb import rpc_pb2
from tests.support.clusters.etcd import etcd_tool, real_etcd
from tests.support.clusters.process import READY_LINE, wait_until
from tests.support.clusters.restored import QUICK, restored_etcd, restored_kvstore
from tests.support.tools.commands import ctl
from tests.support.tools.migrating import Forwarder, confirm, line_with, migrating, save
from tests.support.tools.takeover import Pair, Send, is_freeze, once

pytestmark = pytest.mark.skipif(
    "KVSTORE_KUBERNETES" not in os.environ, reason="run by tests/interop/scripts/migration.sh"
)


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Pair]:
    with real_etcd(flags=QUICK) as etcd, Client(etcd.endpoints) as old:
        old.put("k", "v")
        standby = restored_kvstore(save(old, tmp_path / "seed"), is_standby=True)
        with standby, Client(standby.endpoints) as new:
            yield Pair(etcd, standby, old, new)


def test_ctrl_c_at_any_request_of_a_takeover_leaves_one_cluster_writable(pair: Pair) -> None:
    async def interrupt_from(first: int) -> None:
        sent: list[object] = []

        async def fault(request: object, send: Send) -> object:
            if sent or is_freeze(request):
                sent.append(request)
            if len(sent) >= first:
                task.cancel()  # and again at each later request
                await asyncio.sleep(0.01)
            return await send()

        task = asyncio.ensure_future(pair.migrate(fault))
        await asyncio.wait([task])
        assert task.cancelled() or task.result() is None

    for first in count(1):
        asyncio.run(interrupt_from(first))
        if pair.reports[-1].startswith("took over"):
            break
        assert pair.writable() == ["etcd"], first
    assert first > 5
    assert pair.writable() == ["standby"]


@pytest.mark.parametrize("has_response", [True, False])
def test_a_freeze_that_arrives_late_is_undone(pair: Pair, *, has_response: bool) -> None:
    late: list[asyncio.Future[object]] = []

    async def delayed(send: Send) -> object:
        await asyncio.sleep(0.5)
        return await send()

    async def fault(request: object, send: Send) -> object:
        if not is_freeze(request):
            return await send()
        late.append(asyncio.ensure_future(delayed(send)))
        if has_response:
            return await asyncio.shield(late[0])
        raise WriteOutcomeUnknown(Code.UNAVAILABLE, "the connection broke")

    with pytest.raises((MigrationFailed, WriteOutcomeUnknown)):
        asyncio.run(pair.migrate(fault, pause_max_s=0.1))
    assert late[0].result()
    assert pair.writable() == ["etcd"]


def test_a_destination_that_refuses_the_release_unfreezes_the_source(pair: Pair) -> None:
    async def fault(request: object, send: Send) -> object:
        if request == rpc_pb2.LeaseRevokeRequest(ID=MARKER):
            raise Corrupt
        return await send()

    with pytest.raises(Corrupt):
        asyncio.run(pair.migrate(fault))
    assert pair.writable() == ["etcd"]


def test_an_emptied_destination_does_not_take_over(pair: Pair) -> None:
    async def fault(request: object, send: Send) -> object:
        if is_freeze(request):
            (member,) = pair.standby.members
            member.kill()
            shutil.rmtree(member.data_dir)
            pair.standby.start()
        return await send()

    with pytest.raises(NotStandby):
        asyncio.run(pair.migrate(fault))
    assert pair.old.put("k", "v")


def test_an_idle_command_notices_that_it_was_replaced(pair: Pair) -> None:
    arguments = ("--endpoints", *pair.etcd.endpoints, *pair.standby.endpoints)
    with migrating(*arguments) as first:
        line_with(first, "in step")
        with migrating(*arguments):
            line_with(first, f"Error: destination: {MigrationReplaced.message}")


def test_a_source_that_is_switched_early_does_not_freeze_the_standby(pair: Pair) -> None:
    with (
        closing(Forwarder(pair.etcd.endpoints[0])) as balancer,
        migrating("--endpoints", balancer.endpoint, *pair.standby.endpoints, "--confirm") as run,
    ):
        line_with(run, "Press Enter")
        balancer.switch(pair.standby.endpoints[0])
        line_with(run, "leads to another cluster")
    assert not pair.new.alarms()
    assert pair.writable() == ["etcd"]


def test_a_go_client_that_is_switched_early_keeps_its_lease_over_the_takeover(pair: Pair) -> None:
    lease = f"{pair.old.grant(30).lease_id:x}"
    with closing(Forwarder(pair.etcd.endpoints[0])) as balancer:
        command = [etcd_tool("etcdctl"), "--endpoints", balancer.endpoint, "lease", "keep-alive"]
        with subprocess.Popen(
            [*command, lease], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        ) as holder:
            try:
                line_with(holder, "keepalived")
                balancer.switch(pair.standby.endpoints[0])
                time.sleep(1)  # for its first rejection
                asyncio.run(pair.migrate())
                line_with(holder, "keepalived")
            finally:
                holder.kill()


def test_a_source_that_has_gone_back_is_reported(pair: Pair) -> None:
    def empty_etcd() -> None:
        (member,) = pair.etcd.members
        member.kill()
        shutil.rmtree(member.data_dir)
        pair.etcd.start()

    with pytest.raises(MigrationFailed, match="gone back from revision 2 to 1"):
        asyncio.run(pair.migrate(when=once(empty_etcd, then=True)))
    assert pair.writable() == ["etcd"]


def test_a_lease_id_that_is_used_again_gets_its_new_ttl(pair: Pair) -> None:
    def grant_again() -> None:
        pair.old.revoke(-7)
        pair.old.grant(3600, lease_id=-7)

    pair.old.grant(100, lease_id=-7)
    asyncio.run(pair.migrate(when=once(grant_again, then=True)))
    assert pair.new.time_to_live(-7).granted_ttl_s == 3600


def test_a_compaction_to_an_unread_revision_is_followed_by_a_verification(pair: Pair) -> None:
    def compact() -> None:
        pair.old.compact(pair.old.put("k", "w").header.revision)

    def is_verified_twice() -> bool:
        return later() and sum(line.startswith("verified") for line in pair.reports) == 2

    later = once(compact, then=True)
    asyncio.run(asyncio.wait_for(pair.migrate(when=is_verified_twice), 30))
    assert pair.new.hash_kv().compact_revision == 3


def test_a_standby_survives_its_repair_and_the_loss_of_etcds_leader(tmp_path: Path) -> None:
    with real_etcd(3) as etcd, Client(etcd.endpoints) as old:
        old.put("leased", "v", lease=old.grant(600).lease_id)
        standby = restored_kvstore(save(old, tmp_path / "seed"), 3, flags=(), is_standby=True)
        arguments = ("--endpoints", ",".join(etcd.endpoints), ",".join(standby.endpoints))
        with standby, migrating(*arguments, "--confirm") as run:
            line_with(run, "Press Enter")
            emptied = standby.members[0]
            emptied.kill()
            shutil.rmtree(emptied.data_dir)
            emptied.start()
            for number in range(100):
                old.put(f"k{number}", "v")
            next(member for member in etcd.members if is_leader(member.endpoint)).kill()
            wait_until(lambda: can_put(old), 60, "etcd elects no leader")
            emptied.wait_for_log(READY_LINE)
            with Client(emptied.endpoint) as new:
                with pytest.raises(Standby):
                    new.put("too early", "v")
                confirm(run)
                assert new.hash_kv().hash == old.hash_kv().hash
                assert new.leases() == old.leases()
                assert new.put("k", "v")


def is_leader(endpoint: str) -> bool:
    with Client(endpoint) as client:
        status = client.status()
        return status.leader == status.header.member_id


def can_put(client: Client) -> bool:
    with suppress(RpcError):
        return bool(client.put("after the election", "v"))
    return False


def test_a_member_restored_without_the_flag_is_named(pair: Pair, tmp_path: Path) -> None:
    with restored_kvstore(tmp_path / "seed") as plain:
        members = ",".join([*pair.standby.endpoints, *plain.endpoints])
        with migrating("--endpoints", *pair.etcd.endpoints, members) as run:
            assert plain.endpoints[0] in line_with(run, "from the same file, with --standby")


def test_a_deletion_of_many_keys_does_not_stall_the_source(pair: Pair) -> None:
    """etcd would take minutes to split this revision into fragments."""
    for outer in range(10):
        names = [[f"many/{outer}/{a:010}/{b:010}" for b in range(64)] for a in range(100)]
        for some in (names[:50], names[50:]):
            pair.old.txn(success=[Txn(success=[Put(key, "") for key in row]) for row in some])
    assert pair.old.within(60).delete(prefix("many/")).deleted == 64_000
    asyncio.run(asyncio.wait_for(pair.migrate(), 120))
    assert pair.new.hash_kv().hash == pair.old.hash_kv().hash


def any_operation(rng: Random, depth: int = 0) -> Operation:
    first, second = sorted(bytes([rng.randrange(97, 105)]) for _ in range(2))
    match rng.randrange(8 if depth < 2 else 6):
        case 0 | 1 | 2:
            return Put(first, rng.randbytes(2), lease=rng.choice([0, 0, 1, 2]))
        case 3:
            return Delete(first)
        case 4:
            return Delete(KeyRange(first, second + b"\0"))
        case 5:
            return Delete(from_key(second))
        case _:
            return Txn(success=[any_operation(rng, depth + 1) for _ in range(rng.randint(1, 3))])


def test_generated_transactions_move_in_and_back_to_etcd(pair: Pair, tmp_path: Path) -> None:
    rng, old = Random(48), pair.old
    for _ in range(4000):
        with suppress(RpcError):  # most often, two operations overlap
            if rng.random() < 0.05:
                old.revoke(rng.randint(1, 2))
            elif rng.random() < 0.2:
                old.grant(rng.randint(600, 900), lease_id=rng.randint(1, 2))
            else:
                old.txn(success=[any_operation(rng) for _ in range(rng.randint(1, 4))])
    history = list(old.history(EVERYTHING, since=1))
    repeated = len(history) - len({(event.kv.key, event.kv.mod_revision) for event in history})
    print(f"{history[-1].kv.mod_revision} revisions; {repeated} events repeat a key in theirs")
    assert repeated > 50

    asyncio.run(pair.migrate())
    back = tmp_path / "back.db"
    ctl("--endpoints", *pair.standby.endpoints, "snapshot", "save", "--format", "etcd", str(back))

    with restored_etcd(back) as etcd, Client(etcd.endpoints) as last:
        for client in (pair.new, last):
            assert list(client.history(EVERYTHING, since=1)) == history
            assert client.hash_kv().hash == old.hash_kv().hash
            assert ttls(client) == ttls(old)


def ttls(client: Client) -> dict[int, int]:
    return {lease: client.time_to_live(lease).granted_ttl_s for lease in client.leases()}
