"""An unattended cluster stays writable while its live data fits, on virtual time."""

from random import Random

import pytest

from kvstore.base.limits import Limits
from kvstore.member.config import AutoCompactionConfig
from kvstore.member.maintenance.quota_keeper import QuotaKeeper
from kvstore.wire.pb import rpc_pb2
from tests.support.simulated.member_lab import MemberLab

QUOTA = 200_000


class Store:
    def __init__(self, members: int = 1, **options):
        self.lab = MemberLab(members, Limits(quota_bytes=QUOTA, request_bytes_max=QUOTA // 2))
        self.keyspace = self.lab.leader().node.member.keyspace
        self.entry = self.lab.follower() if members > 1 else self.lab.leader()
        config = AutoCompactionConfig(**{"retention": 3600, "is_unattended": True} | options)
        for machine in self.lab.machines:
            machine.node._quota_keeper = QuotaKeeper(machine.node.member, config)

    def accepts(self, percent: float, key: bytes = b"k", *, pause_s: float = 0.2) -> bool:
        """Put a value that takes this much of the quota."""
        request = rpc_pb2.PutRequest(key=key, value=bytes(int(QUOTA * percent / 100)))
        response = self.lab.call(self.entry, "KV/Put", request, rpc_pb2.PutResponse)
        self.lab.elapse(pause_s)
        return isinstance(response, rpc_pb2.PutResponse)

    def fill(self) -> None:
        assert not all(self.accepts(4, b"live/%d" % number) for number in range(30))
        self.lab.elapse(2.0)

    def delete_all(self) -> None:
        request = rpc_pb2.DeleteRangeRequest(key=b"a", range_end=b"z")
        self.lab.call(self.entry, "KV/DeleteRange", request, rpc_pb2.DeleteRangeResponse)
        self.lab.elapse(2.0)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_no_write_is_refused_while_ten_times_the_quota_is_rewritten(seed):
    store, random = Store(), Random(seed)
    for _ in range(random.randrange(200)):  # compacting these frees nearly nothing
        assert store.accepts(0, pause_s=0)
    for _ in range(400):
        assert store.accepts(random.uniform(0, 5), b"%d" % random.randrange(5))
    assert store.keyspace.compact_revision < store.keyspace.revision


def test_a_store_with_much_live_data_keeps_some_history():
    store, kept = Store(), []
    while store.keyspace.live_bytes < 0.78 * QUOTA:
        assert store.accepts(2, b"live/%d" % store.keyspace.revision)
    for _ in range(60):
        assert store.accepts(0.5)
        kept.append(store.keyspace.revision - store.keyspace.compact_revision)
    assert min(kept[20:]) >= 3


def test_without_early_compaction_history_stays_until_a_write_is_refused():
    store = Store(is_early=False)
    while store.accepts(4):
        assert store.keyspace.compact_revision == -1
    store.lab.elapse(2.0)
    assert store.accepts(4)


def test_the_alarm_of_a_follower_lasts_until_keys_are_deleted():
    store = Store(3)
    store.fill()
    assert not store.accepts(0)
    store.delete_all()
    assert store.accepts(4)


def test_a_large_request_that_was_refused_fits_at_the_next_attempt():
    store = Store()
    while store.keyspace.live_bytes < 0.65 * QUOTA:
        assert store.accepts(4)
    assert store.keyspace.compact_revision == -1
    assert not store.accepts(40, pause_s=1.0)
    assert store.accepts(40)


@pytest.mark.parametrize("options", [{"retention": 0}, {"is_unattended": False}])
def test_history_stays_without_a_retention_and_so_does_an_operators_alarm(options):
    store = Store(**options)
    store.fill()
    store.delete_all()
    assert store.keyspace.compact_revision == -1
    request = rpc_pb2.CompactionRequest(revision=store.keyspace.revision)
    store.lab.call(store.entry, "KV/Compact", request, rpc_pb2.CompactionResponse)
    store.lab.elapse(2.0)
    assert store.accepts(4) == options.get("is_unattended", True)
